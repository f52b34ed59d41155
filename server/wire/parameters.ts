/**
 * Query parameters that several routes share: the range of keys, and how fresh a read must be.
 *
 * @module
 */
import { type KeyRange, prefixRange } from "../node/mod.ts";
import { RequestError } from "./errors.ts";
import { duration, text, textField, time, type ValuesOf, word } from "./fields.ts";
import { boundSizeBytesMax, keySizeBytesMax, waitMsMax } from "./limits.ts";
import { parseMoment } from "./times.ts";
import { versionOfMoment } from "./wall_times.ts";

/** Parameters for a range of keys, as bytes. */
export const rangeQuery = { prefix: text, start: text, end: text };

/** Parameters for how fresh a read must be. */
export const freshnessQuery = {
  consistency: word("linearizable", "bounded", "eventual"),
  max_staleness: duration(),
};

/** Parameters of a read that waits until there is something new. */
export const waitQuery = {
  wait: time(0, waitMsMax),
  after: textField(
    "the ETag or versionstamp of an earlier response, or empty",
    // Who has seen nothing waits for anything.
    (given, times) => {
      if (given === "") return 0;
      const text = given.replace(/^(?:W\/)?"(.*)"$/, "$1");
      return parseMoment(text) === undefined ? undefined : versionOfMoment(text, times);
    },
  ),
};

/** Returns the time that a read of a key may wait, by its query as the client sent it; 0 for most. */
export function waitMsIn(query: string): number {
  const given = /(?:^|&)wait=([^&]*)/.exec(query)?.[1];
  return given === undefined
    ? 0
    : waitQuery.wait.parse(new URLSearchParams(`wait=${given}`).get("wait")) ?? 0;
}

/** Tells whether a query limits the keys. */
export function hasRange({ prefix, start, end }: ValuesOf<typeof rangeQuery>): boolean {
  return prefix !== undefined || start !== undefined || end !== undefined;
}

/**
 * Returns the range that `prefix`, `start` and `end` have in common.
 *
 * @throws {RequestError} `key_too_large`.
 */
export function readRange(query: ValuesOf<typeof rangeQuery>): KeyRange {
  const { prefix = "", start, end } = query;
  checkBound("prefix", prefix, keySizeBytesMax);
  checkBound("start", start, boundSizeBytesMax);
  checkBound("end", end, boundSizeBytesMax);
  const { end: prefixEnd } = prefixRange(prefix);
  return orderedRange({
    start: start !== undefined && start > prefix ? start : prefix === "" ? undefined : prefix,
    end: end === undefined || (prefixEnd !== undefined && prefixEnd < end) ? prefixEnd : end,
  });
}

/** Returns the range; an empty one at its end if its end lies before its start. */
export function orderedRange(range: KeyRange): KeyRange {
  const { start = "", end } = range;
  return end !== undefined && end < start ? { start: end, end } : range;
}

function checkBound(parameter: string, bound: string | undefined, sizeBytesMax: number): void {
  if (bound === undefined || bound.length <= sizeBytesMax) return;
  throw new RequestError(
    "key_too_large",
    `Cannot use ${parameter}= of ${bound.length} bytes: the limit is ${sizeBytesMax}`,
    { parameter, limit: sizeBytesMax },
  );
}
