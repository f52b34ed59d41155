/**
 * Reads the lines of `ankylo fencing export`: the writes of a fenced primary that its successor never received.
 *
 * ```
 * {"op":"put","key":"a","value":1,"contentType":"application/json","versionstamp":"…","expiresAt":null,"time":"…"}
 * {"op":"delete","key":"b","versionstamp":"…","time":"…"}
 * ```
 *
 * The lines are in commit order, and an import keeps the last record of each key.
 *
 * @module
 */
import type { InputRecord } from "./changes.ts";
import { readExportedEntry } from "./import_line.ts";
import type { Fields } from "./json_wrappers.ts";

/** Tells whether a record is such a line. */
export function isExportedWrite({ op, versionstamp }: Fields): boolean {
  return (op === "put" || op === "delete" || op === "drop") && typeof versionstamp === "string";
}

/** Converts a line. @param fields The parsed `text`. @throws {TypeError} if the line is invalid. */
export function readExportedWrite(
  fields: Fields,
  { text, line }: { readonly text: string; readonly line: number },
): InputRecord {
  if (fields.op === "put") {
    const entry = readExportedEntry(text, Date.now() * 1_000, { ignored: ["op", "time"] });
    // An expired put deletes its key, because the successor may still have the value that it replaced.
    if (!entry.isExpired) return { line, ...entry, isLogged: true };
  }
  const key = keyOf(fields);
  if (fields.op !== "drop") return { line, key, isDeleted: true, mayBeLock: true, isLogged: true };
  // It would also delete all that the successor has written to the partition since.
  const reason = "this partition was dropped, which an import does not repeat. To apply it, run " +
    `\`ankylo partition drop\`, and then import again with --skip-lines ${line}`;
  return { line, key, reason, isLogged: true };
}

function keyOf({ key, keyBase64 }: Fields): string | Uint8Array {
  if (typeof key === "string" && keyBase64 === undefined) return key;
  if (typeof keyBase64 === "string" && key === undefined) return Uint8Array.fromBase64(keyBase64);
  throw new TypeError("exactly one of key and keyBase64 is required, as a string");
}
