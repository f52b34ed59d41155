/**
 * Builds batch commands, and submits them to the leaders of their shards.
 *
 * An operation joins one only if it passes the stages of `CommandWriter.run` without a wait or a refusal. Any other
 * runs alone, so those stages remain the only place that handles such cases.
 *
 * @module
 */
import { invariant } from "../../../storage/env/mod.ts";
import type { Command, CommandResult, WriteOptions } from "../api/database.ts";
import type { ServingGate } from "../api/serving_gate.ts";
import { type Batch, type BatchedOperation, isBatchable } from "../commands/batch.ts";
import { encodeCommand, footprint, refusalOf } from "../commands/command.ts";
import { probeInSlices } from "../commands/footprint.ts";
import { countedFootprint } from "../commands/write_counters.ts";
import type { WriteRules } from "../commands/write_rules.ts";
import { involvesLease, refusalOfAttachments, withAttachments } from "../leases/attachment.ts";
import type { AppliedResult } from "../model/command_result.ts";
import { toShardError } from "../model/failures.ts";
import type { Offer } from "../replica/offer.ts";
import type { BatchCommands } from "./batch_run.ts";
import type { RecordedResults } from "./recorded_results.ts";

/** A command and its options. */
export interface Write {
  readonly command: Command;
  readonly options: WriteOptions;
}

/** Dependencies of a {@linkcode BatchSubmitter}. */
export interface BatchSubmitterConfig {
  readonly leader: { run(offer: Offer, options: { deadlineMs: number }): Promise<AppliedResult> };
  readonly serving: ServingGate;
  readonly records: RecordedResults;
  readonly valueSizeBytesMax: number;
  /** May be outdated: the leader checks that it has all keys of a command. Absent in the database of one shard. */
  shardOf?(key: string): number;
  writerOf(write: Write): string;
  rulesOf(options: WriteOptions): WriteRules | undefined;
}

/** The batch commands of one node. */
export class BatchSubmitter {
  readonly #config: BatchSubmitterConfig;

  constructor(config: BatchSubmitterConfig) {
    this.#config = config;
  }

  /** Returns undefined if all operations of a request must run alone. */
  commandsFor(options: WriteOptions): BatchCommands | undefined {
    const { shardOf = () => 0 } = this.#config;
    if (!this.#mayExecute(options)) return undefined;
    return {
      isRemembered: options.request !== undefined,
      shardOf,
      prepare: (command, index) => this.#prepare({ command, options }, index),
      run: (batch, onDoubt) => this.#submit(batch, options, onDoubt),
    };
  }

  /** Returns false if the request may only get recorded results. */
  #mayExecute({ request }: WriteOptions): boolean {
    const { serving, records } = this.#config;
    return serving.refusal("write") === undefined && !(request && records.isForeign(request));
  }

  #prepare(write: Write, index: number): BatchedOperation | undefined {
    const { valueSizeBytesMax, writerOf } = this.#config;
    const { options } = write;
    if (options.refusalOf?.(write.command) !== undefined) return undefined;
    const command = involvesLease(write.command) ? this.#attach(write) : write.command;
    if (command === undefined || !isBatchable(command)) return undefined;
    if (refusalOf(command, valueSizeBytesMax) !== undefined) return undefined;
    const touched = footprint(command);
    if (touched.checkedRanges !== undefined) return undefined;
    return { index, command, writer: writerOf({ command, options }), touched };
  }

  /** Adds the mutations that attach keys to leases; undefined if the lease gateway would refuse. */
  #attach({ command, options }: Write): Command | undefined {
    const attached = withAttachments(command, options.writer);
    return refusalOfAttachments(attached) === undefined ? attached : undefined;
  }

  async #submit(
    batch: Batch,
    options: WriteOptions,
    onDoubt: () => void,
  ): Promise<readonly (CommandResult | undefined)[]> {
    // The cluster's role may have changed since the request began.
    if (!this.#mayExecute(options)) return [];
    const { leader, valueSizeBytesMax } = this.#config;
    const { request, roles, deadlineMs } = options;
    const touched = footprint(batch);
    const rules = this.#config.rulesOf(options);
    const offer: Offer = {
      encode: (out) => encodeCommand(out, batch, { request, roles, valueSizeBytesMax, rules }),
      touched,
      probe: (replica, clock) =>
        probeInSlices(countedFootprint(touched, { rules }), {
          request,
          replica,
          clock,
          noted: touched,
        }),
      isRemembered: request !== undefined,
      onDoubt,
    };
    const result = await leader.run(offer, { deadlineMs }).catch((error) =>
      Promise.reject(toShardError(error))
    );
    invariant(result.outcome === "batch", () => `A batch command has the result ${result.outcome}`);
    return result.results;
  }
}
