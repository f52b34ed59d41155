/**
 * The gets of a batch that bypass the log. They all read at one version.
 *
 * @module
 */
import { type Clock, countBuffer } from "../../../storage/env/mod.ts";
import { valueSizeBytesDefault } from "../../../storage/mod.ts";
import type {
  BatchOperationResult,
  BatchOptions,
  Database,
  GetResult,
  ReadOptions,
  SnapshotHold,
  SnapshotHolder,
} from "../api/database.ts";
import { readsSizeBytesMax } from "../commands/transaction.ts";
import { readsTooLarge, responseFull } from "./batch_failures.ts";

/** Number of keys that are read before yielding to other work, and at once: they may be on other nodes. */
const readCountPerYield = 256;
const readCountAtOnce = 64;

/** Dependencies of the reads. */
export interface BatchSource extends Pick<Database, "get"> {
  readonly clock: Clock;
  /** Further gets fail with `overloaded` once this many bytes are read. */
  readonly resultSizeBytesMax?: number;
  /** Shared by the batches of a node, whose budgeted reads take turns. */
  readonly steps?: { last?: Promise<unknown> };
  /** Reads a key if that needs no wait. */
  getCached?(key: string, snapshot: SnapshotHold): GetResult | undefined;
  /** Pins the version that a read of some keys sees now. */
  hold(holder: SnapshotHolder, keys: readonly string[]): Promise<SnapshotHold>;
}

/** Reads keys, and lets other work run in between. Those beyond the size limit of a response fail. */
export async function readAll(
  keys: readonly string[],
  { deadlineMs }: BatchOptions,
  source: BatchSource,
): Promise<BatchOperationResult[]> {
  const sizeBytesMax = Math.min(readsSizeBytesMax, source.resultSizeBytesMax ?? Infinity);
  const refusal = sizeBytesMax < readsSizeBytesMax ? responseFull : readsTooLarge;
  const stepCount = stepCountOf(source);
  const results: BatchOperationResult[] = [];
  let sizeBytes = 0;
  const snapshot = await source.hold({ kind: "read", owner: "batch" }, keys);
  try {
    for (let at = 0; at < keys.length && sizeBytes <= sizeBytesMax; at += stepCount) {
      if (at > 0 && at % readCountPerYield < stepCount) await source.clock.yield();
      const some = keys.slice(at, at + stepCount);
      const found: BatchOperationResult[] = [];
      for (const key of source.clock.monotonicMs() < deadlineMs ? some : []) {
        const result = source.getCached?.(key, snapshot);
        if (result === undefined) break;
        found.push({ kind: "read", result });
      }
      if (found.length < some.length) {
        const options = { deadlineMs, snapshot, source };
        found.push(
          ...await Promise.all(some.slice(found.length).map((key) => readOne(key, options))),
        );
      }
      for (const result of found) {
        if (sizeBytes > sizeBytesMax) break;
        if (result.kind === "read") sizeBytes += result.result.value?.bytes.length ?? 0;
        results.push(result);
      }
    }
  } finally {
    snapshot.release();
  }
  if (results.length === keys.length) return results;
  const refused: BatchOperationResult = { kind: "failed", error: refusal() };
  return keys.map((_, at) => results.at(at) ?? refused);
}

/** Reads keys at one version. Returns no results, and keeps no further value, once they exceed the budget. */
export async function readWithinBudget(
  keys: readonly string[],
  { budgetBytes = Infinity, deadlineMs }: BatchOptions,
  source: BatchSource,
): Promise<readonly BatchOperationResult[]> {
  const { clock, steps = {} } = source;
  const snapshot = await source.hold({ kind: "read", owner: "batch" }, keys);
  const results: BatchOperationResult[] = [];
  let sizeBytes = 0;
  let yieldedAt = 0;
  let hasTime = clock.monotonicMs() < deadlineMs;
  const fits = (found: GetResult | undefined): boolean => {
    const valueBytes = found?.value?.bytes.length ?? 0;
    countBuffer(valueBytes);
    sizeBytes += valueBytes;
    return sizeBytes <= budgetBytes;
  };
  const read = async (key: string): Promise<BatchOperationResult | undefined> => {
    const one = await readOne(key, { deadlineMs, snapshot, source });
    return fits(one.kind === "read" ? one.result : undefined) ? one : undefined;
  };
  try {
    while (results.length < keys.length) {
      const at = results.length;
      if (at - yieldedAt >= readCountPerYield) {
        yieldedAt = at;
        await clock.yield();
        hasTime = clock.monotonicMs() < deadlineMs;
      }
      const cached = hasTime ? source.getCached?.(keys[at], snapshot) : undefined;
      if (cached !== undefined) {
        if (!fits(cached)) return [];
        results.push({ kind: "read", result: cached });
        continue;
      }
      const meanBytes = at === 0 ? valueSizeBytesDefault : (sizeBytes + 1) / at;
      const fittingCount = Math.floor((budgetBytes - sizeBytes) / meanBytes);
      const some = keys.slice(at, at + Math.min(stepCountOf(source), fittingCount + 1));
      // Batches that resume together would all read before any counts. A step that has to wait gives up its turn.
      const turn = Promise.resolve(steps.last);
      const step = turn.then(() => Promise.all(some.map(read)));
      steps.last = turn.then(() => Promise.race([step.then(() => {}), clock.yield()]));
      const found = await step;
      if (sizeBytes > budgetBytes) return [];
      results.push(...found.filter((one) => one !== undefined));
    }
    return results;
  } finally {
    snapshot.release();
  }
}

/** Reads one key. Never rejects: a failure is a result. */
export async function readOne(
  key: string,
  options: ReadOptions & { readonly source: BatchSource },
): Promise<BatchOperationResult> {
  const { deadlineMs, freshness, snapshot, source } = options;
  try {
    return { kind: "read", result: await source.get(key, { deadlineMs, freshness, snapshot }) };
  } catch (error) {
    return { kind: "failed", error };
  }
}

function stepCountOf({ resultSizeBytesMax = Infinity }: BatchSource): number {
  return Math.min(readCountAtOnce, Math.ceil(resultSizeBytesMax / valueSizeBytesDefault));
}
