/**
 * The latest events that concern keys, such as requests or lock waits, in a ring of bounded size.
 * They are counted only on request.
 *
 * @module
 */

/** Names with the events per second that concern them, highest first. */
export type Rates = readonly (readonly [name: string, perSecond: number])[];

type Keys = readonly string[];

const eventCountMax = 1_024;
/** Keys kept of one event: at most 16 MiB in all, if keys are as long as they can be. */
const keyCountMax = 8;
/** The time for which an event counts. */
export const keyEventWindowMs = 30_000;
const spanMsMin = 100;
/** A name that occurs less often may be there by chance. */
const countMin = 3;
const nameCountMax = 100;

/** Records events and reports their rates over the last 30 seconds. */
export class KeyEvents {
  readonly #events: { readonly atMs: number; readonly keys: Keys }[] = [];
  #next = 0;

  record(keys: Keys, atMs: number): void {
    if (keys.length === 0) return;
    const kept = keys.length === 1 ? keys : [...new Set(keys)].slice(0, keyCountMax);
    this.#events[this.#next] = { atMs, keys: kept };
    this.#next = (this.#next + 1) % eventCountMax;
  }

  /** Removes the keys under a prefix from all events. */
  forget(prefix: string): void {
    for (const [place, { atMs, keys }] of this.#events.entries()) {
      this.#events[place] = { atMs, keys: keys.filter((key) => !key.startsWith(prefix)) };
    }
  }

  /** Returns the keys of each recent event. */
  recent(nowMs: number): readonly Keys[] {
    return this.#events.filter(({ atMs }) => nowMs - atMs < keyEventWindowMs).map(({ keys }) =>
      keys
    );
  }

  /** @param namesOf Returns the names under which an event counts; by default its keys. */
  rates(nowMs: number, namesOf = (keys: Keys): Iterable<string> => keys): Rates {
    return withoutRare(this.partialRates(nowMs, namesOf));
  }

  /** Like `rates`, for one of several threads: a name that is rare here may be frequent in their sum. */
  partialRates(nowMs: number, namesOf = (keys: Keys): Iterable<string> => keys): Rates {
    const recent = this.recent(nowMs);
    const isFull = recent.length === eventCountMax;
    const spanMs = isFull
      ? Math.max(spanMsMin, nowMs - this.#events[this.#next].atMs)
      : keyEventWindowMs;
    const counts = sums(
      recent.flatMap((keys) => [...namesOf(keys)].map((name) => [name, 1] as const)),
    );
    // A full ring covers a short time, in which a single event would look like a high rate.
    return counts.filter(([, count]) => !isFull || count >= countMin)
      .map(([name, count]) => [name, count * 1_000 / spanMs]);
  }
}

/** Adds up the rates of several threads or nodes. */
export function mergedRates(all: readonly Rates[]): Rates {
  return sums(all.flat());
}

/** Removes the names that may be there by chance. */
export function withoutRare(rates: Rates): Rates {
  return rates.filter(([, perSecond]) =>
    Math.round(perSecond * keyEventWindowMs / 1_000) >= countMin
  );
}

function sums(terms: Rates): Rates {
  const byName = new Map<string, number>();
  for (const [name, term] of terms) byName.set(name, (byName.get(name) ?? 0) + term);
  return [...byName].sort(([, left], [, right]) => right - left).slice(0, nameCountMax);
}
