/**
 * Sends the operations of one batch to the logs of their shards: in batch commands if possible, and otherwise alone.
 *
 * The operations on one key keep their order:
 *
 *  1. A batch command applies them in order. If it defers one, it defers the later ones.
 *  2. Nothing is sent while an earlier batch command with one of its keys is in flight.
 *  3. Once an operation runs alone, so do the later ones on its key, which `replica/key_queue.ts` orders.
 *
 * With an idempotency key, the command with the first operation goes ahead. If that operation fails, or the key was
 * used for another request, no other one runs.
 *
 * @module
 */
import { type Clock, runSteps, Slices, withTimeLimit } from "../../../storage/env/mod.ts";
import type {
  BatchOperationResult,
  Command,
  CommandResult,
  WriteOptions,
} from "../api/database.ts";
import { type Batch, type BatchedOperation, keysOf } from "../commands/batch.ts";
import { readsSizeBytesMax } from "../commands/transaction.ts";
import { ShardError } from "../model/errors.ts";
import { requestOfOperation } from "../model/request_memory.ts";
import { failAfterTransient } from "../replica/key_queue.ts";
import { inDoubt, isDiskFull, responseFull } from "./batch_failures.ts";
import { type BatchPlanner, type Group, type PendingOperation, planBatch } from "./batch_plan.ts";
import { BatchWindow } from "./batch_window.ts";

/** Prepares and runs the batch commands of one request. */
export interface BatchCommands extends BatchPlanner {
  /**
   * Returns the results of the operations. One without a result was deferred.
   *
   * @param onDoubt Called if an attempt gets no response.
   */
  run(batch: Batch, onDoubt: () => void): Promise<readonly (CommandResult | undefined)[]>;
}

/** Dependencies of a {@linkcode BatchRun}. */
export interface BatchLog {
  readonly clock: Clock;
  /** Further gets fail with `overloaded` once this many bytes are read. */
  readonly resultSizeBytesMax?: number;
  /** Returns undefined if every operation must run alone. */
  commands?(): BatchCommands | undefined;
  /** Runs one operation alone, after the earlier ones on its key that were passed here. */
  propose(command: Command, options: WriteOptions): Promise<CommandResult>;
}

/** The longest time for which the other operations wait for the first. */
const firstMsMax = 10_000;

/** Operations start in time slices. The clock is read before each large one, and after a few small ones. */
const sliceMs = 10;
const smallWeightBytes = 16_384;
const startCountPerCheck = 8;

/** One attempt of a batch. */
export class BatchRun {
  readonly #operations: readonly PendingOperation[];
  readonly #options: WriteOptions;
  readonly #log: BatchLog;
  readonly #window: BatchWindow;
  readonly #slices: Slices;
  /** By position in the request. */
  readonly #results: BatchOperationResult[] = [];
  readonly #runningAlone: Promise<void>[] = [];
  readonly #keysRunningAlone = new Set<string>();
  /** The failures that the later operations on a key get. */
  readonly #barriers = new Map<string, unknown>();
  readonly #firstResult = Promise.withResolvers<BatchOperationResult>();
  #firstChecked: Promise<void> | undefined;
  /** The result of all operations, if the first one has failed. */
  #refusal: BatchOperationResult | undefined;
  #readSizeBytes = 0;

  constructor(operations: readonly PendingOperation[], options: WriteOptions, log: BatchLog) {
    this.#operations = operations;
    this.#options = options;
    this.#log = log;
    this.#window = new BatchWindow(log.resultSizeBytesMax);
    this.#slices = new Slices(log.clock, { sliceMs });
  }

  /** Returns the results, each at the position of its operation in the request. */
  async run(): Promise<BatchOperationResult[]> {
    const { clock } = this.#log;
    const commands = this.#operations.length > 1 ? this.#log.commands?.() : undefined;
    if (commands === undefined) {
      await this.#startAlone(this.#operations);
    } else {
      const shards = await runSteps(planBatch(this.#operations, commands, this.#window), clock);
      await Promise.all(shards.map((groups) => this.#runShard(groups, commands)));
    }
    await Promise.all(this.#runningAlone);
    return this.#results;
  }

  /** Starts the groups of one shard in order, and waits for their batch commands. */
  async #runShard(groups: readonly Group[], commands: BatchCommands): Promise<void> {
    const lastCommandByKey = new Map<string, Promise<void>>();
    const started: Promise<void>[] = [];
    for (const { operations, weightBytes } of groups) {
      if (this.#waitsForFirst(operations[0])) await this.#whenFirstChecked();
      const keys = groups.length === 1 ? [] : operations.flatMap(keysOfOperation);
      await Promise.all(new Set(keys.map((key) => lastCommandByKey.get(key))));

      const shared = operations.filter((one) => this.#mayShare(one));
      if (shared.length < 2) {
        await this.#startAlone(operations);
        continue;
      }
      const others = operations.filter((one) => !this.#mayShare(one));
      while (!this.#window.tryAcquire(shared.length, weightBytes)) {
        await this.#window.whenReleased();
      }
      const running = this.#runCommand(shared, commands).then((deferred) => {
        this.#window.release(shared.length, weightBytes);
        return this.#startAlone(deferred);
      });
      started.push(running);
      for (const key of keys) lastCommandByKey.set(key, running);
      await this.#startAlone(others);
      if (this.#slices.isOver) await this.#slices.pause();
    }
    await Promise.all(started);
  }

  /** Returns whether an operation may still go into a batch command. In a group, it is the same for all on one key. */
  #mayShare(operation: PendingOperation): operation is SharedOperation {
    const { batched, key } = operation;
    return batched !== undefined && this.#refusal === undefined && !this.#isResponseFull &&
      !this.#keysRunningAlone.has(key) && !this.#barriers.has(key);
  }

  /** Runs a batch command, and returns the operations that must run alone instead. Never rejects. */
  async #runCommand(
    operations: readonly SharedOperation[],
    commands: BatchCommands,
  ): Promise<readonly PendingOperation[]> {
    try {
      const results = await commands.run(
        { kind: "batch", operations: operations.map(({ batched }) => batched) },
        () => operations.forEach((one) => one.isInDoubt = true),
      );
      const deferred: PendingOperation[] = [];
      for (const [at, operation] of operations.entries()) {
        const result = results.at(at);
        if (result === undefined) deferred.push(operation);
        else this.#finish(operation, resultOf(operation, result));
      }
      return deferred;
    } catch (error) {
      const barrier = failAfterTransient(error);
      // Nothing was applied, and the cause, such as a full disk or a corrupt block, may spare some operations.
      if (barrier === undefined && error instanceof ShardError) return operations;
      for (const operation of operations) {
        this.#finish(operation, { kind: "failed", error });
        if (barrier && this.#options.request) this.#barriers.set(operation.key, barrier);
      }
      return [];
    }
  }

  /** Starts operations in order, each as a command of its own. */
  async #startAlone(operations: readonly PendingOperation[]): Promise<void> {
    for (const operation of operations) {
      const { key, weightBytes } = operation;
      this.#keysRunningAlone.add(key);
      if (this.#waitsForFirst(operation)) await this.#whenFirstChecked();
      const isCheckDue = weightBytes > smallWeightBytes ||
        this.#runningAlone.length % startCountPerCheck === startCountPerCheck - 1;
      while (!this.#window.tryAcquire(1, weightBytes)) await this.#window.whenReleased();
      if (isCheckDue && this.#slices.isOver) await this.#slices.pause();
      this.#runningAlone.push(this.#runAlone(operation));
    }
  }

  /** Never rejects: a failure is a result. */
  async #runAlone(operation: PendingOperation): Promise<void> {
    const { index, key, command, isGet, weightBytes } = operation;
    const request = this.#options.request && requestOfOperation(this.#options.request, index);
    try {
      if (this.#refusal !== undefined) return this.#finish(operation, this.#refusal);
      if (this.#barriers.has(key)) throw this.#barriers.get(key);
      if (isGet && this.#isResponseFull) throw responseFull();
      const result = await this.#log.propose(command, { ...this.#options, request });
      this.#finish(operation, resultOf(operation, result));
    } catch (error) {
      this.#finish(operation, { kind: "failed", error });
    } finally {
      this.#window.release(1, weightBytes);
    }
  }

  #finish({ index, isInDoubt }: PendingOperation, result: BatchOperationResult): void {
    this.#results[index] = result.kind === "failed" && isInDoubt
      ? { kind: "failed", error: inDoubt(result.error) }
      : result;
    if (result.kind === "read") this.#readSizeBytes += result.result.value?.bytes.length ?? 0;
    if (index === this.#operations[0].index) this.#firstResult.resolve(result);
  }

  get #isResponseFull(): boolean {
    const { resultSizeBytesMax = Infinity } = this.#log;
    return this.#readSizeBytes > Math.min(readsSizeBytesMax, resultSizeBytesMax);
  }

  #waitsForFirst({ index }: PendingOperation): boolean {
    return index > this.#operations[0].index && this.#options.request !== undefined;
  }

  #whenFirstChecked(): Promise<void> {
    return this.#firstChecked ??= this.#checkFirst();
  }

  /** Waits for the first operation, but for at most half of the time, since its shard may have no leader. */
  async #checkFirst(): Promise<void> {
    const { clock } = this.#log;
    const { deadlineMs, refusalOf } = this.#options;
    const limitMs = Math.min(Math.max(0, deadlineMs - clock.monotonicMs()) / 2, firstMsMax);
    const first = await withTimeLimit(this.#firstResult.promise, { clock, limitMs });
    if (first?.kind === "write" && first.result.outcome === "request_mismatch") {
      this.#refusal = first;
    }
    if (first?.kind !== "failed") return;
    // A full disk or a quota refuses only that operation: deletes and renewals still run.
    const [{ key, command }] = this.#operations;
    if (isDiskFull(first.error)) this.#barriers.set(key, first.error);
    else if (first.error !== refusalOf?.(command)) this.#refusal = first;
  }
}

type SharedOperation = PendingOperation & { readonly batched: BatchedOperation };

function keysOfOperation({ key, batched }: PendingOperation): readonly string[] {
  return batched === undefined ? [key] : keysOf(batched.touched);
}

function resultOf({ isGet }: PendingOperation, result: CommandResult): BatchOperationResult {
  return isGet && result.outcome === "committed"
    ? { kind: "read", result: { value: result.reads[0], version: result.version } }
    : { kind: "write", result };
}
