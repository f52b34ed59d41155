/**
 * The `Ankylo-Warning` header, which gives advice about a result that is right. A mistake is refused instead.
 *
 * Each warning is `CODE: TEXT`. HTTP libraries join repeated headers with `, `, so a text never contains `, CODE: `.
 * That comma, and all characters outside printable ASCII, are escaped as `\uXXXX`.
 *
 * @module
 */

/** Stable codes of warnings. The API reference describes each. */
export const warningCodes = [
  "unportable_json",
  "not_a_document",
  "former_primary",
  "remote_jobs",
  "copies_kept",
  "unknown_field",
  "mistyped_operand",
  "object_field",
] as const;

/** The code of a warning. */
export type WarningCode = typeof warningCodes[number];

/** Together with the other headers, they must fit the 4 kB that nginx allows by default. */
export const warningCountMax = 4;
export const warningLengthMax = 400;
/** The data that one request may examine for its warnings. */
export const adviceBytesMax = 8 * 1_048_576;
const quotedLengthMax = 60;
const unsafe = /[^\x20-\x7e]|,(?= [a-z_]+: )/g;

/** A mutation, or an operation of a batch, as warnings examine it. */
export interface Write {
  readonly op: string;
  readonly key?: string;
}

/** The warnings of one response: distinct, and bounded in number and length. */
export class Warnings {
  readonly #lines: string[] = [];

  /** Adds a warning. If there are too many, a new code displaces a repeated one. */
  add(code: WarningCode, text: string): void {
    const lines = this.#lines;
    const line = lineOf(code, text);
    if (lines.includes(line)) return;
    if (lines.length === warningCountMax) {
      const codes = lines.map((one) => one.slice(0, one.indexOf(":")));
      const repeated = codes.findLastIndex((one, at) => codes.indexOf(one) < at);
      if (codes.includes(code) || repeated < 0) return;
      lines.splice(repeated, 1);
    }
    lines.push(line);
  }

  appendTo(headers: Headers): void {
    for (const line of this.#lines) headers.append("ankylo-warning", line);
  }
}

/** Shortens a user's text, so that the advice after it is not cut off. */
export function excerpt(text: string): string {
  let kept = "";
  for (const character of text) {
    if (escaped(kept + character).length > quotedLengthMax) return `${kept}...`;
    kept += character;
  }
  return kept;
}

function lineOf(code: WarningCode, text: string): string {
  const line = `${code}:${escaped(` ${text.slice(0, warningLengthMax)}`)}`;
  if (line.length <= warningLengthMax) return line.trimEnd();
  return `${line.slice(0, warningLengthMax - 3).replace(/\\(?:u[\da-f]{0,3})?$/, "")}...`;
}

function escaped(text: string): string {
  return text.replace(unsafe, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}
