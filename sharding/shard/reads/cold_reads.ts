/**
 * Point reads that wait for a slow disk without blocking the thread.
 *
 * A read first runs in cache-only mode. After a miss, its blocks are loaded and it starts over with routing and the
 * read gate. It thus carries no version across the wait, during which VACUUM, a Raft snapshot or a split may occur.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { blockMiss, BlockPins, cacheOnly, type MissHandler } from "../../../storage/mod.ts";
import { LastingPins } from "../commands/prefetcher.ts";
import { ShardError } from "../model/errors.ts";
import { isRetryable } from "../model/failures.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { atDeadline } from "../model/deadline_timers.ts";

/** The deadline of a wait. */
export interface WaitLimits {
  readonly clock: Clock;
  readonly deadlineMs: number;
}

/** Keys whose loads start in one turn. A get that arrives later queues behind them. */
const keysPerRound = 128;
const prefetchSizeBytesMax = 32 * 1_048_576;

const ignoreMiss = { hasMissed: false, add(): void {} };

/** Calls a function in cache-only mode, and allocates nothing. Returns `blockMiss` without starting a load. */
export function readCached<Source, Result>(
  read: (source: Source, key: string, version: number) => Result,
  source: Source,
  key: string,
  version: number,
  handler: MissHandler = ignoreMiss,
): Result | typeof blockMiss {
  const outer = cacheOnly.handler;
  cacheOnly.handler = handler;
  try {
    const result = read(source, key, version);
    return handler.hasMissed ? blockMiss : result;
  } catch (error) {
    if (error === blockMiss || handler.hasMissed) return blockMiss;
    throw error;
  } finally {
    handler.hasMissed = false;
    cacheOnly.handler = outer;
  }
}

/** Returns a view of a store that throws `blockMiss` instead of waiting for the disk. */
export function cacheOnlyView(store: Pick<ReadStore, "get">): Pick<ReadStore, "get"> {
  return {
    get(key, version) {
      const found = readCached(getFrom, store, key, version);
      if (found === blockMiss) throw blockMiss;
      return found;
    },
  };
}

/** Lent to each attempt, and replaced only after a miss. */
let sparePins = new BlockPins();
const loadMiss: MissHandler = {
  hasMissed: false,
  add: (table, block) => sparePins.add(table, block),
};

/** As `readCached`, but a miss starts its load and returns the pins, which the caller must release. */
export function readOrLoad<Source, Result>(
  read: (source: Source, key: string, version: number) => Result,
  source: Source,
  key: string,
  version: number,
): Result | BlockPins {
  const pins = sparePins;
  try {
    const result = readCached(read, source, key, version, loadMiss);
    if (result !== blockMiss) return result;
    sparePins = new BlockPins();
    return pins;
  } finally {
    sparePins.release();
  }
}

/** Waits for loads. @throws {ShardError} `deadline_exceeded`. */
export function waitForDisk(
  loaded: Promise<unknown>,
  { clock, deadlineMs }: WaitLimits,
): Promise<unknown> {
  return new Promise<void>((resolve, reject) => {
    const timer = atDeadline(clock, deadlineMs, () => {
      const message = "Cannot read: the disk did not respond before the deadline";
      reject(new ShardError("deadline_exceeded", message));
    });
    loaded.then(() => {
      timer.cancel();
      resolve();
    }, (error) => {
      timer.cancel();
      reject(error);
    });
  });
}

/** Loads the blocks of tree keys in parallel, and pins them until disposal. @throws {ShardError} `deadline_exceeded`. */
export async function prefetchKeys(
  source: { readonly store: Pick<ReadStore, "get"> },
  keys: readonly string[],
  options: WaitLimits & { readonly version: number },
): Promise<Disposable> {
  const pins = new LastingPins(prefetchSizeBytesMax);
  const read = (key: string) => {
    try {
      source.store.get(key, options.version);
    } catch (error) {
      // The shard has moved. The read that follows finds its new place.
      if (!isRetryable(error)) throw error;
    }
  };
  try {
    for (let start = 0; start < keys.length && !pins.isFull; start += keysPerRound) {
      const loaded = pins.prefetch(keys.slice(start, start + keysPerRound), read);
      if (loaded !== undefined) await waitForDisk(loaded, options);
      else if (start > 0) await options.clock.yield();
    }
    return pins;
  } catch (error) {
    pins.release();
    throw error;
  }
}

function getFrom(
  store: Pick<ReadStore, "get">,
  key: string,
  version: number,
): ReturnType<ReadStore["get"]> {
  return store.get(key, version);
}
