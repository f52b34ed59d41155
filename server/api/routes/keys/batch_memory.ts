/**
 * The memory for the values that a batch reads.
 *
 * @module
 */
import { sumBy } from "../../../../storage/env/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  entryOverheadBytes,
  readSizeBytesMax,
  reserveValues,
} from "../../../requests/exchange/measured_reads.ts";
import type { BatchOperation, BatchOperationResult } from "../../../node/mod.ts";
import { parsedSizeOf } from "./mutations.ts";
import { isAcknowledgement } from "../queues/queue_batch.ts";
import type { Enqueue } from "../queues/queue_enqueue.ts";

/** Runs a batch that has only gets and no idempotency key, and so may be repeated. */
export function readGets(
  exchange: Exchange,
  count: number,
  run: (budgetBytes: number | undefined) => Promise<readonly BatchOperationResult[]>,
): Promise<readonly BatchOperationResult[]> {
  const { resources, context: { config } } = exchange;
  const sizeBytesMax = Math.min(count * config.valueSizeBytesMax, readSizeBytesMax(exchange));
  return resources.memory.read<readonly BatchOperationResult[]>({
    sizeBytesMax,
    // Without a budget, only the gets beyond the limit fail.
    read: (budgetBytes) => run(budgetBytes < sizeBytesMax ? budgetBytes : undefined),
    isCut: (results) => results.length === 0,
    sizeOf: (results) => sizeOfReads(results) + entryOverheadBytes * results.length,
  });
}

/** Reserves memory for the gets and acknowledgements of any other batch, if it has some, and returns their size. */
export function reserveBatch(
  exchange: Exchange,
  operations: readonly (BatchOperation | Enqueue)[],
): Promise<number> | undefined {
  const returned = operations.filter(({ op }) => op === "get").map(({ key }) => key);
  const examined = operations.filter(isAcknowledgement).map(({ key }) => key);
  if (returned.length + examined.length === 0) return undefined;
  // A get also returns what earlier operations have written to its key.
  const writtenBytes = new Map<string, number>();
  let addedBytes = 0;
  for (const operation of operations) {
    const sizeBytes = writtenBytes.get(operation.key) ?? 0;
    if (operation.op === "get") addedBytes += sizeBytes;
    else writtenBytes.set(operation.key, sizeBytes + parsedSizeOf(operation));
  }
  return reserveValues(exchange, { returned, examined, addedBytes });
}

/** Returns the size of the values in the results of a batch. */
export function sizeOfReads(results: readonly BatchOperationResult[]): number {
  return sumBy(results, (one) => one.kind === "read" ? one.result.value?.bytes.length ?? 0 : 0);
}
