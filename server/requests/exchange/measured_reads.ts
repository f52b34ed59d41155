/**
 * Reserves memory for the values of given keys, by measuring them first.
 *
 * This serves requests that cannot read within a budget and start again, above all those that also write.
 *
 * @module
 */
import { RequestError } from "../../formats/errors.ts";
import { batchAnswerSizeBytesMax } from "../../formats/limits.ts";
import type { Exchange } from "./exchange.ts";
import type { RequestMemory } from "./request_memory.ts";

/** The values that a request is about to read. */
export interface MeasuredValues {
  /** Keys whose values are in the response. */
  readonly returned?: readonly string[];
  /** Keys whose values are only examined or written again. */
  readonly examined?: readonly string[];
  /** What the request itself adds to the returned values. */
  readonly addedBytes?: number;
  /** These two default to those of the request. */
  readonly memory?: RequestMemory;
  readonly deadlineMs?: number;
}

/** What an entry adds to a response beside its value. */
export const entryOverheadBytes = 64;

/** Waits for the memory of some values, and returns their size. @throws {RequestError} `overloaded`, `unauthorized`. */
export async function reserveValues(exchange: Exchange, values: MeasuredValues): Promise<number> {
  const { resources, caller: { rights }, context: { database } } = exchange;
  const { returned = [], examined = [], addedBytes = 0 } = values;
  const { memory = resources.memory, deadlineMs = exchange.deadlineMs } = values;
  // A wait would reveal the size of a forbidden key.
  const keys = [...returned, ...examined].filter((key) => rights.has("read", key));
  const sizeBytesMax = readSizeBytesMax(exchange);
  const storedBytes = await database.measure(keys, { sizeBytesMax, deadlineMs });
  const sizeBytes = Math.min(
    storedBytes + addedBytes + entryOverheadBytes * returned.length,
    sizeBytesMax,
  );
  await memory.retrying(() => memory.needForValues(sizeBytes, { isReturned: returned.length > 0 }));
  return sizeBytes;
}

/**
 * Waits for more memory if the values are much larger than measured: they have grown, their shard was unavailable, or
 * they come from an idempotency record.
 *
 * @throws {RequestError} `outcome_unknown` if the request has written, because a refusal would invite a repeat.
 */
export function reserveExcess(
  exchange: Exchange,
  { measuredBytes, foundBytes }: { readonly measuredBytes: number; readonly foundBytes: number },
): Promise<void> | undefined {
  const { resources, resources: { memory } } = exchange;
  const sizeBytes = Math.min(foundBytes, readSizeBytesMax(exchange));
  if (sizeBytes <= Math.max(2 * measuredBytes, memory.uncountedBytes)) return undefined;
  return memory.waitWithValues(sizeBytes).catch((error) => {
    if (resources.isRefusable || !(error instanceof RequestError)) throw error;
    throw new RequestError(
      "outcome_unknown",
      "Cannot return the values: the request has run, but there is no memory for its response",
    );
  });
}

/** Returns the most bytes of values that a batch or a transaction reads. */
export function readSizeBytesMax({ resources }: Exchange): number {
  return Math.min(batchAnswerSizeBytesMax, resources.resultSizeBytesMax);
}
