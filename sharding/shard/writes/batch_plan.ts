/**
 * Divides the operations of a batch among shards and batch commands.
 *
 * @module
 */
import { buggify, StepMeter, type Steps } from "../../../storage/env/mod.ts";
import type { Command } from "../api/database.ts";
import { type BatchedOperation, isSameBlock, keysOf } from "../commands/batch.ts";

/** An operation that goes through the log. */
export interface PendingOperation {
  /** Its position in the request. */
  readonly index: number;
  /** The key whose operations keep their order. */
  readonly key: string;
  readonly isGet: boolean;
  readonly command: Command;
  /** Its approximate size in the log. */
  readonly sizeBytes: number;
  /** Its share of the window, which includes the stored values that it works on. */
  readonly weightBytes: number;
  /** Its form in a batch command, if the plan has put it into one. */
  batched?: BatchedOperation;
  /** Set if a batch command with it got no response, and may still be applied. */
  isInDoubt?: boolean;
}

/** Decides which operations can share a command. */
export interface BatchPlanner {
  /** Set if the request has an idempotency key. */
  readonly isRemembered?: boolean;
  shardOf(key: string): number;
  /** Returns an operation as it enters the log; undefined if it must run alone, for example to be refused. */
  prepare(command: Command, index: number): BatchedOperation | undefined;
}

/** Consecutive operations of one shard that fit into a command, or one operation that must run alone. */
export interface Group {
  readonly operations: PendingOperation[];
  sizeBytes: number;
  weightBytes: number;
}

const commandSizeBytesMax = 1_048_576;

/** Returns the groups of each shard, in order. The shard of the first operation comes first. */
export function* planBatch(
  operations: readonly PendingOperation[],
  planner: BatchPlanner,
  { weightBytesMax }: { readonly weightBytesMax: number },
): Steps<Group[][]> {
  const groupsByShard = new Map<number, Group[]>();
  // A split or merge during a pause must not divide the operations on one key between two shards' groups.
  const shardByKey = new Map<string, number>();
  const shardOf = (key: string): number => shardByKey.getOrInsertComputed(key, planner.shardOf);
  const meter = new StepMeter();
  for (const operation of operations) {
    const { index, key, command, sizeBytes, weightBytes } = operation;
    const shard = shardOf(key);
    // A batch command stops at a reused idempotency key only if it finds that at position 0.
    const isAlone = operation === operations[0] && index > 0 && planner.isRemembered === true;
    const batched = isAlone ? undefined : planner.prepare(command, index);
    const isInShard = (other: string): boolean => other === key || shardOf(other) === shard;
    if (batched !== undefined && keysOf(batched.touched).every(isInShard)) {
      operation.batched = batched;
    }
    const groups = groupsByShard.getOrInsertComputed(shard, () => []);
    const last = groups.at(-1);
    if (last !== undefined && mayJoin(operation, last, weightBytesMax)) {
      last.operations.push(operation);
      last.sizeBytes += sizeBytes;
      last.weightBytes += weightBytes;
    } else {
      groups.push({ operations: [operation], sizeBytes, weightBytes });
    }
    if (meter.isDue(sizeBytes)) yield;
  }
  return [...groupsByShard.values()];
}

function mayJoin(operation: PendingOperation, group: Group, weightBytesMax: number): boolean {
  const first = group.operations[0];
  return first.batched !== undefined && operation.batched !== undefined &&
    isSameBlock(first.index, operation.index) &&
    group.sizeBytes + operation.sizeBytes <= commandSizeBytesMax &&
    group.weightBytes + operation.weightBytes <= weightBytesMax && !buggify("entry_alone");
}
