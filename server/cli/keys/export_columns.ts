/**
 * Writes fields of JSON documents as the columns of a CSV file.
 *
 * `formats/column_cells.js` defines the cells. A missing field is empty, and by default so is null.
 *
 * @module
 */
import { isRawNumber, parseExactJson } from "../../formats/exact_json.ts";
import { type EntryFields, shownKey } from "../support/entry_text.ts";
import type { ExportFormat } from "./export_formats.ts";
import { guardFormulas, guardJson } from "../../formats/column_cells.js";
import { type ColumnField, columnFields } from "./column_fields.ts";
import { counted } from "../support/output.ts";

/** @param list Field paths, separated by commas. */
export function columnFormat(
  list: string,
  { delimiter, hasByteOrderMark, keepsNulls }: {
    readonly delimiter: string;
    readonly hasByteOrderMark: boolean;
    readonly keepsNulls: boolean;
  },
): ExportFormat {
  const fields = columnFields(list);
  const headers = fields.map(({ header }) => header);
  const hasWholeValue = fields.some(({ name }) => name === ".");
  let guardedCount = 0;
  let otherCount = 0;
  let nullCount = 0;
  let binaryKeyCount = 0;
  let jsonTextCount = 0;
  let surrogateCount = 0;
  const textCell = (text: string): string => {
    const guarded = guardFormulas(text);
    if (guarded !== text) guardedCount++;
    return `"${guarded.replaceAll('"', '""')}"`;
  };
  const cellOf = (value: unknown): string => {
    if (value === undefined) return "";
    if (value === null && keepsNulls) return "null";
    if (value === null) {
      nullCount++;
      return "";
    }
    if (typeof value === "string") {
      const text = guardJson(value);
      if (text !== value) jsonTextCount++;
      if (!text.isWellFormed()) surrogateCount++;
      return textCell(text);
    }
    const json = JSON.stringify(value);
    return typeof value === "object" && !isRawNumber(value) ? textCell(json) : json;
  };
  // An import recognizes the file by its header, in which only the first name is unquoted.
  const keyName = ["key", "_key"].find((name) => !headers.includes(name)) ?? "(key)";
  const header = [keyName, ...headers.map(textCell)].join(delimiter);
  const listing = (text: string, test: (field: ColumnField) => boolean): string | false =>
    fields.some(test) && `${text}: ${fields.filter(test).map(({ name }) => name).join(", ")}`;
  return {
    head: `${hasByteOrderMark ? "\ufeff" : ""}${header}\r\n`,
    tail: "",
    entry(line) {
      const entry = parseExactJson(line) as EntryFields;
      const isPlain = typeof entry.value !== "object" || isRawNumber(entry.value);
      if (hasWholeValue ? entry.value === undefined : isPlain) otherCount++;
      const cells = fields.map((field) => cellOf(field.read(entry.value)));
      const key = shownKey(entry);
      if (key !== entry.key) binaryKeyCount++;
      return `${[textCell(key), ...cells].join(delimiter)}\r\n`;
    },
    remarks: () =>
      [
        listing("no exported value has these fields", ({ isFound }) => !isFound),
        otherCount > 0 && `wrote only the key of ${counted(otherCount, "value")} without fields`,
        guardedCount > 0 &&
        `added an apostrophe to ${counted(guardedCount, "cell")} that a spreadsheet would evaluate`,
        jsonTextCount > 0 &&
        `added an apostrophe to ${
          counted(jsonTextCount, "string")
        } that an import would read as JSON`,
        surrogateCount > 0 &&
        `replaced unpaired surrogates with U+FFFD in ${counted(surrogateCount, "string")}`,
        nullCount > 0 &&
        `wrote ${
          counted(nullCount, "empty cell")
        } for null, which an import leaves out; to restore null, use --keep-nulls`,
        listing(
          "an import will not restore the shape of these fields (export their whole array or object instead)",
          ({ isReshaped }) => isReshaped,
        ),
        binaryKeyCount > 0 &&
        `wrote ${
          counted(binaryKeyCount, "binary or tuple key")
        } as text, which an import does not convert back`,
      ].filter((remark) => remark !== false),
  };
}
