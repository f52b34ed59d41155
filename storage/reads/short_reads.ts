/**
 * Reads that avoid a slow disk without a task. As in `read_task.ts`, they may be aborted at any lookup.
 *
 * @module
 */
import { attemptRead, blockMiss, type MissHandler, type OrMiss } from "../cache/block_miss.ts";
import { getOrMiss, type KeySource } from "./point_reads.ts";

/** The read of one key. */
export interface KeyGet<Value, Result> {
  readonly source: KeySource<Value>;
  readonly key: string;
  readonly version: number;
  /** Makes the result from the key's value, and may read further keys. */
  finish(value: Value | undefined): Result;
}

/** Returns a view of a tree whose gets abort the read instead of waiting for a slow disk. */
export type CachedView = <Value>(source: KeySource<Value>) => KeySource<Value>;

const loadsNothing: MissHandler = { add(): void {} };

/** Runs a read, or `otherwise` if it would block on a slow disk. Loads nothing. */
export function tryRead<Result, Other>(read: () => Result, otherwise: () => Other): Result | Other {
  const result = attemptRead(loadsNothing, read);
  return result === blockMiss ? otherwise() : result;
}

/** As `tryRead` for one key, at a lower cost. Returns undefined instead of a result if it would block. */
export function tryGet<Value, Result extends object>(
  get: KeyGet<Value, Result>,
): Result | undefined {
  const result = attemptGet(loadsNothing, get);
  return result === blockMiss ? undefined : result;
}

/** As `tryRead`, for a read that may pause between its gets. It must make them through `cached`. */
export async function tryGets<Result>(
  read: (cached: CachedView) => Result | Promise<Result>,
  otherwise: () => Promise<Result>,
): Promise<Result> {
  let isAborted = false;
  try {
    const result = await read((source) => ({
      get(key, version) {
        const found = attemptRead(loadsNothing, () => getOrMiss(source, key, version));
        if (found !== blockMiss) return found;
        isAborted = true;
        throw blockMiss;
      },
    }));
    if (!isAborted) return result;
  } catch (error) {
    if (!isAborted) throw error;
  }
  return await otherwise();
}

/** Attempts the read of one key. `finish` never runs for a key that was missed. */
export function attemptGet<Value, Result>(
  handler: MissHandler | undefined,
  get: KeyGet<Value, Result>,
): OrMiss<Result> {
  return attemptRead(handler, runGet, get);
}

function runGet<Value, Result>(get: KeyGet<Value, Result>): OrMiss<Result> {
  const found = getOrMiss(get.source, get.key, get.version);
  return found === blockMiss ? blockMiss : get.finish(found);
}
