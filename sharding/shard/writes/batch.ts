/**
 * Batches: many independent operations in one request. Those on one key keep their order.
 *
 * 1. Gets of keys that no earlier operation of the batch writes read the state before the batch, all
 *    at one version, as fresh as the options want it.
 * 2. Writes are proposed in order without waiting, so that they share entries of the log.
 * 3. A get after a write of its key is proposed too, as a transaction that only reads: the log then
 *    puts it exactly between the writes around it.
 *
 * With a request identity every operation, gets included, is a command with an identity of its own,
 * made of the request's and the operation's index. The first is decided alone: if it fails, or the
 * identity was recorded with another body, no other operation runs. The others wait for it half of
 * the time at most: its shard may have no leader.
 *
 * @module
 */
import {
  type Clock,
  countBuffer,
  invariant,
  Slices,
  withTimeLimit,
} from "../../../storage/env/mod.ts";
import type {
  BatchOperation,
  BatchOperationResult,
  BatchOptions,
  Command,
  CommandResult,
  Database,
  ReadOptions,
  RequestIdentity,
  SnapshotHold,
  SnapshotHolder,
  WriteOptions,
} from "../api/database.ts";
import { patchedSizesOf } from "./batch_weights.ts";
import { payloadSizeOf, traitsOf } from "../commands/mutation_traits.ts";
import { valueSizeBytesDefault } from "../../../storage/mod.ts";
import { readsSizeBytesMax } from "../commands/transaction.ts";
import { ShardError } from "../model/errors.ts";

/** Most operations of a batch that wait for the log at a time. */
const inFlightCountMax = 1_024;

/**
 * Most bytes of values that wait at a time: a quarter of the log's limit. With more, a large batch
 * would fill the log's queue by itself and be refused.
 */
const inFlightSizeBytesMax = 16_777_216;

/** Size that a touch, an edit or a get counts as. Each takes a whole value, whose size is not known here. */
const unknownSizeBytes = 262_144;

/**
 * Weight of a byte that a patch processes, against one that is only stored. So about 4 MiB of documents wait at a time.
 * A patch's work is limited, and so is its weight: two can always wait together.
 */
const patchedByteWeight = 4;
const patchWeightBytesMax = inFlightSizeBytesMax / 2;

/** Longest time for which the other operations wait for the first. */
const firstMsMax = 10_000;

/** Number of keys that are read before yielding to other work, and at once: they may be on other nodes. */
const readCountPerYield = 256;
const readCountAtOnce = 64;

/** Operations start in time slices. The clock is read before each large one, and after a few small ones. */
const startSlices = { sliceMs: 10 };
const smallSizeBytes = 16_384;
const startCountPerCheck = 8;

/** Dependencies of {@linkcode runBatch}. */
export interface BatchTarget extends Pick<Database, "get"> {
  readonly clock: Clock;
  /** Further gets fail with `overloaded` once this many bytes are read. */
  readonly resultSizeBytesMax?: number;
  /** Shared by the batches of a node, whose budgeted reads take turns. */
  readonly steps?: { last?: Promise<unknown> };
  /** Pins the version that a read of some keys sees now. */
  hold(holder: SnapshotHolder, keys: readonly string[]): Promise<SnapshotHold>;
  /** Proposes a command, also one that only reads. */
  propose(command: Command, options: WriteOptions): Promise<CommandResult>;
}

/** Results in the order of the operations; undefined until decided. */
type Results = (BatchOperationResult | undefined)[];

/**
 * Runs a batch.
 *
 * @returns One result per operation, in order. A failed operation does not affect the others.
 */
export function runBatch(
  operations: readonly BatchOperation[],
  options: BatchOptions,
  target: BatchTarget,
): Promise<readonly BatchOperationResult[]> {
  const [first] = operations;
  if (operations.length === 1 && first.op === "get" && options.request === undefined) {
    // It needs no snapshot, and so no version of the oracle.
    return readOne(first.key, { ...options, target }).then((result) => [result]);
  }
  if (options.budgetBytes !== undefined) return readWithinBudget(operations, options, target);
  return options.request === undefined
    ? runPlain(operations, options, target)
    : runIdempotent(operations, { ...options, request: options.request }, target);
}

async function runPlain(
  operations: readonly BatchOperation[],
  options: WriteOptions,
  target: BatchTarget,
): Promise<readonly BatchOperationResult[]> {
  const written = new Set<string>();
  const early: number[] = [];
  const late: number[] = [];
  for (let index = 0; index < operations.length; index++) {
    const { op, key } = operations[index];
    if (op === "get" && !written.has(key)) {
      early.push(index);
    } else {
      late.push(index);
      if (op !== "get") written.add(key);
    }
  }
  const results: Results = new Array(operations.length);
  const readOptions = { deadlineMs: options.deadlineMs };
  await readEarly(early, { operations, results, target, ...readOptions });
  const run = (index: number) => runOne(operations[index], options, target);
  await runInOrder(late, operations, {
    results,
    run,
    source: target,
    deadlineMs: options.deadlineMs,
  });
  return complete(results);
}

async function runIdempotent(
  operations: readonly BatchOperation[],
  options: WriteOptions & { readonly request: RequestIdentity },
  target: BatchTarget,
): Promise<readonly BatchOperationResult[]> {
  if (operations.length === 0) return [];
  const run = (index: number) => {
    const request = requestOfOperation(options.request, index);
    return runOne(operations[index], { ...options, request }, target);
  };
  const running = run(0);
  if (operations.length === 1) return [await running];
  const { clock } = target;
  const waitMs = Math.min(Math.max(0, options.deadlineMs - clock.monotonicMs()) / 2, firstMsMax);
  const first = await withTimeLimit(running, { clock, limitMs: waitMs });
  // A refusal by the caller or by a full disk is about that operation alone: deletes and renewals still run.
  const ownRefusal = options.refusalOf?.(commandOfOperation(operations[0]));
  const isRefused =
    (first?.kind === "failed" && first.error !== ownRefusal && !isDiskFull(first.error)) ||
    (first?.kind === "write" && first.result.outcome === "request_mismatch");
  if (isRefused) return operations.map(() => first);
  const results: Results = new Array(operations.length);
  const others: number[] = [];
  // A retry may apply the first, which must not then follow the later operations on its key.
  const isKeyRefused = first?.kind === "failed" && isDiskFull(first.error);
  for (let index = 1; index < operations.length; index++) {
    if (isKeyRefused && operations[index].key === operations[0].key) results[index] = first;
    else others.push(index);
  }
  await runInOrder(others, operations, {
    results,
    run,
    source: target,
    deadlineMs: options.deadlineMs,
  });
  results[0] = await running;
  return complete(results);
}

/** Reads keys at one version, and lets other work run in between. */
async function readEarly(
  indexes: readonly number[],
  batch: {
    operations: readonly BatchOperation[];
    results: Results;
    target: BatchTarget;
    deadlineMs: number;
  },
): Promise<void> {
  if (indexes.length === 0) return;
  const { operations, results, target, deadlineMs } = batch;
  const keys = indexes.map((index) => operations[index].key);
  const snapshot = await target.hold({ kind: "read", owner: "batch" }, keys);
  try {
    let sizeBytes = 0;
    const { resultSizeBytesMax = Infinity } = target;
    const sizeBytesMax = Math.min(readsSizeBytesMax, resultSizeBytesMax);
    const refusal = sizeBytesMax < readsSizeBytesMax ? responseFull : readsTooLarge;
    const stepCount = stepCountOf(target);
    for (let count = 0; count < indexes.length; count += stepCount) {
      if (count > 0 && count % readCountPerYield < stepCount) await target.clock.yield();
      const some = indexes.slice(count, count + stepCount);
      const found = sizeBytes > sizeBytesMax ? [] : await Promise.all(
        some.map((index) => readOne(operations[index].key, { deadlineMs, snapshot, target })),
      );
      for (const [place, index] of some.entries()) {
        const result = sizeBytes > sizeBytesMax
          ? { kind: "failed" as const, error: refusal() }
          : found[place];
        if (result.kind === "read") sizeBytes += result.result.value?.bytes.length ?? 0;
        results[index] = result;
      }
    }
  } finally {
    snapshot.release();
  }
}

/** Reads keys at one version. Returns no results, and keeps no further value, once they exceed the budget. */
async function readWithinBudget(
  gets: readonly BatchOperation[],
  { budgetBytes = Infinity, deadlineMs }: BatchOptions,
  target: BatchTarget,
): Promise<readonly BatchOperationResult[]> {
  const { clock, steps = {} } = target;
  const keys = gets.map(({ key }) => key);
  const snapshot = await target.hold({ kind: "read", owner: "batch" }, keys);
  const results: BatchOperationResult[] = [];
  let sizeBytes = 0;
  const read = async (key: string): Promise<BatchOperationResult | undefined> => {
    const one = await readOne(key, { deadlineMs, snapshot, target });
    const valueBytes = one.kind === "read" ? one.result.value?.bytes.length ?? 0 : 0;
    countBuffer(valueBytes);
    sizeBytes += valueBytes;
    return sizeBytes > budgetBytes ? undefined : one;
  };
  try {
    while (results.length < keys.length) {
      const at = results.length;
      const meanBytes = at === 0 ? valueSizeBytesDefault : (sizeBytes + 1) / at;
      const fittingCount = Math.floor((budgetBytes - sizeBytes) / meanBytes);
      const some = keys.slice(at, at + Math.min(stepCountOf(target), fittingCount + 1));
      if (at > 0 && at % readCountPerYield + some.length >= readCountPerYield) await clock.yield();
      // Batches that resume together would all read before any counts. A step that has to wait gives up its turn.
      const turn = Promise.resolve(steps.last);
      const step = turn.then(() => Promise.all(some.map(read)));
      steps.last = turn.then(() => Promise.race([step.then(() => {}), clock.yield()]));
      const found = await step;
      if (sizeBytes > budgetBytes) return [];
      results.push(...complete(found));
    }
    return results;
  } finally {
    snapshot.release();
  }
}

function stepCountOf({ resultSizeBytesMax = Infinity }: BatchTarget): number {
  return Math.min(readCountAtOnce, Math.ceil(resultSizeBytesMax / valueSizeBytesDefault));
}

async function readOne(
  key: string,
  options: ReadOptions & { readonly target: BatchTarget },
): Promise<BatchOperationResult> {
  const { deadlineMs, freshness, snapshot, target } = options;
  try {
    return { kind: "read", result: await target.get(key, { deadlineMs, freshness, snapshot }) };
  } catch (error) {
    return { kind: "failed", error };
  }
}

/**
 * Starts operations in order. A bounded number and size of them is undecided at a time. No get starts once those
 * before it have read more than a batch may.
 */
async function runInOrder(
  indexes: readonly number[],
  operations: readonly BatchOperation[],
  target: {
    results: Results;
    source: BatchTarget;
    deadlineMs: number;
    run(index: number): Promise<BatchOperationResult>;
  },
): Promise<void> {
  const weighing = patchedSizesOf(operations, target.source, target.deadlineMs);
  const patchedSizes = weighing && await weighing;
  const pending: { readonly settled: Promise<void>; readonly sizeBytes: number }[] = [];
  const { resultSizeBytesMax = Infinity } = target.source;
  const windowBytes = Math.min(inFlightSizeBytesMax, resultSizeBytesMax / 4);
  let oldest = 0;
  let sizeBytesInFlight = 0;
  let readSizeBytes = 0;
  const slices = new Slices(target.source.clock, startSlices);
  for (const index of indexes) {
    const operation = operations[index];
    const sizeBytes = weightOf(operation, patchedSizes?.[index] ?? 0);
    while (
      pending.length - oldest >= inFlightCountMax ||
      (pending.length > oldest && sizeBytesInFlight + sizeBytes > windowBytes)
    ) {
      await pending[oldest].settled;
      sizeBytesInFlight -= pending[oldest].sizeBytes;
      oldest++;
    }
    const isCheckDue = sizeBytes > smallSizeBytes ||
      pending.length % startCountPerCheck === startCountPerCheck - 1;
    if (isCheckDue && slices.isOver) await slices.pause();
    if (operation.op === "get" && readSizeBytes > Math.min(readsSizeBytesMax, resultSizeBytesMax)) {
      target.results[index] = { kind: "failed", error: responseFull() };
      continue;
    }
    sizeBytesInFlight += sizeBytes;
    const settled = target.run(index).then((result) => {
      target.results[index] = result;
      if (result.kind === "read") readSizeBytes += result.result.value?.bytes.length ?? 0;
    });
    pending.push({ settled, sizeBytes });
  }
  await Promise.all(pending.map(({ settled }) => settled));
}

/** Proposes one operation. Never rejects: a failure is a result. */
async function runOne(
  operation: BatchOperation,
  options: WriteOptions,
  target: BatchTarget,
): Promise<BatchOperationResult> {
  try {
    const result = await target.propose(commandOfOperation(operation), options);
    return operation.op === "get" ? readResultOf(result) : { kind: "write", result };
  } catch (error) {
    return { kind: "failed", error };
  }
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

/** Returns the bytes that an operation counts as while it waits for the log. */
function weightOf(operation: BatchOperation, patchedSizeBytes: number): number {
  if (operation.op === "get") return unknownSizeBytes;
  if (operation.op === "transaction") {
    const mutations = operation.command.kind === "transaction" ? operation.command.mutations : [];
    return mutations.reduce((sum, one) => sum + payloadSizeOf(one), 0);
  }
  const { reads, writes } = traitsOf(operation);
  const sizeBytes = payloadSizeOf(operation);
  if (reads !== "value" || writes === "number") return sizeBytes;
  const patchWeightBytes = Math.min(patchedByteWeight * patchedSizeBytes, patchWeightBytesMax);
  return Math.max(unknownSizeBytes, sizeBytes, patchWeightBytes);
}

function readResultOf(result: CommandResult): BatchOperationResult {
  if (result.outcome !== "committed") return { kind: "write", result };
  return { kind: "read", result: { value: result.reads[0], version: result.version } };
}

/**
 * Returns the identity of one operation: the request's id with the index mixed into its last four
 * bytes. Ids are spread evenly, so it equals no other request's.
 */
function requestOfOperation(request: RequestIdentity, index: number): RequestIdentity {
  const id = request.id.slice();
  // A `DataView` would move the bytes off the heap, which takes a twentieth of the whole operation.
  for (let place = 0; place < 4; place++) id[id.length - 1 - place] ^= index >>> 8 * place;
  return { id, fingerprint: request.fingerprint, scope: request.scope };
}

function complete(results: Results): readonly BatchOperationResult[] {
  return results.map((result) => {
    invariant(result !== undefined, "Every operation of a batch is decided");
    return result;
  });
}

function isDiskFull(error: unknown): boolean {
  return error instanceof ShardError && error.code === "disk_full";
}

function responseFull(): ShardError {
  return new ShardError(
    "overloaded",
    "Cannot read the value: the response size limit is reached; request it again",
  );
}

/** Clients up to 0.4.0 would answer `overloaded` by sending the same batch until their deadline. */
function readsTooLarge(): ShardError {
  return new ShardError(
    "request_too_large",
    `Cannot read: the gets of the batch exceed ${readsSizeBytesMax} bytes`,
  );
}
