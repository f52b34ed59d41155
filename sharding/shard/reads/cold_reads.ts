/**
 * Waits for a slow disk within the deadline of a request.
 *
 * @module
 */
import { type Clock, Slices } from "../../../storage/env/mod.ts";
import { ReadTask } from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import { isRetryable } from "../model/failures.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { untilDeadline } from "../model/deadline_timers.ts";

/** The deadline of a wait. */
export interface WaitLimits {
  readonly clock: Clock;
  readonly deadlineMs: number;
}

/** Waits for loads. @throws {ShardError} `deadline_exceeded`. */
export function waitForDisk(
  loaded: Promise<unknown>,
  { clock, deadlineMs }: WaitLimits,
): Promise<unknown> {
  const message = "Cannot read: the disk did not respond before the deadline";
  const failure = () => new ShardError("deadline_exceeded", message);
  return untilDeadline(loaded, { clock, deadlineMs, failure });
}

/** Loads the blocks of tree keys in parallel, and pins them until disposal. @throws {ShardError} `deadline_exceeded`. */
export async function prefetchKeys(
  source: { readonly store: Pick<ReadStore, "get"> },
  keys: readonly string[],
  options: WaitLimits & { readonly version: number; readonly sizeBytesMax?: number },
): Promise<Disposable> {
  const limitWait = (wait: Promise<unknown>) => waitForDisk(wait, options);
  const task = new ReadTask({ slices: new Slices(options.clock), limitWait });
  const read = (key: string) => {
    try {
      source.store.get(key, options.version);
    } catch (error) {
      // The shard has moved. The read that follows finds its new place.
      if (!isRetryable(error)) throw error;
    }
  };
  try {
    await task.prefetch(keys, read, options.sizeBytesMax);
    return task;
  } catch (error) {
    task[Symbol.dispose]();
    throw error;
  }
}
