/**
 * Carries `isPlain` (`queues/plain_keys.ts`) through exports and live restores, as a parameter of the content type,
 * which every file format has. The parameter is removed again before the value is written.
 *
 * @module
 */
import type { StoredEntry } from "../node/mod.ts";
import { isItem, isItemKey } from "./queue_item.ts";

/** In exported files: never change. */
const parameter = ";ankylo-plain";

/** Returns an entry with the parameter if it has the name of an item, but is none. */
export function withPlainType(entry: StoredEntry): StoredEntry {
  const isNeeded = isItemKey(entry.key) && !isItem(entry);
  return isNeeded ? { ...entry, contentType: entry.contentType + parameter } : entry;
}

/** Tells whether a value or an operation has the parameter. */
export function hasPlainType(value: object): boolean {
  return "contentType" in value && String(value.contentType).endsWith(parameter);
}

/** Returns a value or an operation as it is to be written. */
export function withoutPlainType<Value extends object>(value: Value): Value {
  if (!("contentType" in value) || !hasPlainType(value)) return value;
  return { ...value, contentType: String(value.contentType).slice(0, -parameter.length) };
}
