/**
 * Reduces keys and ranges to patterns such as `user/*`, under which similar requests add up.
 *
 * Keys and patterns have one character per byte.
 *
 * @module
 */
import { type KeyRange, prefixRange } from "../node/mod.ts";
import { databaseOf } from "../formats/tuples.js";

const segmentCountMax = 4;
const nameCountMax = 2;
const segment = /[^/:]*[/:]/y;
/** The first segment is rarely an ID, so it may have a short number, as `s3` does. */
const firstName = /^[A-Za-z_.$\x80-\xff-]{1,32}(?:\d{1,2}[A-Za-z_.-]{0,16})?[/:]$/;
const laterName = /^(?:[A-Za-z_.$\x80-\xff-]{1,24}|v\d)[/:]$/;

/** Returns the first two names of a key, with `*` for its last segment and for those that look like IDs. */
export function patternOfKey(key: string): string {
  let pattern = rootOf(key);
  // A Deno KV key whose first part is a string.
  if (key[pattern.length] === "\x02") {
    const name = key.slice(pattern.length + 1, Math.max(0, key.indexOf("\0")));
    return pattern + (firstName.test(`${name}/`) ? `["${name}", *]` : "[*]");
  }
  let skipped = "";
  let start = segment.lastIndex = pattern.length;
  for (let at = 0, nameCount = 0; at < segmentCountMax && nameCount < nameCountMax; at++) {
    if (!segment.test(key)) break;
    const text = key.slice(start, start = segment.lastIndex);
    if ((at === 0 ? firstName : laterName).test(text)) {
      pattern += skipped + text;
      skipped = "";
      nameCount++;
    } else skipped += `*${text.at(-1)}`;
  }
  return `${pattern}*`;
}

/** Returns the pattern of the first segment alone. Of a list of patterns, it keeps the first. */
export function widerPattern(pattern: string): string {
  const root = rootOf(pattern);
  return pattern && `${root}${/^[^/:*]+[/:]/.exec(pattern.slice(root.length))?.[0] ?? ""}*`;
}

/** Returns the longest prefix of all keys in a range. */
export function prefixOfRange({ start = "", end }: KeyRange): string {
  if (end === undefined) return "";
  let length = 0;
  while (length < start.length && start[length] === end[length]) length++;
  const longer = start.slice(0, length + 1);
  return prefixRange(longer).end === end ? longer : start.slice(0, length);
}

function rootOf(key: string): string {
  return key[0] === "/" ? "/" : databaseOf(key);
}
