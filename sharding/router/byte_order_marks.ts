/**
 * Keeps a leading byte order mark in the field names of a query that is sent to another node.
 *
 * msgpackr drops one mark when it decodes a string over 64 bytes. The sender adds a second one.
 *
 * @module
 */

const mark = "\ufeff";
const intactSizeBytesMax = 64;
const encoder = new TextEncoder();

/** Returns a copy that msgpackr decodes as `value`. */
export function withSpareMarks(value: unknown): unknown {
  if (typeof value === "string") {
    const isAffected = value.startsWith(mark) && encoder.encode(value).length > intactSizeBytesMax;
    return isAffected ? mark + value : value;
  }
  if (Array.isArray(value)) return value.map(withSpareMarks);
  if (typeof value !== "object" || value?.constructor !== Object) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, item]) => [name, withSpareMarks(item)]),
  );
}
