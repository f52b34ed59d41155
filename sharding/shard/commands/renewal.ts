/**
 * Recognizes the writes with which clients keep what they hold: a lock, an election, or a place among its waiters.
 *
 * Released clients send them as ordinary writes, so only their form identifies them. Any client can imitate that
 * form, but gains little: the value is small, it expires, and it replaces another value or lasts only seconds.
 *
 * @module
 */
import { leaseOf, type NewValue, valueBodyStart, valueExpiry } from "../model/value.ts";
import { neverExpires } from "./kind.ts";
import type { Put } from "./put.ts";

/** Largest value that a renewal may write. */
export const renewalSizeBytesMax = 4_096;

/** The key and the longest TTL of a waiter, as in `client/lock_queue.ts`. */
const waiterSuffix = /\}\/\d{10}-\w+$/;
const waiterInfix = "/waiting{";
const waiterTtlMicrosMax = 5_000_000;

/** Returns whether a put, as given or as logged, renews a lock or keeps the place of a waiter. */
export function isRenewingPut({ key, value, condition }: Put<NewValue | Uint8Array>): boolean {
  if (neverExpires(value)) return false;
  const isHeld = condition === undefined
    ? ttlMicrosOf(value) <= waiterTtlMicrosMax && key.includes(waiterInfix) &&
      waiterSuffix.test(key)
    : condition.kind === "version";
  return isHeld && isRenewable(value);
}

/** Returns whether a value, as given or as logged, is small, has a TTL and names no lease. */
export function isRenewable(value: NewValue | Uint8Array): boolean {
  if (neverExpires(value)) return false;
  return value instanceof Uint8Array
    ? value.length - valueBodyStart(value, 0, value.length) <= renewalSizeBytesMax &&
      leaseOf(value) === undefined
    : value.bytes.length <= renewalSizeBytesMax && value.lease === undefined;
}

function ttlMicrosOf(value: NewValue | Uint8Array): number {
  return value instanceof Uint8Array
    ? valueExpiry(value, 0, value.length)
    : value.ttlMicros ?? Infinity;
}
