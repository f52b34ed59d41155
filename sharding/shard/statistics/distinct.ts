/**
 * Counts the distinct values of the first field of an index. A sample cannot tell their number; sorted entries can.
 *
 *  1. The ends of the blocks of one shard cut the index into **stretches**. Each cut is moved to the start of its
 *     value. So a value is in one stretch however common it is, and a stretch has few values.
 *  2. All shards list their values in some stretches, jumping over the entries of common ones.
 *  3. That is repeated until all stretches are done: then the count is exact. After 50,000 values, or at the end of
 *     its time, it is scaled up instead.
 *
 * @module
 */
import type { Clock, Slices } from "../../../storage/env/mod.ts";
import { type Engine, indexPrefix, ReadTask } from "../../../storage/mod.ts";
import { numberEnd } from "../indexes/entries.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { entriesOf } from "../model/cursor_entries.ts";

/** Entries of an index from one tree key up to before another. On the wire. */
export type Stretch = readonly [start: string, end: string];

/** The shards of an index. */
export interface DistinctSources {
  readonly clock: Pick<Clock, "monotonicMs">;
  /** No further stretches are begun from this time on. */
  readonly endMs: number;
  /** Returns the result of {@linkcode cutsOf} on one of them. */
  cuts(): Promise<readonly string[]>;
  /** Returns the results of {@linkcode valuesIn} on all. */
  values(stretches: readonly Stretch[]): Promise<readonly (readonly string[])[]>;
}

const exactCountMax = 50_000;
const blockCountMax = 32_768;
const stretchesPerCall = 64;
/** Walking over this many entries takes as long as one seek. */
const passedCountMax = 64;
const prefixLength = indexPrefix(0).length;
const goldenRatio = (Math.sqrt(5) - 1) / 2;

/** Returns the number of distinct values. */
export async function countDistinct(sources: DistinctSources): Promise<number> {
  const cuts = await sources.cuts();
  // In this order, the first stretches are spread evenly however many are taken.
  const places = [...Array(cuts.length - 1).keys()]
    .sort((left, right) => left * goldenRatio % 1 - right * goldenRatio % 1);
  let doneCount = 0;
  let valueCount = 0;
  do {
    const next = places.slice(doneCount, doneCount + stretchesPerCall);
    const values = await sources.values(next.map((place) => [cuts[place], cuts[place + 1]]));
    valueCount += new Set(values.flat()).size;
    doneCount += next.length;
  } while (
    doneCount < places.length && valueCount < exactCountMax &&
    sources.clock.monotonicMs() < sources.endMs
  );
  return Math.round(valueCount * places.length / doneCount);
}

/** Returns the ends of all stretches of an index, in order. Odd keys and keys without the field are in none. */
export async function cutsOf(engine: Pick<Engine, "borders">, version: number): Promise<string[]> {
  const [start, end] = ["1", "5"].map((tag) => indexPrefix(version) + tag);
  const borders = await engine.borders({ start, end }, blockCountMax);
  return [...new Set([start, end, ...borders.map(upToValue)])].sort();
}

/** Returns the start of the entries of each value in some stretches. @throws {StorageError} */
export async function valuesIn(
  stretches: readonly Stretch[],
  { store, version, slices }: { store: ReadStore; version: number; slices: Slices },
): Promise<string[]> {
  const values: string[] = [];
  const task = new ReadTask({ slices });
  for (const [first, end] of stretches) {
    for (let start: string | undefined = first; start !== undefined;) {
      const entries = entriesOf(store, { start, end, version, pauseAfterCount: 1_024, task });
      start = undefined;
      let value: string | undefined;
      let passedCount = 0;
      for (const entry of entries) {
        if (entry === undefined) await task.pause();
        else if (value === undefined || !entry.key.startsWith(value)) {
          values.push(value = upToValue(entry.key));
          passedCount = 1;
          if (values.length % passedCountMax === 0) await task.pause();
        } else if (++passedCount >= passedCountMax) {
          // A digit or a zero byte follows a value.
          start = `${value}\xff`;
          break;
        }
      }
      await task.pause();
    }
  }
  return values;
}

/** Returns a key up to the end of its first value (`indexes/entries.ts`); all of it if it ends earlier. */
function upToValue(key: string): string {
  const tag = key[prefixLength];
  if (tag !== "4") {
    return key.slice(0, tag === "3" ? numberEnd(key, prefixLength) : prefixLength + 1);
  }
  let at = prefixLength + 1;
  while (at < key.length && key[at] !== "\x01") at += key[at] === "\x02" ? 2 : 1;
  return key.slice(0, at + 1);
}
