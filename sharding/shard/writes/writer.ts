/**
 * The stages of a write on the node that receives it. {@linkcode CommandWriter.run} lists them.
 *
 * From here the router selects the shard, `replica/leader.ts` finds its leader, and `replica/proposer.ts` continues
 * there. A stage awaits only if it has to, so a plain write on the leader reaches Raft synchronously.
 *
 * @module
 */
import { type Clock, type Deadline, ignore, invariant } from "../../../storage/env/mod.ts";
import { leaseKeyOf, valueSizeBytesCeiling } from "../../../storage/mod.ts";
import type {
  BatchOperation,
  BatchOperationResult,
  BatchOptions,
  Command,
  CommandResult,
  Database,
  RequestIdentity,
  WriteOptions,
} from "../api/database.ts";
import type { LeaseRequest, LeaseResult } from "../api/leases.ts";
import type { ServingGate } from "../api/serving_gate.ts";
import {
  encodeCommand,
  footprint,
  freesRoom,
  refusalOf,
  rewriteKindOf,
} from "../commands/command.ts";
import { firstKey, type Footprint, probeInSlices } from "../commands/footprint.ts";
import type { Retention } from "../commands/retention.ts";
import { countedFootprint } from "../commands/write_counters.ts";
import { type WriteRules, writeRulesVersion } from "../commands/write_rules.ts";
import { involvesLease } from "../leases/attachment.ts";
import type { LeaseGateway } from "../leases/gateway.ts";
import { checkKept } from "../model/abandoned_span.ts";
import { ShardError } from "../model/errors.ts";
import { toShardError } from "../model/failures.ts";
import { writerWithRole } from "../model/item_role.ts";
import { type Attempt, type Repair, retryingAfter } from "../model/repair_retry.ts";
import { requestOfOperation } from "../model/request_memory.ts";
import { WriterTexts } from "../model/value.ts";
import { failAfterTransient, KeyQueue, type Turn } from "../replica/key_queue.ts";
import type { Leader, Offer } from "../replica/leader.ts";
import type { ReadGate } from "../replica/read_gate.ts";
import type { ReplicaView } from "../replica/replica_view.ts";
import { commandOfOperation, runBatch } from "./batch.ts";
import { BatchSubmitter, type Write } from "./batch_commands.ts";
import type { BatchSource } from "./batch_reads.ts";
import { sharedRoleOf } from "./command_roles.ts";
import { RecordedResults, type RecordReader } from "./recorded_results.ts";

/** Longest wait for all shards to apply a retention rule that has committed. */
const ruleSettledMsMax = 1_000;

/** Dependencies of a {@linkcode CommandWriter}. */
export interface CommandWriterConfig {
  readonly replica: ReplicaView;
  readonly leader: Pick<Leader, "run">;
  /** Selects the versions of reads. */
  readonly gate: Pick<ReadGate, "version">;
  readonly clock: Clock;
  readonly valueSizeBytesMax: number;
  /** Lowers the size of the values that one request may read, on a node with little memory. */
  readonly resultSizeBytesMax?: number;
  /** The name of this node, which is stored with the writer of each value. */
  readonly nodeName: string;
  /** Absent in a database that serves no clients. */
  readonly leases?: LeaseGateway;
  readonly repair?: Repair;
  /** The cluster's version. Absent in a database that serves no clients, whose commands name no rules. */
  readonly mark?: { readonly version: number };
  /** Tells whether any member has an etcd port. */
  hasEtcdPort?(): boolean;
  hasSeveralShards?(): boolean;
  shardOf?(key: string): number;
  /** Decides whether this node may serve. It has the role, the retry scope and the version of a demotion. */
  readonly serving: ServingGate;
  /** Returns an identity for a command that needs one, since its keys are in several shards. */
  identify?(touched: Footprint): RequestIdentity | undefined;
}

/** The reads that writes depend on. */
type Reader =
  & Pick<Database, "get" | "catalog" | "hold">
  & Pick<BatchSource, "getCached">
  & RecordReader;

/** Runs the commands, batches and lease requests that one node receives. */
export class CommandWriter {
  readonly #config: CommandWriterConfig;
  readonly #reader: Reader;
  readonly #records: RecordedResults;
  readonly #batches: BatchSubmitter;
  readonly #withRepair: Attempt;
  readonly #writers: WriterTexts;
  /** Makes the gets of all batches take turns. */
  readonly #readSteps: { last?: Promise<unknown> } = {};

  constructor(config: CommandWriterConfig, reader: Reader) {
    this.#config = config;
    this.#reader = reader;
    this.#records = new RecordedResults(config, reader);
    this.#withRepair = retryingAfter(config.repair);
    this.#writers = new WriterTexts(config.nodeName);
    this.#batches = new BatchSubmitter({
      ...config,
      get valueSizeBytesMax() {
        return config.valueSizeBytesMax;
      },
      records: this.#records,
      writerOf: (write) => this.#writerOf(write),
      rulesOf: (options) => this.#rulesOf(options),
    });
  }

  /**
   * Runs a command through the log. Its range checks must be validated (`range_transactions.ts`).
   *
   * @param turn For an operation of a batch, its position among those on the same key.
   */
  async run(command: Command, options: WriteOptions, turn?: Turn<Offer>): Promise<CommandResult> {
    const { serving, leases, repair } = this.#config;

    // 1. Refuse it for the cluster's role or a quota, unless it is the retry of an applied request.
    const refusal = serving.refusal("write") ?? options.refusalOf?.(command);
    if (refusal !== undefined) {
      if (serving.recordedRole.name === "standby") {
        // The log of a standby takes no commands, not even to return a recorded result.
        return await this.#records.fromBeforeDemotion(command, options) ?? Promise.reject(refusal);
      }
      if (!await this.#records.has(command, options)) throw refusal;
      // It only fetches its result, so the refusal of an earlier write to its key must not fail it.
      turn = undefined;
    }

    // 2. Validate it, and submit it to the leader of its shard. If that finds corruption, repeat it after the repair.
    const write = { command, options };
    const needsLeases = leases !== undefined && (involvesLease(command) || isLinking(command));
    for (;;) {
      try {
        if (command.kind === "retention") return await this.#submitRetention(command, options);
        if (needsLeases) return await this.#submitWithLeases(write, leases, turn);
        return await this.#submit(write, turn);
      } catch (error) {
        if (await repair?.(error, options) !== true) throw toShardError(error);
      }
    }
  }

  /** See `Database.batch`. Operations share one command per shard where they can, and otherwise go through `run`. */
  async batch(
    operations: readonly BatchOperation[],
    options: BatchOptions,
  ): Promise<readonly BatchOperationResult[]> {
    if (operations.length === 1 && operations[0].op !== "get") {
      // A client's single write needs no plan, window or order.
      const position = options.positions?.[0] ?? 0;
      const request = options.request && requestOfOperation(options.request, position);
      try {
        const result = await this.run(commandOfOperation(operations[0]), { ...options, request });
        return [{ kind: "write", result }];
      } catch (error) {
        return [{ kind: "failed", error }];
      }
    }
    const queues = new Map<string, KeyQueue<Offer>>();
    const newQueue = (): KeyQueue<Offer> => new KeyQueue(options.request && failAfterTransient);
    return await runBatch(operations, options, {
      steps: this.#readSteps,
      clock: this.#config.clock,
      resultSizeBytesMax: this.#config.resultSizeBytesMax,
      get: (key, readOptions) => this.#reader.get(key, readOptions),
      getCached: (key, snapshot) => this.#reader.getCached?.(key, snapshot),
      hold: async (holder, keys) => {
        const fresh = () => this.#config.gate.version({ ...options, keys });
        return this.#reader.hold(holder, { version: await this.#withRepair(options, fresh), keys });
      },
      commands: () => this.#batches.commandsFor(options),
      propose: (command, writeOptions) =>
        queues.getOrInsertComputed(firstKey(footprint(command)), newQueue)
          .run((turn) => this.run(command, writeOptions, turn)),
    });
  }

  /** See `Database.lease`. */
  async lease(request: LeaseRequest, options: Deadline): Promise<LeaseResult> {
    const { leases, serving } = this.#config;
    const { deadlineMs } = options;
    invariant(leases !== undefined, "A database that serves clients has leases");
    const refusal = serving.refusal("lease");
    if (refusal !== undefined) throw refusal;
    if (request.op === "grant" && this.#records.isForeign(request.request)) {
      const id = Uint8Array.fromHex(request.request.id);
      await this.#records.checkForeign(leaseKeyOf(request.lease), { id, deadlineMs });
    }
    return await this.#withRepair(options, () => leases.call(request, deadlineMs));
  }

  /** Validates a write and passes it to the leader. It may throw synchronously. */
  #submit(write: Write, turn?: Turn<Offer>): Promise<CommandResult> {
    const { leader, replica } = this.#config;
    const { command, options } = write;
    if (options.request !== undefined && this.#records.isForeign(options.request)) {
      return this.#submitForeign(write, options.request, turn);
    }
    const invalid = refusalOf(command, this.#valueLimitOf(command));
    if (invalid !== undefined) return Promise.resolve(invalid);
    const offer = this.#offerOf(write, turn);
    const { past } = offer.touched;
    if (past !== undefined) checkKept(replica.abandoned, past.version);
    // A generated identity exists only in this offer, and an attempt may have committed under it.
    const hasGeneratedIdentity = offer.isRemembered && options.request === undefined;
    if (turn === undefined && !hasGeneratedIdentity) return leader.run(offer, options);
    const run = (): Promise<CommandResult> => leader.run(offer, options);
    const submit = hasGeneratedIdentity ? () => this.#withRepair(options, run) : run;
    return turn === undefined ? submit() : turn.submitInOrder(submit);
  }

  /**
   * Submits a retry whose first attempt may have gone to another cluster, as before a failover. It must not execute
   * here, so it is submitted only if the log will answer it from its idempotency record.
   */
  async #submitForeign(
    { command, options }: Write,
    { id, fingerprint }: RequestIdentity,
    turn: Turn<Offer> | undefined,
  ): Promise<CommandResult> {
    const { deadlineMs } = options;
    await this.#records.checkForeign(firstKey(footprint(command)), { id, deadlineMs });
    const request = { id, fingerprint };
    return await this.#submit({ command, options: { ...options, request } }, turn);
  }

  /** Submits a write through the lease gateway, which attaches its keys to their leases. */
  async #submitWithLeases(
    { command, options }: Write,
    leases: LeaseGateway,
    turn: Turn<Offer> | undefined,
  ): Promise<CommandResult> {
    // The gateway may submit it again after a result, so it cannot be part of a pipeline.
    if (turn !== undefined) await turn.wait();
    const submit = (command: Command, options: WriteOptions): Promise<CommandResult> =>
      this.#submit({ command, options });
    return isLinking(command)
      ? await leases.link(command, options, submit)
      : await leases.write(command, options, submit);
  }

  /** Changes a retention rule. Several shards change atomically, by a declaration. */
  async #submitRetention(command: Retention, options: WriteOptions): Promise<CommandResult> {
    const { clock, hasSeveralShards } = this.#config;
    if (!hasSeveralShards?.()) return await this.#submit({ command, options });
    const { prefix, rule } = command;
    const declaration = { action: "set_retention", prefix, rule } as const;
    const result = await this.#submit({ command: { kind: "declare", declaration }, options });
    // Reading the catalog waits for each shard. The rule is committed even if that fails.
    const settledMs = Math.min(options.deadlineMs, clock.monotonicMs() + ruleSettledMsMax);
    await this.#reader.catalog({ deadlineMs: settledMs }).catch(ignore(ShardError));
    return result;
  }

  /** Returns the node, token, label and role that are stored with the values of a write. */
  #writerOf({ command, options: { writer = "", label, roles } }: Write): string {
    const names = this.#writers.of(writer, label);
    const role = roles && sharedRoleOf(command, roles);
    return role === undefined ? names : writerWithRole(names, role);
  }

  /** Returns the rules for a new command; undefined until the cluster's version allows them. */
  #rulesOf({ isVerbatim = false }: WriteOptions): WriteRules | undefined {
    if ((this.#config.mark?.version ?? 0) < writeRulesVersion) return undefined;
    return { isVerbatim, isCounted: this.#config.hasEtcdPort?.() === true };
  }

  /** A move rewrites a job that may have been accepted under a larger limit. A refusal would block its queue. */
  #valueLimitOf(command: Command): number {
    const isMove = command.kind === "transaction" && command.isMove === true;
    return isMove ? valueSizeBytesCeiling : this.#config.valueSizeBytesMax;
  }

  /** Packages a write for the leader. `past` is the old version that it reads, as a revert does. */
  #offerOf({ command, options }: Write, turn: Turn<Offer> | undefined): Offer {
    const { gate } = this.#config;
    const valueSizeBytesMax = this.#valueLimitOf(command);
    const { roles, deadlineMs } = options;
    const touched = footprint(command);
    const { past } = touched;
    const request = options.request ?? this.#config.identify?.(touched);
    const writer = this.#writerOf({ command, options });
    // A cross-shard part cannot tell whether its transaction only reads.
    const isRead = command.kind === "transaction" && command.mutations.length === 0;
    const rules = isRead ? undefined : this.#rulesOf(options);
    const context = { request, writer, roles, valueSizeBytesMax, rules };
    let { budgetBytes } = options;
    return {
      encode: (out) => encodeCommand(out, command, context),
      touched,
      probe: (replica, clock) =>
        probeInSlices(countedFootprint(touched, context), {
          request,
          replica,
          clock,
          noted: touched,
          budgetBytes,
        }),
      // Exceeding the budget promises that nothing was written.
      onDoubt: budgetBytes === undefined ? undefined : () => budgetBytes = undefined,
      reach: past === undefined ? undefined : () => {
        const freshness = { kind: "linearizable", sessionVersion: past.version } as const;
        return gate.version({ deadlineMs, freshness }, past.key);
      },
      isRemembered: request !== undefined,
      within: request !== undefined && command.kind === "delete_range" ? command.within : undefined,
      freesRoom: freesRoom(command, touched),
      rewriteKind: rewriteKindOf(command),
      turn,
    };
  }
}

/** Returns whether a command declares links, which keys with leases can prevent. */
function isLinking(command: Command): boolean {
  return command.kind === "declare" && command.declaration.action === "set_links";
}
