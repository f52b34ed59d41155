/**
 * The keys that this thread's clients request most, and those on which their conditions fail.
 *
 * One request in ten is recorded, at irregular distances: alternating requests would hide each other otherwise.
 * The same sample feeds the request statistics of a busy thread.
 *
 * @module
 */
import { SeededRandom } from "../../storage/env/mod.ts";
import {
  type Command,
  footprint,
  KeyEvents,
  type KeyRange,
  mergedRates,
  type Rates,
} from "../node/mod.ts";
import { prefixOfRange } from "./key_patterns.ts";
import type { RequestUsage } from "./request_usage.ts";

/** The busiest keys and prefixes. */
export interface HotNames {
  readonly keys: Rates;
  /** A prefix ends with the first "/" of a key or a range. */
  readonly prefixes: Rates;
  /** Failed checks and conditions. */
  readonly failedChecks: Rates;
}

const gap = 10;
/** The statistics have every request of this cost, beside which recording it is negligible. */
const exactCostMin = 2_000;
/** They also have this many cheaper ones per second, so that they are exact under a light load. */
const exactCountMax = 200;

/** Records what clients request. */
export class HotKeys {
  readonly #random: () => number;
  readonly #requests = new KeyEvents();
  readonly #ranges = new KeyEvents();
  readonly failedChecks = new KeyEvents();
  #left = gap;
  #exactLeft = 0;
  #exactUntilMs = -Infinity;

  /** @param random Returns a number from 0 to before 1. */
  constructor(random: () => number = fixedSequence()) {
    this.#random = random;
  }

  /** Notes an access, and returns whether it is in the sample. Most cost a subtraction. */
  saw(subject: string | KeyRange | Command, atMs: number): boolean {
    if (!this.#draw()) return false;
    if (typeof subject === "string") this.#requests.record([subject], atMs);
    else if ("kind" in subject) this.#requests.record(keysOf(subject), atMs);
    else this.#ranges.record([prefixOfRange(subject)], atMs);
    return true;
  }

  /** Returns the number of requests that a finished one stands for in the statistics; 0 to leave it out. */
  weightOf(usage: RequestUsage, nowMs: number): number {
    if (usage.isStreamed || usage.cost >= exactCostMin) return 1;
    if (nowMs >= this.#exactUntilMs) {
      this.#exactUntilMs = nowMs + 1_000;
      this.#exactLeft = exactCountMax;
    }
    if (this.#exactLeft-- > 0) return 1;
    return (usage.isSampled ?? this.#draw()) ? gap : 0;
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
      prefixes: scaled(
        mergedRates(
          [this.#requests, this.#ranges].map((events) => events.rates(nowMs, prefixesOf)),
        ),
      ),
      failedChecks: this.failedChecks.partialRates(nowMs),
    };
  }

  /** Forgets the keys under a prefix. */
  forget(prefix: string): void {
    for (const events of [this.#requests, this.#ranges, this.failedChecks]) events.forget(prefix);
  }

  #draw(): boolean {
    if (--this.#left > 0) return false;
    this.#left = 1 + Math.floor(this.#random() * (2 * gap - 1));
    return true;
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

/** A sampled request can cause a read (`edit_costs.ts`), and simulations must be reproducible. */
function fixedSequence(): () => number {
  const random = new SeededRandom(1);
  return () => random.fraction();
}
