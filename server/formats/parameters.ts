/**
 * Query parameters that several routes share: the range of keys, and how fresh a read must be.
 *
 * @module
 */
import { type KeyRange, prefixRange } from "../node/mod.ts";
import { RequestError } from "./errors.ts";
import { duration, flag, text, textField, unreadable, type ValuesOf, word } from "./fields.ts";
import { boundSizeBytesMax, keySizeBytesMax, waitMsMax } from "./limits.ts";
import { parseMoment } from "./times.ts";
import { versionOfMoment } from "./wall_times.ts";

/** Parameters for a range of keys, as bytes. */
export const rangeQuery = { prefix: text, start: text, end: text };

/** Parameters for the keys that a write applies to: a range, or all keys. */
export const selectionQuery = { ...rangeQuery, all: flag };

/** Parameters for the keys that a rule applies to: a prefix, or all keys. */
export const prefixSelectionQuery = { prefix: text, all: flag };

/** Parameters for how fresh a read must be. */
export const freshnessQuery = {
  consistency: word("linearizable", "bounded", "eventual"),
  max_staleness: duration(),
};

/** Parameters of a read that waits until there is something new. */
export const waitQuery = {
  wait: duration(0, waitMsMax),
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

/**
 * Checks the keys that a write selects. An empty variable in a script must not widen it, so no bound may be empty,
 * and only `all=true` selects all keys.
 *
 * @throws {RequestError} `invalid_request`.
 */
export function checkSelection(query: ValuesOf<typeof selectionQuery>): void {
  const given = (["prefix", "start", "end"] as const).filter((name) => query[name] !== undefined);
  const empty = given.find((name) => query[name] === "");
  if (empty !== undefined) {
    const advice = "give it a value or leave it out; to select all keys, send all=true instead";
    throw unreadable({ parameter: empty }, `it is empty; ${advice}`);
  }
  if (query.all === true && given.length > 0) {
    throw unreadable({ parameter: "all" }, `it cannot be combined with ${given[0]}`);
  }
  if (query.all !== true && given.length === 0) {
    throw unreadable({ parameter: "prefix" }, "it is missing; to select all keys, send all=true");
  }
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
