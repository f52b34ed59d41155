/**
 * Writes fields of JSON documents as the columns of a CSV file.
 *
 * `import/column_cells.ts` defines the cells. Null and missing fields are both empty.
 *
 * @module
 */
import { isRawNumber, parseExactJson } from "../../wire/exact_json.ts";
import { usageError } from "../support/cli_error.ts";
import { type EntryFields, shownKey } from "../support/entry_text.ts";
import type { ExportFormat } from "./export_formats.ts";
import { guardFormulas, guardJson } from "../import/column_cells.ts";
import { fieldAt } from "../import/key_template.ts";
import { counted } from "../support/output.ts";

/** @param list Field paths, separated by commas. */
export function columnFormat(
  list: string,
  { delimiter, hasByteOrderMark }: {
    readonly delimiter: string;
    readonly hasByteOrderMark: boolean;
  },
): ExportFormat {
  const names = list.split(",").map((name) => name.trim());
  if (names.includes("") || new Set(names).size < names.length) {
    throw usageError("Invalid --columns: use distinct fields, such as name,address.city");
  }
  const unseen = new Set(names);
  let guardedCount = 0;
  let otherCount = 0;
  let missingCount = 0;
  let binaryKeyCount = 0;
  let jsonTextCount = 0;
  const dotted = new Set<string>();
  const textCell = (text: string): string => {
    const guarded = guardFormulas(text);
    if (guarded !== text) guardedCount++;
    return `"${guarded.replaceAll('"', '""')}"`;
  };
  const cellOf = (value: unknown): string => {
    if (value === undefined || value === null) return "";
    if (typeof value === "string") {
      const text = guardJson(value);
      if (text !== value) jsonTextCount++;
      return textCell(text);
    }
    const json = JSON.stringify(value);
    return typeof value === "object" && !isRawNumber(value) ? textCell(json) : json;
  };
  // An import recognizes the file by its header, in which only the first name is unquoted.
  const header = [names.includes("key") ? "_key" : "key", ...names.map(textCell)].join(delimiter);
  return {
    head: `${hasByteOrderMark ? "\ufeff" : ""}${header}\r\n`,
    tail: "",
    entry(line) {
      const entry = parseExactJson(line) as EntryFields;
      if (typeof entry.value !== "object" || isRawNumber(entry.value)) otherCount++;
      const cells = names.map((name) => {
        const value = fieldAt(entry.value, name);
        if (value === undefined) missingCount++;
        else unseen.delete(name);
        if (name.includes(".") && Object.hasOwn(Object(entry.value), name)) dotted.add(name);
        return cellOf(value);
      });
      const key = shownKey(entry);
      if (key !== entry.key) binaryKeyCount++;
      return `${[textCell(key), ...cells].join(delimiter)}\r\n`;
    },
    remarks: () =>
      [
        unseen.size > 0 && `no exported value has these fields: ${[...unseen].join(", ")}`,
        otherCount > 0 && `wrote only the key of ${counted(otherCount, "value")} without fields`,
        guardedCount > 0 &&
        `added an apostrophe to ${counted(guardedCount, "cell")} that a spreadsheet would evaluate`,
        jsonTextCount > 0 &&
        `added an apostrophe to ${
          counted(jsonTextCount, "string")
        } that an import would read as JSON`,
        missingCount > 0 &&
        `wrote ${
          counted(missingCount, "empty cell")
        } for missing fields, which an import reads as null`,
        dotted.size > 0 &&
        `an import reads these names with dots as nested fields: ${[...dotted].join(", ")}`,
        binaryKeyCount > 0 &&
        `wrote ${
          counted(binaryKeyCount, "binary or tuple key")
        } as text, which an import does not convert back`,
      ].filter((remark) => remark !== false),
  };
}
