/**
 * The retry loop of point reads. `read_ahead.ts` has that of scans.
 *
 * A read runs in cache-only mode. The blocks that it misses are loaded and pinned, and it runs again on the tree as
 * it is then. It must therefore have no effect before its last lookup.
 *
 * @module
 */
import { blockMiss, type OrMiss } from "../cache/block_miss.ts";
import type { BlockPins } from "../cache/block_pins.ts";
import { ignoring, runSteps, type SliceClock, type Steps } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";

/** Work that yields undefined where it may be paused, and a promise where it has to wait. */
export type LoadSteps<Result = void> = Generator<Promise<unknown> | undefined, Result, undefined>;

/** A few lookups, each of which may depend on the one before. */
export type Read = () => unknown;

/** A tree, or several as one. */
export interface KeySource<Value> {
  get(key: string, version: number): Value | undefined;
  /** See `Engine.getOr`. A store in memory needs none. */
  getOr?<Cold extends symbol>(key: string, version: number, ifCold: Cold): Value | undefined | Cold;
}

/** Reads of one step, each with a value of any size. */
export const readsPerStep = 8;

/** Compactions can replace the tables between attempts. After this many waits, a read is synchronous. */
export const roundCountMax = 32;

/** Repeats reads that have missed until none does, or until the pins are released. Empties `missed`. */
export function* retry(pins: BlockPins, missed: Read[]): LoadSteps {
  const { releaseCount } = pins;
  for (let round = 1, count = 0; missed.length > 0; round++) {
    yield pins.loaded();
    for (const read of missed.splice(0)) {
      if (pins.releaseCount !== releaseCount) return;
      if (round === roundCountMax) read();
      else if (pins.attempt(read) === blockMiss) missed.push(read);
      if (++count % readsPerStep === 0) yield;
    }
  }
}

/** Loads in parallel what `read` needs for each item, within the budget of the pins. Undefined if nothing missed. */
export function loadAll<Item>(
  pins: BlockPins,
  items: readonly Item[],
  read: (item: Item) => unknown,
): Promise<void> | undefined {
  const missed = items.map((item) => hint(pins, () => read(item)))
    .filter((one) => one() === blockMiss);
  return missed.length === 0 ? undefined : awaitEach(retry(pins, missed));
}

/** Makes a read optional: it returns a miss instead of blocking, and leaves storage errors to the real read. */
export function hint(pins: BlockPins, read: Read): Read {
  return () => {
    return pins.isFull ? undefined : ignoring(StorageError, () => pins.attempt(read));
  };
}

/** Gets a key during an attempt. Throwing its miss instead would cost a sixth of the CPU time of a cold get. */
export function getOrMiss<Value>(
  source: KeySource<Value>,
  key: string,
  version: number,
): OrMiss<Value | undefined> {
  return source.getOr ? source.getOr(key, version, blockMiss) : source.get(key, version);
}

/** Runs steps in time slices. Returns a promise only if it has to pause or wait. */
export function runLoadSteps<Result>(
  steps: LoadSteps<Result>,
  clock: SliceClock,
): Result | Promise<Result> {
  const proceed = ({ done, value }: IteratorResult<Promise<unknown>, Result>) =>
    done ? value : value.then(() => runLoadSteps(steps, clock));
  const step = runSteps(untilWait(steps), clock);
  return step instanceof Promise ? step.then(proceed) : proceed(step);
}

async function awaitEach(steps: LoadSteps): Promise<void> {
  for (const wait of steps) if (wait !== undefined) await wait;
}

function* untilWait<Result>(
  steps: LoadSteps<Result>,
): Steps<IteratorResult<Promise<unknown>, Result>> {
  for (;; yield) {
    const step = steps.next();
    if (step.done) return step;
    if (step.value !== undefined) return { value: step.value };
  }
}
