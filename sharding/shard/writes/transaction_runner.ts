/**
 * What a transaction needs before the writer's stages: a bound on its reads, and the validation of its range checks.
 * One that only reads bypasses the log, unless its result must be recorded.
 *
 * @module
 */
import type { CommandResult, Database, ReadOptions, WriteOptions } from "../api/database.ts";
import { hasRanges } from "../commands/check.ts";
import { footprint } from "../commands/command.ts";
import { type Footprint, OverBudgetError } from "../commands/footprint.ts";
import {
  readsSizeBytesMax,
  rememberedReadsSizeBytesMax,
  type Transaction,
} from "../commands/transaction.ts";
import { ShardError } from "../model/errors.ts";
import { runWithLargeReads } from "./large_reads.ts";
import { RangeTransactions, type RangeTransactionsConfig } from "./range_transactions.ts";
import type { CommandWriter, CommandWriterConfig } from "./writer.ts";

type Config = CommandWriterConfig & Pick<RangeTransactionsConfig, "recoveredVersion"> & {
  /** Tells whether all keys of a command are in one shard, which this node leads. */
  leadsAll?(touched: Footprint): boolean;
};
type EvaluationOptions = Pick<ReadOptions & WriteOptions, "deadlineMs" | "at" | "budgetBytes">;

/** The parts of a database that its transactions use. */
export interface TransactionTarget {
  readonly writer: CommandWriter;
  readonly reader: RangeTransactionsConfig["reader"] & Pick<Database, "measure">;
  /** Evaluates the checks of keys and the reads, without the log. */
  evaluate(
    command: Transaction,
    options: EvaluationOptions,
    limitBytes?: number,
  ): Promise<CommandResult>;
}

const empty: Transaction = { kind: "transaction", checks: [], mutations: [], reads: [] };

/** Runs the transactions that one node receives. */
export class TransactionRunner {
  readonly #config: Config;
  readonly #target: TransactionTarget;
  readonly #ranges: RangeTransactions;

  constructor(config: Config, target: TransactionTarget) {
    this.#config = config;
    this.#target = target;
    this.#ranges = new RangeTransactions({
      clock: config.clock,
      reader: target.reader,
      recoveredVersion: config.recoveredVersion,
      identify: config.identify,
      read: (command, options) => target.evaluate(command, options),
      write: (command, options) => target.writer.run(command, options),
    });
  }

  /** See `Database.run`. */
  run(command: Transaction, options: WriteOptions): Promise<CommandResult> {
    if (options.budgetBytes !== undefined && !bypassesLog(command, options)) {
      return this.#runWithinBudget(command, options, options.budgetBytes);
    }
    const { resultSizeBytesMax = Infinity, valueSizeBytesMax } = this.#config;
    const mostBytes = Math.min(
      command.reads.length * valueSizeBytesMax,
      options.request === undefined ? readsSizeBytesMax : rememberedReadsSizeBytesMax,
    );
    return mostBytes <= resultSizeBytesMax || bypassesLog(command, options)
      ? this.#runWithinClusterLimit(command, options)
      : this.#runWithinNodeLimit(command, options);
  }

  /** The leader reads the values before it proposes a command, so only other nodes have to measure them. */
  async #runWithinBudget(
    command: Transaction,
    options: WriteOptions,
    budgetBytes: number,
  ): Promise<CommandResult> {
    const { writer, reader } = this.#target;
    const { reads } = command;
    const refusal = {
      outcome: "invalid",
      key: reads[0],
      reason: "the values exceed the budget",
    } as const;
    if (this.#config.leadsAll?.(footprint(command)) !== true) {
      const limits = { sizeBytesMax: budgetBytes + 1, deadlineMs: options.deadlineMs };
      if (await reader.measure(reads, limits) > budgetBytes) return refusal;
      return await writer.run(command, { ...options, budgetBytes: undefined });
    }
    try {
      return await writer.run(command, options);
    } catch (error) {
      if (error instanceof OverBudgetError) return refusal;
      throw error;
    }
  }

  /** Measures the reads first, because replicas cannot apply the lower limit of a node with little memory. */
  async #runWithinNodeLimit(command: Transaction, options: WriteOptions): Promise<CommandResult> {
    const read = await this.#target.evaluate({ ...empty, reads: command.reads }, options);
    if (read.outcome !== "invalid") return await this.#runWithinClusterLimit(command, options);
    if (options.request === undefined) return read;
    // The retry of an applied request still gets its recorded result.
    const refusal = new ShardError("request_too_large", read.reason);
    return await this.#runWithinClusterLimit(command, { ...options, refusalOf: () => refusal })
      .catch((error) => error === refusal ? read : Promise.reject(error));
  }

  /** Gives the reads the same limit on any number of shards (`large_reads.ts`). */
  #runWithinClusterLimit(command: Transaction, options: WriteOptions): Promise<CommandResult> {
    const { valueSizeBytesMax, hasSeveralShards, clock } = this.#config;
    const { request, deadlineMs } = options;
    const isKeyed = request !== undefined;
    const mayExceedDecision =
      command.reads.length * valueSizeBytesMax >= rememberedReadsSizeBytesMax &&
      (isKeyed ? hasSeveralShards?.() : command.mutations.length > 0);
    if (!mayExceedDecision) return this.#runOnce(command, options);
    return runWithLargeReads(command, {
      isKeyed,
      write: (one) => this.#runOnce(one, options),
      check: ({ checks }) => this.#runOnce({ ...empty, checks }, { deadlineMs }),
      read: ({ reads }, limitBytes) =>
        this.#target.evaluate({ ...empty, reads }, { deadlineMs }, limitBytes),
      hasTimeLeft: () => clock.monotonicMs() < deadlineMs,
    });
  }

  #runOnce(command: Transaction, options: WriteOptions): Promise<CommandResult> {
    if (hasRanges(command.checks)) return this.#ranges.run(command, options);
    return bypassesLog(command, options)
      ? this.#target.evaluate(command, options)
      : this.#target.writer.run(command, options);
  }
}

function bypassesLog({ mutations }: Transaction, { request }: WriteOptions): boolean {
  return mutations.length === 0 && request === undefined;
}
