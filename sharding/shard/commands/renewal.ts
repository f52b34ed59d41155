/**
 * Recognizes the writes with which clients keep what they hold: a lock, an election, or a place among its waiters.
 *
 * Released clients send them as ordinary writes, so only their form identifies them. Any client can imitate that
 * form, but gains little: the value is small, it expires, and it replaces another value or lasts only seconds. It must
 * also look like a lock, or sessions and rate limits would exceed their quota unnoticed.
 *
 * @module
 */
import { latin1Decode } from "../../../storage/env/mod.ts";
import { leaseOf, type NewValue, valueBodyStart, valueExpiry } from "../model/value.ts";
import { neverExpires } from "./kind.ts";
import type { Put } from "./put.ts";

/** Largest value that a renewal may write. */
export const renewalSizeBytesMax = 4_096;

/** The default prefix of locks, and how the values of holders and waiters begin under any prefix. */
const lockPrefix = "lock/";
const lockValue = /^"?(held|waiting)\b/;

/** The key and the longest TTL of a waiter, as in `client/locks/lock_queue.ts`. */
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
  return isHeld && isRenewable(key, value);
}

/** Returns whether a value, as given or as logged, is that of a lock or a waiter: small, with a TTL and without a lease. */
export function isRenewable(key: string, value: NewValue | Uint8Array): boolean {
  if (neverExpires(value)) return false;
  const [body, lease] = value instanceof Uint8Array
    ? [value.subarray(valueBodyStart(value, 0, value.length)), leaseOf(value)]
    : [value.bytes, value.lease];
  return body.length <= renewalSizeBytesMax && lease === undefined &&
    (key.startsWith(lockPrefix) ||
      lockValue.test(latin1Decode(body, 0, Math.min(body.length, 10))));
}

function ttlMicrosOf(value: NewValue | Uint8Array): number {
  return value instanceof Uint8Array
    ? valueExpiry(value, 0, value.length)
    : value.ttlMicros ?? Infinity;
}
