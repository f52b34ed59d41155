/**
 * Shows the keys and values of responses to people. JSON output keeps the API's fields instead.
 *
 * @module
 */
import { formatTuple } from "../../formats/tuples.js";
import { utf8Text, valueForm } from "../../node/values.ts";
import { shorten } from "./output.ts";

/** The fields of an entry in a JSON response. */
export interface EntryFields {
  readonly key?: string;
  readonly keyBase64?: string;
  readonly value?: unknown;
  readonly valueBase64?: string;
  readonly contentType?: string | null;
}

const encoder = new TextEncoder();

/** Returns the bytes of an entry's key. */
export function entryKey({ key, keyBase64 = "" }: EntryFields): Uint8Array {
  return key === undefined ? Uint8Array.fromBase64(keyBase64) : encoder.encode(key);
}

/** Returns a key as a Deno KV tuple, as text, or as `base64:…`. */
export function shownKey(entry: EntryFields): string {
  const bytes = entryKey(entry);
  return formatTuple(bytes) ?? utf8Text(bytes) ?? `base64:${bytes.toBase64()}`;
}

/** Returns a shortened value. UTF-8 is shown as text whatever its type, unless it has binary control bytes. */
export function shownValue(
  { value, valueBase64, contentType }: EntryFields,
  { isQuoted = false, lengthMax = 60 }: {
    readonly isQuoted?: boolean;
    readonly lengthMax?: number;
  } = {},
): string {
  if (valueBase64 !== undefined) {
    const bytes = Uint8Array.fromBase64(valueBase64);
    if (contentType === "application/x-deno-u64" && bytes.length === 8) {
      return `${new DataView(bytes.buffer).getBigUint64(0, true)}n`;
    }
    value = bytes.some((byte) => byte < 0x07) ? undefined : utf8Text(bytes);
    if (value === undefined) return shorten(`base64:${valueBase64}`, lengthMax);
  }
  if (value === undefined) return "";
  return shorten(typeof value === "string" && !isQuoted ? value : JSON.stringify(value), lengthMax);
}

/**
 * Returns the stored text of an entry that was requested with `exact`, or undefined if it has no `value`.
 *
 * @param json The entry as the server wrote it, without `prev`. A JSON value is cut out of it unparsed.
 */
export function storedText(json: string, { value, contentType }: EntryFields): string | undefined {
  if (value === undefined) return undefined;
  if (valueForm(contentType ?? "") === "text") return String(value);
  const name = ',"value":';
  return json.slice(json.indexOf(name) + name.length, json.lastIndexOf(',"contentType":'));
}

/** As `storedText`, but returns the bytes of any value. */
export function storedBytes(json: string, entry: EntryFields): Uint8Array {
  const text = storedText(json, entry);
  return text === undefined ? Uint8Array.fromBase64(entry.valueBase64 ?? "") : encoder.encode(text);
}

/** The server writes the lease of an entry last, after `expiresAt`, so a field of the value never matches. */
const leaseField = /,"lease":"[0-9a-f]+"\}$/;

/** Returns the JSON line of an entry without its lease. */
export function withoutLease(line: string): string {
  const found = leaseField.exec(line.slice(-64));
  return found === null ? line : `${line.slice(0, -found[0].length)}}`;
}
