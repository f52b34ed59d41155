/**
 * Estimates the work of a batch's operations, as weights for `batch_window.ts`.
 *
 * A patch of a few bytes can take a fifth of a second on a large document, and other writes of its shard wait behind
 * all those that are in the log. So a batch looks up the sizes of its documents, and proposes few large ones at a time.
 * The estimates affect only that pace, never a result.
 *
 * @module
 */
import { type Clock, runSteps, StepMeter, type Steps } from "../../../storage/env/mod.ts";
import type { BatchOperation, Database } from "../api/database.ts";
import { type Patch, scanPatch } from "../commands/edit.ts";
import { payloadSizeOf, traitsOf } from "../commands/mutation_traits.ts";
import { parseJsonPatch } from "../patches/json_patch.ts";
import { PatchError } from "../patches/limits.ts";
import { windowBytesMax } from "./batch_window.ts";

/** Dependencies of {@linkcode patchedSizesOf}. */
export interface SizeSource extends Pick<Database, "get"> {
  readonly clock: Clock;
}

/** So few patches are not worth the reads. */
const unweighedCountMax = 4;
const readCountAtOnce = 64;
const readsMsMax = 1_000;
/** Assumed for the documents that there was no time to read. */
const unreadSizeBytes = 1_048_576;

/** Size that a touch, an edit or a get counts as. Each takes a whole value, whose size is not known here. */
const unknownSizeBytes = 262_144;

/**
 * Weight of a byte that a patch processes, against one that is only stored. So about 4 MiB of documents wait at a time.
 * A patch's work is limited, and so is its weight: two can always wait together.
 */
const patchedByteWeight = 4;
const patchWeightBytesMax = windowBytesMax / 2;

/** Returns the size of the values that an operation brings. */
export function payloadOf(operation: BatchOperation): number {
  if (operation.op === "get") return 0;
  if (operation.op !== "transaction") return payloadSizeOf(operation);
  const { command } = operation;
  if (command.kind === "put") return command.value.bytes.length;
  const mutations = command.kind === "transaction" ? command.mutations : [];
  return mutations.reduce((sum, one) => sum + payloadSizeOf(one), 0);
}

/** Returns the bytes that an operation counts as while it is in flight. */
export function weightOf(operation: BatchOperation, patchedSizeBytes = 0): number {
  if (operation.op === "get") return unknownSizeBytes;
  const sizeBytes = payloadOf(operation);
  if (operation.op === "transaction") return sizeBytes;
  const { reads, writes } = traitsOf(operation);
  if (reads !== "value" || writes === "number") return sizeBytes;
  const patchWeightBytes = Math.min(patchedByteWeight * patchedSizeBytes, patchWeightBytesMax);
  return Math.max(unknownSizeBytes, sizeBytes, patchWeightBytes);
}

/** Returns for each operation the bytes of JSON that it may index or copy; undefined if there are few patches. */
export function patchedSizesOf(
  operations: readonly BatchOperation[],
  source: SizeSource,
  deadlineMs: number,
): Promise<readonly number[]> | undefined {
  const keys = operations.filter(isPatching).map(({ key }) => key);
  if (keys.length <= unweighedCountMax) return undefined;
  return storedSizesOf([...new Set(keys)], source, deadlineMs)
    .then((sizes) => runSteps(estimates(operations, sizes), source.clock));
}

function isPatching(operation: BatchOperation): boolean {
  return traitsOf(operation)?.writes === "document";
}

async function storedSizesOf(
  keys: readonly string[],
  source: SizeSource,
  requestDeadlineMs: number,
): Promise<Map<string, number>> {
  const { clock } = source;
  const startMs = clock.monotonicMs();
  const deadlineMs = startMs + Math.min(readsMsMax, (requestDeadlineMs - startMs) / 4);
  const sizes = new Map(keys.map((key) => [key, unreadSizeBytes]));
  const read = async (key: string) => {
    try {
      const { value } = await source.get(key, { deadlineMs, freshness: { kind: "eventual" } });
      sizes.set(key, value?.bytes.length ?? 0);
    } catch {
      // Its shard is probably down, and its patch must not hold up those of the others.
      sizes.set(key, 0);
    }
  };
  for (let at = 0; at < keys.length && clock.monotonicMs() < deadlineMs; at += readCountAtOnce) {
    if (at > 0) await clock.yield();
    await Promise.all(keys.slice(at, at + readCountAtOnce).map(read));
  }
  return sizes;
}

/** @param sizes Follows the documents through the batch. */
function* estimates(
  operations: readonly BatchOperation[],
  sizes: Map<string, number>,
): Steps<number[]> {
  const found: number[] = [];
  const meter = new StepMeter();
  for (const operation of operations) {
    const before = sizes.get(operation.key) ?? 0;
    if ("patch" in operation) {
      const { copyCount, moveCount } = yield* transfersIn(operation);
      // A copy can double the document, and a move can scan it again.
      const after = Math.min(
        (before + payloadSizeOf(operation)) * 2 ** copyCount,
        Number.MAX_SAFE_INTEGER,
      );
      sizes.set(operation.key, after);
      found.push(after * (1 + moveCount));
    } else {
      // A conditional set may fail.
      if (traitsOf(operation)?.writes === "value") {
        sizes.set(operation.key, Math.max(before, payloadSizeOf(operation)));
      }
      found.push(isPatching(operation) ? before : 0);
    }
    if (meter.isDue(isPatching(operation) ? payloadSizeOf(operation) : 0)) yield;
  }
  return found;
}

function* transfersIn(patch: Patch): Steps<{ copyCount: number; moveCount: number }> {
  const counts = { copyCount: 0, moveCount: 0 };
  if (patch.op !== "patch") return counts;
  try {
    for (const { op } of yield* parseJsonPatch(scanPatch(patch))) {
      if (op === "copy") counts.copyCount++;
      if (op === "move") counts.moveCount++;
    }
  } catch (error) {
    // The replicas report it.
    if (!(error instanceof PatchError)) throw error;
  }
  return counts;
}
