/**
 * Writes fields of JSON documents as the columns of a CSV file.
 *
 * Text is always quoted, and null is an empty cell, so that `ankylo import` infers the same types.
 *
 * @module
 */
import { isRawNumber, parseExactJson } from "../../wire/exact_json.ts";
import { usageError } from "../support/cli_error.ts";
import { type EntryFields, shownKey } from "../support/entry_text.ts";
import { type ExportFormat, formula } from "./export_formats.ts";
import { fieldAt } from "../import/key_template.ts";
import { counted } from "../support/output.ts";

/** @param list Field paths, separated by commas. */
export function columnFormat(list: string): ExportFormat {
  const names = list.split(",").map((name) => name.trim());
  if (names.includes("") || new Set(names).size < names.length) {
    throw usageError("Invalid --columns: use distinct fields, such as name,address.city");
  }
  const unseen = new Set(names);
  let guardedCount = 0;
  let otherCount = 0;
  const textCell = (text: string): string => {
    const guarded = formula.test(text)
      ? text.replace(/(^|[;\t\r\n])(?=[\s"]*[-=+@－＝＋＠])|^(?=[\t\r\n])/g, "$1'")
      : text;
    if (guarded !== text) guardedCount++;
    return `"${guarded.replaceAll('"', '""')}"`;
  };
  const cellOf = (value: unknown): string => {
    if (value === undefined || value === null) return "";
    if (typeof value === "string") return textCell(value);
    const json = JSON.stringify(value);
    return typeof value === "object" && !isRawNumber(value) ? textCell(json) : json;
  };
  return {
    head: `${[names.includes("key") ? "_key" : "key", ...names].map(textCell).join(",")}\r\n`,
    tail: "",
    entry(line) {
      const entry = parseExactJson(line) as EntryFields;
      if (typeof entry.value !== "object" || isRawNumber(entry.value)) otherCount++;
      const cells = names.map((name) => {
        const value = fieldAt(entry.value, name);
        if (value !== undefined) unseen.delete(name);
        return cellOf(value);
      });
      return `${textCell(shownKey(entry))},${cells.join(",")}\r\n`;
    },
    remarks: () =>
      [
        unseen.size > 0 && `no exported value has these fields: ${[...unseen].join(", ")}`,
        otherCount > 0 && `wrote only the key of ${counted(otherCount, "value")} without fields`,
        guardedCount > 0 &&
        `added an apostrophe to ${counted(guardedCount, "cell")} that a spreadsheet would evaluate`,
      ].filter((remark) => remark !== false),
  };
}
