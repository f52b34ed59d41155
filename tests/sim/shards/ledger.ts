/**
 * A checker for transactions that add to shared counters. Each also appends a mark to a receipt key of its own, so the
 * final state tells which of them have committed, how often, and at which version.
 *
 * Replaying them in the order of those versions must explain every result and the final counters. A lost or doubled
 * addition, a partial commit, and a sum or a check that was evaluated on a write that never committed all break that.
 *
 * @module
 */

/** A counter as a read has returned it. */
export interface Counted {
  readonly value: number;
  /** Null without a value. */
  readonly version: number | null;
}

/** A transaction, and what its client was told. */
export interface Booking {
  readonly receipt: string;
  readonly additions: readonly (readonly [key: string, amount: number])[];
  readonly checks: readonly { readonly key: string; readonly version: number | null }[];
  readonly reads: readonly string[];
  /** One for each attempt that got a result; null if a check failed. */
  readonly results: (BookingResult | null)[];
  /** Set if an attempt ended with an unknown outcome. */
  isInDoubt: boolean;
}

export interface BookingResult {
  readonly version: number;
  readonly sums: readonly number[];
  readonly reads: readonly Counted[];
}

const absent: Counted = { value: 0, version: null };

/**
 * Returns the first fault; undefined if there is none.
 *
 * @param final The counters, and for each receipt its number of marks.
 */
export function whyUnbalanced(
  bookings: readonly Booking[],
  final: ReadonlyMap<string, Counted>,
): string | undefined {
  const versionOf = ({ receipt }: Booking) => final.get(receipt)?.version ?? 0;
  const counters = new Map<string, Counted>();
  const at = (key: string) => counters.get(key) ?? absent;
  for (const booking of bookings.toSorted((left, right) => versionOf(left) - versionOf(right))) {
    const { receipt, additions, checks, results, isInDoubt } = booking;
    const version = versionOf(booking);
    if (version === 0) {
      if (results.some((result) => result !== null)) return `${receipt} is lost`;
      continue;
    }
    if (final.get(receipt)?.value !== 1) return `${receipt} was applied more than once`;
    if (results.length === 0 && !isInDoubt) return `${receipt} was applied, but reported as failed`;
    const failed = checks.find((check) => at(check.key).version !== check.version);
    if (failed !== undefined) return `${receipt} committed although ${failed.key} had changed`;
    const reads = booking.reads.map(at);
    const sums = additions.map(([key, amount]) => {
      counters.set(key, { value: at(key).value + amount, version });
      return at(key).value;
    });
    const expected = JSON.stringify({ version, sums, reads });
    const wrong = results.map((result) => JSON.stringify(result)).find((one) => one !== expected);
    if (wrong !== undefined) return `${receipt} returned ${wrong} instead of ${expected}`;
  }
  for (const key of new Set(bookings.flatMap(({ additions }) => additions.map(([key]) => key)))) {
    const [found, expected] = [final.get(key) ?? absent, at(key)].map((one) => JSON.stringify(one));
    if (found !== expected) return `${key} is ${found} instead of ${expected}`;
  }
  return undefined;
}
