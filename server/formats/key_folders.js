// @ts-check
/**
 * Splits keys into folders at slashes and colons. It is JavaScript because the dashboard loads it too.
 *
 * Invariant: whether a character ends a folder depends only on the text before it. A folder therefore holds
 * exactly the keys that start with its name, and a listing can skip it without reading them.
 *
 * @module
 */

const date = /(?:19|20)\d\d[-/]?\d\d[-/]?\d\d/.source;
/** Text whose slashes and colons end no folder. */
const kept = [
  /\bhttps?:/.source,
  // The authority of a URL, with its port.
  /(?<=:)\/(?:\/[^/]*)?/.source,
  // A time after a date, with its offset from UTC.
  `(?<=${date}[T _/]\\d\\d)${/:(?:\d\d(?::[\d.]*)?(?:[+-]\d\d:)?)?/.source}`,
  // The folder would have no name.
  /(?<=^|[:/]):/.source,
];
const token = new RegExp(`${kept.join("|")}|([:/])`, "g");

/**
 * Yields the length of the name of each folder that contains a key, outermost first.
 *
 * @param {string} key
 * @returns {Generator<number>}
 */
export function* folderEnds(key) {
  for (const { index, 1: separator } of key.matchAll(token)) if (separator) yield index + 1;
}
