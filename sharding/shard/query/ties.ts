/**
 * Groups of ties: the entries of a path that are equal in all the sort fields that it gives.
 *
 * An index with further fields orders a group by those, while results order it by key. So a page would have to read the
 * whole group. If the group is a large part of the keys, a **tie scan** is shorter: it reads the keys in order, with the
 * group's values as a filter. Its keys may be spread unevenly, so a scan gives up once it has cost as much as the
 * group would, and the walk of the index continues.
 *
 * @module
 */
import type { FieldValue } from "../documents/fields.ts";
import type { Query } from "../documents/language.ts";
import { decodeFieldValue } from "../indexes/entries.ts";
import { overlap } from "./key_spans.ts";
import { behindValue, isInOrder, type Path } from "./path.ts";
import type { Counts } from "./span_counts.ts";

/** The tie scan of a lane. */
export interface TieScan {
  /** The prefix of the group's entries. */
  readonly group: string;
  /** The keys that it may still examine. At 0 it has ended. */
  readonly leftCount: number;
}

/** So few ties cost less than a change of the walk. */
export const fewTiesCount = 64;

/** Tells whether a path gives all sort fields, but not the order of the keys that tie in them. */
export function lacksOnlyKeyOrder(path: Path, { order }: Query): boolean {
  return order.length > 0 && path.given.length === order.length && !isInOrder(path);
}

/** Returns the prefix of a group. @param parts Those of one of its entries, or at least the ordered ones. */
export function groupOf({ head, orderedCount }: Path, parts: readonly string[]): string {
  return head + parts.slice(0, orderedCount).join("");
}

/** Returns the sort values of a group. @param parts As for `groupOf`. */
export function groupValuesOf({ given, constants }: Path, parts: readonly string[]): FieldValue[] {
  return given.map((place) => decodeFieldValue(constants[place] ?? parts[place]));
}

/** Estimates the entries of a group. @throws {StorageError} */
export function tieCountOf(path: Path, group: string, counts: Counts): number {
  const whole = { start: group, end: group + behindValue };
  return counts.entryCount(
    path,
    path.spans.map((span) => overlap(span, whole)).filter(({ start, end }) => start < end),
  );
}

/**
 * Returns the keys that a tie scan is expected to examine, to find some of a group's entries; undefined if it is no
 * cheaper than the group. @param keyCount Counts the keys that it could read.
 */
export function tieScanLength(
  wantedCount: number,
  { tieCount, keyCount }: { readonly tieCount: number; readonly keyCount: () => number },
): number | undefined {
  if (tieCount <= wantedCount + fewTiesCount) return undefined;
  const length = keyCount() * wantedCount / tieCount;
  return length < groupCost(wantedCount, tieCount) ? length : undefined;
}

/** Returns the cost of reading a group through the index, in scanned keys. About two pages of values are fetched. */
export function groupCost(wantedCount: number, tieCount: number): number {
  return Math.ceil(tieCount + 2 * Math.min(tieCount, 2 * wantedCount));
}
