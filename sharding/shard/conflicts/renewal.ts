/**
 * The renewal of a counter: a write of kind `sum` that changes the expiry of a key with amounts.
 *
 * Release 0.6.0 interprets the `root` of such a write, so it cannot have a lifetime (`lifetime.ts`). It has one more
 * note instead, whose amount is 1 if it has shortened the TTL and 0 otherwise. Release 0.6.0 stores and relays that
 * note, and ignores it because no amount has such a birth. On disk: never renumber.
 *
 * @module
 */
import { expiryOfWrite, type Write } from "./write.ts";

/** The change of the expiry that a `sum` has made or inherited. */
export interface Renewal {
  /** Set if it has advanced or introduced the expiry. */
  readonly isShortening: boolean;
}

const birth = "~";
/** Renewals are ranked only to within a few milliseconds, so those of a busy counter would conflict constantly. */
const toleranceMicros = 1_000_000;

/** Returns a `sum` that is marked as a renewal. */
export function withRenewal(write: Write, { isShortening }: Renewal): Write {
  const note = { amount: isShortening ? 1 : 0, version: 0 };
  return { ...write, noted: new Map(write.noted).set(birth, note) };
}

/** Returns the renewal of a write; undefined if it is none, and for any write of release 0.6.0. */
export function renewalOf({ noted }: Write): Renewal | undefined {
  const note = noted?.get(birth);
  return note && { isShortening: note.amount === 1 };
}

/**
 * Returns whether a write is a renewal that the value of its key does not fulfill. One that has shortened the TTL
 * stays lost after that time, for as long as the key lives.
 *
 * @param key.expiry That of the key's value; undefined if it has none.
 * @param key.isOver Set if the expiry of the write has passed.
 */
export function isLostRenewal(
  write: Write,
  { expiry, isOver }: { readonly expiry: number | undefined; readonly isOver: boolean },
): boolean {
  const renewal = renewalOf(write);
  if (renewal === undefined) return false;
  if (expiry === undefined) return !isOver;
  const at = expiryOfWrite(write);
  if (at === expiry || Math.abs(at - expiry) <= toleranceMicros) return false;
  return renewal.isShortening || (!isOver && (expiry < at || expiry === Infinity));
}
