/**
 * The cells of `ankylo export --columns`, and their conversion back to JSON.
 *
 * Text, objects and arrays are quoted, and numbers and booleans are not. An apostrophe guards text
 * that a spreadsheet would evaluate, or that an import would read as an object or array. Text that
 * already looks guarded gets another one, so that removing the guards is exact.
 *
 * @module
 */
import { compactJson, tryParseJson } from "../../../storage/env/mod.ts";

/** A spreadsheet that splits at semicolons or tabs also starts cells inside our quoted ones. */
const cellStart = /^(?=['"\s]*[-=+@－＝＋＠]|'*[\t\r\n])|(?<=[;\t\r\n])(?=['" ]*[-=+@－＝＋＠])/g;
const guard = /^'(?=['"\s]*[-=+@－＝＋＠]|'*[\t\r\n])|(?<=[;\t\r\n])'(?=['" ]*[-=+@－＝＋＠])/g;
const literal = /^(?:true|false|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d+)?)$/;

export function guardFormulas(text: string): string {
  return text.replace(cellStart, "'");
}

export function unguardFormulas(cell: string): string {
  return cell.includes("'") ? cell.replace(guard, "") : cell;
}

/** Marks a string that is the JSON of an object or array. Apply it before `guardFormulas`. */
export function guardJson(text: string): string {
  return isCollection(text.replace(/^'+/, "")) ? `'${text}` : text;
}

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

function isCollection(text: string): boolean {
  return (text[0] === "{" || text[0] === "[") && tryParseJson(text) !== undefined;
}
