/**
 * The keys that this thread's clients request most, and those on which their conditions fail.
 *
 * One request in ten is recorded, at irregular distances: alternating requests would hide each other otherwise.
 *
 * @module
 */
import { type Command, footprint, KeyEvents, type Rates } from "../node/mod.ts";

/** The busiest keys and prefixes. */
export interface HotNames {
  readonly keys: Rates;
  /** A prefix ends with the first "/" of a key. */
  readonly prefixes: Rates;
  /** Failed checks and conditions. Releases before 0.2.0 do not report them. */
  readonly failedChecks?: Rates;
}

const gap = 10;

/** Records what clients request. */
export class HotKeys {
  readonly #random: () => number;
  readonly #requests = new KeyEvents();
  readonly failedChecks = new KeyEvents();
  #left = gap;

  /** @param random Returns a number from 0 to before 1. */
  constructor(random: () => number = Math.random) {
    this.#random = random;
  }

  /** Takes note of a request for a key, or with a command. Most requests cost a subtraction. */
  saw(subject: string | Command, atMs: number): void {
    if (--this.#left > 0) return;
    this.#left = 1 + Math.floor(this.#random() * (2 * gap - 1));
    this.#requests.record(typeof subject === "string" ? [subject] : keysOf(subject), atMs);
  }

  /** Returns the part of the recent requests that is about the key that is asked for most. */
  hotRatio(nowMs: number): number {
    const [key] = this.#requests.rates(nowMs).at(0) ?? [""];
    const recent = this.#requests.recent(nowMs);
    // A few samples say nothing.
    return recent.filter((keys) => keys.includes(key)).length / Math.max(100, recent.length);
  }

  /** Returns the names that clients have asked for most in the last half minute. */
  top(nowMs: number): HotNames {
    const scaled = (rates: Rates): Rates => rates.map(([name, rate]) => [name, rate * gap]);
    return {
      keys: scaled(this.#requests.rates(nowMs)),
      prefixes: scaled(this.#requests.rates(nowMs, prefixesOf)),
      failedChecks: this.failedChecks.partialRates(nowMs),
    };
  }
}

function keysOf(command: Command): readonly string[] {
  const { reads, writes } = footprint(command);
  return [...writes, ...reads];
}

function prefixesOf(keys: readonly string[]): Iterable<string> {
  const prefixes = keys.map((key) => key.slice(0, key.indexOf("/") + 1));
  return new Set(prefixes.filter((prefix) => prefix !== ""));
}
