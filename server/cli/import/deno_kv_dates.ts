/**
 * Finds dates in Deno KV values that queries sort wrongly.
 *
 * Queries and indexes read a `Date` as ISO 8601 text, in which a year outside 0000 to 9999 has a sign. Existing indexes
 * depend on that text, and an import must not change a value that Deno reads back, so the import can only report it.
 *
 * @module
 */
import { fieldsOfV8 } from "../../node/values.ts";

export const distantDateNote: string =
  "values with a Date outside the years 0000 to 9999, which queries sort before all other dates " +
  "(to sort by such a field, have the application store date.getTime() instead)";

/** In V8's serialization format, this tag precedes the milliseconds of a date, as a little-endian double. */
const dateTag = 0x44;
const firstMs = Date.parse("0000-01-01T00:00:00Z");
const lastMs = Date.parse("9999-12-31T23:59:59.999Z");

/** Decodes the value only if some of its bytes look like such a date. */
export function hasDistantDate(bytes: Uint8Array): boolean {
  let view: DataView | undefined;
  for (
    let at = bytes.indexOf(dateTag);
    at >= 0 && at + 9 <= bytes.length;
    at = bytes.indexOf(dateTag, at + 1)
  ) {
    view ??= new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const ms = view.getFloat64(at + 1, true);
    if ((ms < firstMs || ms > lastMs) && new Date(ms).getTime() === ms) {
      return /"[-+]\d{6}-\d\d-\d\dT/.test(fieldsOfV8(bytes) ?? "");
    }
  }
  return false;
}
