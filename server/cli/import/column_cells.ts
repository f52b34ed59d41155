/**
 * Converts the cells that `formats/column_cells.js` defines back to JSON.
 *
 * @module
 */
import { compactJson } from "../../../storage/env/mod.ts";
import { guardJson, isCollection, unguardFormulas } from "../../formats/column_cells.js";

const literal = /^(?:true|false|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d+)?)$/;

/** Returns the JSON of a cell that holds text, an object or an array. */
export function textCellJson(cell: string): string {
  const text = unguardFormulas(cell);
  if (isCollection(text)) return compactJson(text);
  return JSON.stringify(guardJson(text) === text ? text : text.slice(1));
}

/** Returns whether an unquoted cell is a number or a boolean. */
export function isLiteral(cell: string): boolean {
  return literal.test(cell);
}
