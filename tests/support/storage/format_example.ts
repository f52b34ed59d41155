/**
 * The examples in documents that describe formats: lines of offset, bytes and meaning.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";

/** Returns the bytes, in hex, of the fenced block behind a marker. Checks the offsets. */
export function exampleBehind(document: string, marker: string): string {
  const at = document.indexOf(marker);
  ok(at >= 0, `There is no ${marker}`);
  const [, fenced] = document.slice(at).split("```");
  let shown = "";
  for (const line of fenced.split("\n").filter((line) => line.trim() !== "")) {
    const match = /^ *(\d+) {2}((?:[0-9a-f]{2} ?)+) /.exec(line);
    ok(match !== null, `Not an offset, bytes and a meaning: ${line}`);
    equal(Number(match[1]), shown.length / 2, line);
    shown += match[2].replaceAll(" ", "");
  }
  return shown;
}
