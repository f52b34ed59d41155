/**
 * Batches: many independent operations in one request. Those on one key keep their order.
 *
 * 1. Gets of keys that no earlier operation writes read the state before the batch (`batch_reads.ts`).
 * 2. The other operations go through the log (`batch_run.ts`). A get among them is a transaction that only reads, so
 *    the log places it exactly between the writes around it.
 *
 * With an idempotency key, all gets go through the log, so that a retry returns the same values.
 *
 * @module
 */
import type {
  BatchOperation,
  BatchOperationResult,
  BatchOptions,
  Command,
  NumberedOperation,
  RequestIdentity,
} from "../api/database.ts";
import { footprint } from "../commands/command.ts";
import { firstKey } from "../commands/footprint.ts";
import { requestOfOperation } from "../model/request_memory.ts";
import type { PendingOperation } from "./batch_plan.ts";
import { type BatchSource, readAll, readOne, readWithinBudget } from "./batch_reads.ts";
import { type BatchLog, BatchRun } from "./batch_run.ts";
import { patchedSizesOf, payloadOf, weightOf } from "./batch_weights.ts";
import { recordKeyOf } from "./recorded_results.ts";

/** Dependencies of {@linkcode runBatch}. */
export type BatchTarget = BatchSource & BatchLog;

/** Runs a batch, and returns one result for each operation, in order. */
export async function runBatch(
  operations: readonly BatchOperation[],
  options: BatchOptions,
  target: BatchTarget,
): Promise<readonly BatchOperationResult[]> {
  const { direct, logged } = partition(operations, options);
  const keys = direct.map((index) => operations[index].key);
  if (logged.length === 0 && keys.length === 1) {
    // It needs no snapshot, and so no version of the oracle.
    return [await readOne(keys[0], { ...options, source: target })];
  }
  if (options.budgetBytes !== undefined) return await readWithinBudget(keys, options, target);
  const found = keys.length === 0 ? [] : await readAll(keys, options, target);
  if (logged.length === 0) return found;

  const weighing = patchedSizesOf(operations, target, options.deadlineMs);
  const patchedSizes = weighing && await weighing;
  const positions = options.request && options.positions;
  const pending = logged.map((index) =>
    pendingOf(operations[index], positions?.[index] ?? index, patchedSizes?.[index])
  );
  const results = await new BatchRun(pending, options, target).run();
  if (positions !== undefined) return positions.map((position) => results[position]);
  for (const [at, index] of direct.entries()) results[index] = found[at];
  return results;
}

/** Returns the command that does one operation. */
export function commandOfOperation(operation: BatchOperation): Command {
  switch (operation.op) {
    case "get":
      return { kind: "transaction", checks: [], mutations: [], reads: [operation.key] };
    case "set": {
      const { key, value, condition } = operation;
      return { kind: "put", key, value, condition };
    }
    case "delete":
      return { kind: "delete", key: operation.key, condition: operation.condition };
    case "transaction":
      return operation.command;
    default:
      return { kind: "transaction", checks: [], mutations: [operation], reads: [] };
  }
}

/** Returns where the record of an operation is, if it has this number in a request. */
export function numberedOperation(
  operation: BatchOperation,
  request: RequestIdentity,
  index: number,
): NumberedOperation {
  const key = recordKeyOf(commandOfOperation(operation));
  return { key, request: requestOfOperation(request, index) };
}

/** Returns the positions of the gets that read directly, and of the operations that go through the log. */
function partition(
  operations: readonly BatchOperation[],
  { request }: BatchOptions,
): { readonly direct: number[]; readonly logged: number[] } {
  if (request !== undefined) return { direct: [], logged: [...operations.keys()] };
  const written = new Set<string>();
  const direct: number[] = [];
  const logged: number[] = [];
  for (const [index, { op, key }] of operations.entries()) {
    if (op !== "get") written.add(key);
    (written.has(key) ? logged : direct).push(index);
  }
  return { direct, logged };
}

function pendingOf(
  operation: BatchOperation,
  index: number,
  patchedSizeBytes: number | undefined,
): PendingOperation {
  const command = commandOfOperation(operation);
  const key = operation.op === "transaction" ? firstKey(footprint(command)) : operation.key;
  return {
    index,
    key,
    isGet: operation.op === "get",
    command,
    sizeBytes: key.length + payloadOf(operation),
    weightBytes: weightOf(operation, patchedSizeBytes),
    batched: undefined,
  };
}
