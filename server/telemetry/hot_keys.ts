/**
 * The keys that clients ask for most, by a sample of the requests that this node answers.
 *
 * One request in ten is noted, at irregular distances: requests that take turns would hide each other otherwise.
 * The notes lie in a ring, so they have a bounded size. They are counted only when somebody asks.
 *
 * @module
 */
import { type Command, footprint } from "../node/mod.ts";

/** Names with the requests a second that concern them, most first. */
export type Rates = readonly (readonly [name: string, perSecond: number])[];

/** Keys and prefixes that are asked for most. */
export interface HotNames {
  readonly keys: Rates;
  /** A prefix ends with the first "/" of a key. */
  readonly prefixes: Rates;
}

interface Note {
  readonly atMs: number;
  readonly keys: readonly string[];
}

const gap = 10;
const noteCountMax = 1_024;
/** Keys of one transaction that are noted: at most 16 MiB in all, if keys are as long as they can be. */
const keyCountMax = 8;
const windowMs = 30_000;
const spanMsMin = 1_000;
/** A name that was met less often may be there by chance. */
const countMin = 3;
const nameCountMax = 100;

/** Notes what clients ask for. */
export class HotKeys {
  readonly #random: () => number;
  readonly #notes: Note[] = [];
  /** Place of the next note, once the ring is full. */
  #next = 0;
  #left = gap;

  /** @param random Returns a number from 0 to before 1. */
  constructor(random: () => number = Math.random) {
    this.#random = random;
  }

  /** Takes note of a request for a key, or with a command. Most requests cost a subtraction. */
  saw(subject: string | Command, atMs: number): void {
    if (--this.#left > 0) return;
    this.#left = 1 + Math.floor(this.#random() * (2 * gap - 1));
    const note = { atMs, keys: typeof subject === "string" ? [subject] : keysOf(subject) };
    this.#notes[this.#next] = note;
    this.#next = (this.#next + 1) % noteCountMax;
  }

  /** Returns the part of the recent requests that is about the key that is asked for most. */
  hotRatio(nowMs: number): number {
    const [key] = this.top(nowMs).keys.at(0) ?? [""];
    const recent = this.#notes.filter(({ atMs }) => nowMs - atMs < windowMs);
    // A few notes say nothing.
    return recent.filter(({ keys }) => keys.includes(key)).length / Math.max(100, recent.length);
  }

  /** Returns the names that clients have asked for most in the last half minute. */
  top(nowMs: number): HotNames {
    const recent = this.#notes.filter(({ atMs }) => nowMs - atMs < windowMs);
    const isFull = recent.length === noteCountMax;
    const oldestMs = recent.reduce((oldest, { atMs }) => Math.min(oldest, atMs), nowMs);
    const spanMs = isFull ? Math.max(spanMsMin, nowMs - oldestMs) : windowMs;
    const ratesOf = (names: (keys: readonly string[]) => Iterable<string>) => {
      const counts = new Map<string, number>();
      for (const { keys } of recent) {
        for (const name of names(keys)) counts.set(name, (counts.get(name) ?? 0) + 1);
      }
      const known = [...counts].filter(([, count]) => count >= countMin);
      return mostFirst(known.map(([name, count]) => [name, count * gap * 1_000 / spanMs]));
    };
    return {
      keys: ratesOf((keys) => keys),
      prefixes: ratesOf((keys) => new Set(keys.map(prefixOf).filter((prefix) => prefix !== ""))),
    };
  }
}

/** Adds up what several nodes have seen. */
export function mergedRates(all: readonly Rates[]): Rates {
  const sums = new Map<string, number>();
  for (const [name, perSecond] of all.flat()) {
    sums.set(name, (sums.get(name) ?? 0) + perSecond);
  }
  return mostFirst([...sums]);
}

function mostFirst(rates: readonly (readonly [string, number])[]): Rates {
  return rates.toSorted(([, left], [, right]) => right - left).slice(0, nameCountMax);
}

function keysOf(command: Command): readonly string[] {
  const { reads, writes } = footprint(command);
  return [...new Set([...writes, ...reads])].slice(0, keyCountMax);
}

function prefixOf(key: string): string {
  return key.slice(0, key.indexOf("/") + 1);
}
