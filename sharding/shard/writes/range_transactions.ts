/**
 * Runs transactions that have range checks, on the node that received them.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import type { ReadOptions, RequestIdentity, WriteOptions } from "../api/database.ts";
import { footprint } from "../commands/command.ts";
import type { Footprint } from "../commands/footprint.ts";
import type { Transaction } from "../commands/transaction.ts";
import type { CommandResult } from "../model/command_result.ts";
import { ShardError } from "../model/errors.ts";
import { RangeLatches } from "./range_latches.ts";
import {
  failedBelow,
  isFailedRange,
  validateRanges,
  withFailedRanges,
} from "./range_validation.ts";

/** Longest wait for a conflicting transaction on this node, which may be stuck at another key. */
const latchWaitMsMax = 1_000;

/** Dependencies of {@linkcode RangeTransactions}. */
export interface RangeTransactionsConfig {
  readonly clock: Clock;
  readonly reader: Parameters<typeof validateRanges>[1]["reader"];
  readonly recoveredVersion?: Parameters<typeof validateRanges>[1]["recoveredVersion"];
  /** Returns an identity for a command that needs one. */
  identify?(touched: Footprint): RequestIdentity | undefined;
  /** Evaluates the checks of keys and the reads, without the log. */
  read(
    command: Transaction,
    options: Pick<ReadOptions, "deadlineMs" | "at">,
  ): Promise<CommandResult>;
  /** Runs a transaction through the log. */
  write(command: Transaction, options: WriteOptions): Promise<CommandResult>;
}

/** The transactions with range checks of one database. */
export class RangeTransactions {
  readonly #config: RangeTransactionsConfig;
  readonly #latches: RangeLatches;

  constructor(config: RangeTransactionsConfig) {
    this.#config = config;
    this.#latches = new RangeLatches(config.clock);
  }

  /** Validates the ranges, and commits unless one has changed. */
  async run(
    given: Transaction,
    options: WriteOptions,
  ): Promise<CommandResult> {
    const { deadlineMs } = options;
    const isRead = given.mutations.length === 0 && options.request === undefined;
    const keys = isRead ? footprint(given).reads : undefined;
    const nowMs = this.#config.clock.monotonicMs();
    const waitUntilMs = nowMs + Math.min(latchWaitMsMax, (deadlineMs - nowMs) / 4);
    for (;;) {
      using validated = await validateRanges(given.checks, {
        reader: this.#config.reader,
        recoveredVersion: this.#config.recoveredVersion,
        deadlineMs,
        keys,
      });
      const { checks, at } = validated;
      const command = { ...given, checks };
      if (isRead) {
        return withFailedRanges(await this.#config.read(command, { deadlineMs, at }), checks);
      }
      if (checks.some(isFailedRange)) return await this.#failRanges(command, options);
      const waiting = this.#latches.whenFree(command, waitUntilMs);
      if (waiting === undefined) {
        using _latch = this.#latches.take(command);
        return await this.#commit(command, options);
      }
      await waiting;
    }
  }

  /** Runs a validated transaction. Its ranges fail if a forced recovery overtakes it. */
  async #commit(command: Transaction, given: WriteOptions): Promise<CommandResult> {
    // An attempt may have committed before the recovery, so the failure needs the same identity.
    const request = given.request ?? this.#config.identify?.(footprint(command));
    const options = { ...given, request };
    try {
      return await this.#config.write(command, options);
    } catch (error) {
      if (!(error instanceof ShardError) || error.code !== "version_abandoned") throw error;
      return await this.#failRanges(
        { ...command, checks: failedBelow(command.checks, Infinity) },
        options,
      );
    }
  }

  /** Returns the result of a transaction with a range that has changed, which no later write undoes. */
  async #failRanges(
    command: Transaction,
    options: WriteOptions,
  ): Promise<CommandResult> {
    // The change may be that of an earlier attempt of this request, which only the log knows.
    if (options.request !== undefined) return await this.#config.write(command, options);
    const { checks } = command;
    const others = checks.some((check) => "key" in check)
      ? await this.#config.read({ ...command, mutations: [], reads: [] }, options)
      : { outcome: "check_failed", failedChecks: [] } as const;
    return withFailedRanges(others, checks);
  }
}
