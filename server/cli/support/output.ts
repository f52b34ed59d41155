/**
 * Prints tables for people and JSON for programs.
 *
 * @module
 */
import { styleText } from "node:util";
import { isRawNumber } from "../../formats/exact_json.ts";
import type { CliIo } from "../cli_io.ts";
import { printInPieces } from "./piece_writer.ts";
import type { WriterNames } from "../../node/mod.ts";

/** The form of a verb's output. */
export type OutputForm = "table" | "json";

/** Prints a value as one line of JSON. */
export async function printJson(io: CliIo, value: unknown): Promise<void> {
  await io.write(jsonLine(value));
}

export function jsonLine(value: unknown): string {
  return JSON.stringify(value) + "\n";
}

/** Prints a table. */
export async function printTable(
  io: CliIo,
  head: readonly string[],
  rows: readonly (readonly string[])[],
): Promise<void> {
  const { default: widthOf } = await import("string-width");
  const [headCells, ...rowCells] = [head, ...rows].map((row) =>
    row.map(visible).map((text) => ({ text, width: widthOf(text) }))
  );
  const widths = headCells.map(({ width }, at) =>
    rowCells.reduce((widest, row) => Math.max(widest, row[at]?.width ?? 0), width)
  );
  const border = ([left, middle, right]: string): string =>
    `${left}${widths.map((width) => "─".repeat(width + 2)).join(middle)}${right}\n`;
  const line = (cells: typeof headCells): string => {
    const padded = widths.map((columnWidth, at) => {
      const { text = "", width = 0 } = cells[at] ?? {};
      return text + " ".repeat(columnWidth - width);
    });
    return `│ ${padded.join(" │ ")} │\n`;
  };
  const bold = ({ text, width }: typeof headCells[number]): typeof headCells[number] => (
    { text: styleText("bold", text, { validateStream: false }), width }
  );
  await printInPieces(io, async (print) => {
    await print(border("┌┬┐") + line(hasColor(io) ? headCells.map(bold) : headCells));
    if (rows.length > 0) await print(border("├┼┤"));
    for (const cells of rowCells) await print(line(cells));
    await print(border("└┴┘"));
  });
}

/** Prints named values, one per row. */
export async function printPairs(
  io: CliIo,
  pairs: readonly (readonly [string, unknown])[],
): Promise<void> {
  const rows = pairs.map(([name, value]) => [name, String(value ?? "")]);
  await printTable(io, ["name", "value"], rows);
}

/** Returns true if stdout is a terminal and `NO_COLOR` is not set. */
export function hasColor(io: CliIo): boolean {
  const asked = io.environment("NO_COLOR");
  return io.isOutputTerminal && (asked === undefined || asked === "");
}

/**
 * Returns the leaves of nested plain data by their paths: `{a: {b: 1}}` is `[["a.b", 1]]`. A list of
 * numbers is one leaf.
 */
export function flatten(value: unknown, path = ""): [string, unknown][] {
  if (typeof value !== "object" || value === null) return [[path, value]];
  if (isRawNumber(value)) return [[path, value.rawJSON]];
  const isNumbers = Array.isArray(value) && value.every((item) => typeof item === "number");
  if (isNumbers && value.length > 0) return [[path, value.join(" ")]];
  const entries = Object.entries(value);
  if (entries.length === 0) return [[path, Array.isArray(value) ? "none" : ""]];
  return entries.flatMap(([name, inner]) => flatten(inner, path === "" ? name : `${path}.${name}`));
}

/** Returns text with control characters as escapes, so that it cannot disturb a terminal. */
export function visible(text: string): string {
  return text.replaceAll(
    /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu,
    (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`,
  );
}

/** Cuts a text to a length, with an ellipsis. */
export function shorten(text: string, lengthMax: number): string {
  return text.length <= lengthMax ? text : `${text.slice(0, lengthMax - 1)}…`;
}

/** Returns a number with separated thousands. */
export function grouped(value: number, fractionDigits = 0): string {
  return value.toLocaleString("en-US", {
    minimumFractionDigits: fractionDigits,
    maximumFractionDigits: fractionDigits,
  });
}

/** Returns a count with its noun, such as `1 key` or `1,200 keys`. */
export function counted(count: number, singular: string, plural = `${singular}s`): string {
  return `${grouped(count)} ${count === 1 ? singular : plural}`;
}

const sizeUnits: readonly string[] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** Returns a number of bytes for people: three digits and a unit, such as `1.25 MiB`. */
export function sizeText(valueBytes: number): string {
  let value = valueBytes;
  let unit = 0;
  while (value >= 1_023.5 && unit < sizeUnits.length - 1) {
    value /= 1_024;
    unit++;
  }
  const fractionDigits = unit === 0 || value >= 99.95 ? 0 : value >= 9.995 ? 1 : 2;
  return `${value.toFixed(fractionDigits)} ${sizeUnits[unit]}`;
}

const ageUnits: readonly (readonly [string, number])[] = [
  ["d", 86_400],
  ["h", 3_600],
  ["m", 60],
  ["s", 1],
];

/** Returns a duration for people: its two largest units, such as `3m 20s`. */
export function ageText(ageMs: number): string {
  if (ageMs < 1_000) return `${Math.round(ageMs)}ms`;
  const seconds = Math.floor(ageMs / 1_000);
  const largest = ageUnits.findIndex(([, unitSeconds]) => seconds >= unitSeconds);
  let left = seconds;
  const parts: string[] = [];
  for (const [unit, unitSeconds] of ageUnits.slice(largest, largest + 2)) {
    const count = Math.floor(left / unitSeconds);
    left -= count * unitSeconds;
    if (count > 0) parts.push(`${count}${unit}`);
  }
  return parts.join(" ");
}

/** Returns who has written a version: `node1/shop (restore to …)`, or `west:node1/shop` over a link. */
export function writerText({ node, token, label, cluster }: Partial<WriterNames>): string {
  const names = (cluster === undefined ? "" : `${cluster}:`) +
    [node, token].filter((name) => name !== undefined && name !== "").join("/");
  return label === undefined ? names : `${names} (${label})`;
}

/** Returns a text as one word of a command, in which a shell runs nothing. */
export function shellWord(text: string): string {
  return /^(?!=)[\w/.:=+-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Returns the options that have a value, each after a space, quoted for a shell. */
export function shellOptions(options: Readonly<Record<string, string | undefined>>): string {
  return Object.entries(options)
    .map(([name, value]) => value === undefined ? "" : ` --${name} ${shellWord(value)}`).join("");
}
