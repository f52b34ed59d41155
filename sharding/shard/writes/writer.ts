/**
 * The write half of a database: checks a command, selects the semantics that all members support, and passes it to
 * the leader (`replica/leader.ts`).
 *
 * @module
 */
import { type ByteWriter, type Clock, ignore, invariant } from "../../../storage/env/mod.ts";
import { leaseKeyOf } from "../../../storage/mod.ts";
import type {
  BatchOperation,
  BatchOperationResult,
  BatchOptions,
  Command,
  CommandResult,
  Database,
  KeyRange,
  RequestIdentity,
  WriteOptions,
} from "../api/database.ts";
import { type ClusterFeatures, uncheckedFeatures } from "../api/features.ts";
import type { ServingGate } from "../api/serving_gate.ts";
import type { LeaseRequest, LeaseResult } from "../api/leases.ts";
import {
  encodeCommand,
  footprint,
  freesRoom,
  refusalOf,
  rewriteKindOf,
} from "../commands/command.ts";
import {
  firstKey,
  type Footprint,
  type ProbedReplica,
  probeInSlices,
} from "../commands/footprint.ts";
import { involvesLease, withAttachments } from "../leases/attachment.ts";
import type { LeaseGateway } from "../leases/gateway.ts";
import { checkKept } from "../model/abandoned_span.ts";
import { recall, requestMemoryMicros, requestTreeKey } from "../model/request_memory.ts";
import type { StoreValue } from "../model/replica_store.ts";
import { ShardError } from "../model/errors.ts";
import { toShardError } from "../model/failures.ts";
import { type Attempt, type Repair, retryingAfter } from "../model/repair_retry.ts";
import { writerWithRole } from "../model/item_role.ts";
import { WriterTexts } from "../model/value.ts";
import type { KeyOrder } from "../replica/command_order.ts";
import type { Leader } from "../replica/leader.ts";
import type { ReadGate } from "../replica/read_gate.ts";
import type { ReplicaView } from "../replica/replica_view.ts";
import { commandOfOperation, runBatch } from "./batch.ts";
import { enableFeatures, featureOf, isUpdate } from "./command_features.ts";
import { sharedRolesOf, withOneSharedRole } from "./command_roles.ts";
import { hasDerivable, withDerivedWrites } from "./derived_commands.ts";
import {
  batchHasArithmetic,
  hasArithmetic,
  refusingToRound,
  withExactNumbers,
} from "./exact_commands.ts";
import { inOrderOfKeys } from "./key_order.ts";

/** Longest wait for all shards to apply a retention rule that has committed. */
const ruleSettledMsMax = 1_000;

/** Dependencies of a {@linkcode CommandWriter}. */
export interface CommandWriterConfig {
  readonly replica: ReplicaView;
  readonly leader: Pick<Leader, "run">;
  readonly gate: Pick<ReadGate, "version">;
  readonly clock: Clock;
  readonly valueSizeBytesMax: number;
  /** Lowers the size of the values that one request may read, on a node with little memory. */
  readonly resultSizeBytesMax?: number;
  /** The name of this node, which is stored with the writer of each value. */
  readonly nodeName: string;
  /** Absent in a database that serves no clients. */
  readonly leases?: LeaseGateway;
  /** Absent in a database that serves no clients. */
  readonly features?: ClusterFeatures;
  readonly repair?: Repair;
  hasSeveralShards?(): boolean;
  /** Decides whether this node may serve. It has the role, the retry scope and the version of a demotion. */
  readonly serving: ServingGate;
  /** Returns an identity for a command that needs one, since its keys are in several shards. */
  identify?(touched: Footprint): RequestIdentity | undefined;
}

/** The reads that writes depend on. */
interface Reader extends Pick<Database, "get" | "catalog" | "hold"> {
  /** Returns whether a request has an idempotency record. @param key The first key of its command. */
  remembers(
    key: string,
    options: { readonly id: Uint8Array; readonly deadlineMs: number },
  ): Promise<boolean>;
  /** Returns that record. */
  recordOf(...request: Parameters<Reader["remembers"]>): Promise<StoreValue | undefined>;
}

/** Runs the commands, batches and lease requests that one node receives. */
export class CommandWriter {
  readonly #readSteps: { last?: Promise<unknown> } = {};
  readonly #config: CommandWriterConfig;
  readonly #reader: Reader;
  readonly #features: ClusterFeatures;
  readonly #attempt: Attempt;
  readonly #writers: WriterTexts;

  constructor(config: CommandWriterConfig, reader: Reader) {
    this.#config = config;
    this.#reader = reader;
    this.#features = config.features ?? uncheckedFeatures;
    this.#attempt = retryingAfter(config.repair);
    this.#writers = new WriterTexts(config.nodeName);
  }

  /** Runs a command through the log. Its range checks must be validated (`range_transactions.ts`). */
  run(command: Command, options: WriteOptions): Promise<CommandResult> {
    const inexact = hasArithmetic(command) ? this.#features.refusal("exactJson") : undefined;
    if (inexact !== undefined) return this.#runInexact(command, options, inexact);
    const refusal = this.#refusalOf(command, options);
    return refusal === undefined
      ? this.#propose(command, options)
      : this.#refuse(command, options, { refusal });
  }

  /** See `Database.batch`. */
  batch(
    operations: readonly BatchOperation[],
    options: BatchOptions,
  ): Promise<readonly BatchOperationResult[]> {
    const inexact = batchHasArithmetic(operations)
      ? this.#features.refusal("exactJson")
      : undefined;
    if (inexact === undefined) return this.#batch(operations, options);
    return this.#refusingToRound(operations.map(commandOfOperation), options, inexact)
      .then((guarded) => this.#batch(operations, guarded));
  }

  /** See `Database.lease`. */
  lease(request: LeaseRequest, options: { readonly deadlineMs: number }): Promise<LeaseResult> {
    const { leases } = this.#config;
    invariant(leases !== undefined, "A database that serves clients has leases");
    const refusal = this.#config.serving.refusal("lease");
    if (refusal !== undefined) return Promise.reject(refusal);
    const { deadlineMs } = options;
    const call = (): Promise<LeaseResult> =>
      this.#attempt(options, () => leases.call(request, deadlineMs));
    if (request.op !== "grant" || !this.#isForeign(request.request)) return call();
    const id = Uint8Array.fromHex(request.request.id);
    return this.#checkRecorded(leaseKeyOf(request.lease), { id, deadlineMs }).then(call);
  }

  /** A standby's log takes no commands, so its refusals have their own path: see `#refuseOnStandby`. */
  get #isStandby(): boolean {
    return this.#config.serving.recordedRole.name === "standby";
  }

  #batch(
    operations: readonly BatchOperation[],
    options: BatchOptions,
  ): Promise<readonly BatchOperationResult[]> {
    const propose = inOrderOfKeys((command, writeOptions, order) =>
      this.#propose(command, writeOptions, order)
    );
    return runBatch(operations, options, {
      steps: this.#readSteps,
      clock: this.#config.clock,
      resultSizeBytesMax: this.#config.resultSizeBytesMax,
      get: (key, readOptions) => this.#reader.get(key, readOptions),
      hold: async (holder, keys) => {
        const fresh = () => this.#config.gate.version({ ...options, keys });
        return this.#reader.hold(holder, { version: await this.#attempt(options, fresh), keys });
      },
      propose: (command, writeOptions) => {
        const refusal = this.#refusalOf(command, writeOptions);
        return refusal === undefined
          ? propose(command, writeOptions)
          : this.#refuse(command, writeOptions, { refusal, propose });
      },
    });
  }

  /** Runs arithmetic with doubles, unless it could round. */
  #runInexact(command: Command, options: WriteOptions, message: string): Promise<CommandResult> {
    return this.#refusingToRound([command], options, message).then((guarded) => {
      const refusal = this.#refusalOf(command, guarded);
      return refusal === undefined
        ? this.#propose(command, options)
        : this.#refuse(command, options, { refusal });
    });
  }

  #refusingToRound<Options extends WriteOptions>(
    commands: readonly Command[],
    options: Options,
    message: string,
  ): Promise<Options> {
    // One unavailable shard must leave time for the operations on the others.
    const deadlineMs = (this.#config.clock.monotonicMs() + options.deadlineMs) / 2;
    return refusingToRound(commands, options, { database: this.#reader, message, deadlineMs });
  }

  #refusalOf(command: Command, options: WriteOptions): Error | undefined {
    const refusal = this.#isStandby ? undefined : this.#config.serving.refusal("write");
    return refusal ?? options.refusalOf?.(command);
  }

  /** Rejects a command, except the retry of an applied request, which gets its result from the log. */
  #refuse(
    command: Command,
    options: WriteOptions,
    { refusal, propose = this.#propose.bind(this) }: {
      readonly refusal: Error;
      readonly propose?: (command: Command, options: WriteOptions) => Promise<CommandResult>;
    },
  ): Promise<CommandResult> {
    const { request, deadlineMs } = options;
    if (request === undefined) return Promise.reject(refusal);
    const key = firstKey(footprint(withAttachments(command)));
    return this.#reader.remembers(key, { id: request.id, deadlineMs })
      .then((isRepeat) => isRepeat ? propose(command, options) : Promise.reject(refusal));
  }

  /** Rejects a command, except that a former primary still gives a retry its recorded result. */
  async #refuseOnStandby(
    command: Command,
    { request, deadlineMs }: WriteOptions,
    refusal: ShardError,
  ): Promise<CommandResult> {
    const { replica, serving } = this.#config;
    const ageMicros = replica.versionNow - (serving.demotionVersion ?? -Infinity);
    if (request === undefined || ageMicros > requestMemoryMicros) throw refusal;
    const key = firstKey(footprint(withAttachments(command)));
    const stored = await this.#reader.recordOf(key, { id: request.id, deadlineMs });
    const record = { treeKey: requestTreeKey(key, request), request };
    return recall({ get: () => stored }, record, replica.closedVersion) ?? Promise.reject(refusal);
  }

  /** Routes an accepted command. One that needs no newer feature and no lease is submitted directly. */
  #propose(given: Command, options: WriteOptions, order?: KeyOrder): Promise<CommandResult> {
    if (given.kind === "retention") return this.#setRetention(given, options);
    const command = hasDerivable(given) && (this.#features.isInUse("patches") || isUpdate(given))
      ? withDerivedWrites(given)
      : given;
    const { roles } = options;
    if (roles !== undefined && !this.#isStandby && sharedRolesOf(command, roles).length > 1) {
      return this.#submitWithRoles(command, { ...options, roles });
    }
    const isPlain = featureOf(command) === undefined && !involvesLease(command);
    return isPlain || this.#isStandby
      ? this.#submit(command, options, order)
      : this.#submitWhenReady(command, options, order);
  }

  /** Submits a transaction that computes values with different roles. No operation of a batch does. */
  async #submitWithRoles(
    command: Command,
    options: WriteOptions & Required<Pick<WriteOptions, "roles">>,
  ): Promise<CommandResult> {
    if (!this.#features.isAvailable("itemRoles")) {
      const roles = withOneSharedRole(command, options.roles);
      return await this.#submitWhenReady(command, { ...options, roles });
    }
    await this.#features.enable("itemRoles", options.deadlineMs)
      ?.catch((error) => Promise.reject(toShardError(error)));
    return await this.#submitWhenReady(command, options);
  }

  /** Submits a command once its features are enabled, through the lease gateway if it concerns leases. */
  #submitWhenReady(
    command: Command,
    options: WriteOptions,
    order?: KeyOrder,
  ): Promise<CommandResult> {
    const enabling = enableFeatures(command, this.#features, options.deadlineMs);
    const leases = isLinking(command) || involvesLease(command) ? this.#config.leases : undefined;
    if (enabling === undefined && leases === undefined) {
      return this.#submit(command, options, order);
    }
    // It may wait, or run twice. The next command on its key must not overtake it.
    if (order?.own !== undefined) order.own.isElsewhere = order.own.mayRepeat = true;
    const submit = (ready: Command, final: WriteOptions) => this.#submit(ready, final, order);
    const proceed = () =>
      leases === undefined ? submit(command, options) : this.#attempt(
        options,
        () => leases[isLinking(command) ? "link" : "write"](command, options, submit),
      );
    return enabling?.then(proceed, (error) => Promise.reject(toShardError(error))) ?? proceed();
  }

  /** Changes a retention rule in all shards. */
  async #setRetention(
    command: Extract<Command, { kind: "retention" }>,
    options: WriteOptions,
  ): Promise<CommandResult> {
    if (!this.#config.hasSeveralShards?.() || this.#isStandby) {
      return await this.#submit(command, options);
    }
    const { deadlineMs } = options;
    if (!this.#features.isAvailable("reconciliation")) {
      // The shards change one by one, so an unavailable one must fail the request before any has changed.
      await this.#reader.catalog({ deadlineMs });
      return await this.#submit(command, options);
    }
    const { prefix, rule } = command;
    const declaration = { action: "set_retention", prefix, rule } as const;
    const result = await this.#submit({ kind: "declare", declaration }, options);
    // The other shards apply it after the decision. It is committed even if this wait for them fails.
    const settledMs = Math.min(deadlineMs, this.#config.clock.monotonicMs() + ruleSettledMsMax);
    await this.#reader.catalog({ deadlineMs: settledMs }).catch(ignore(ShardError));
    return result;
  }

  /** Validates a command and passes it to the leader. */
  #submit(given: Command, options: WriteOptions, order?: KeyOrder): Promise<CommandResult> {
    const isExact = (given.kind === "declare" || hasArithmetic(given)) &&
      (this.#features.isAvailable("exactJson") || featureOf(given) === "wholeValues");
    const command = this.#withSupportedMove(isExact ? withExactNumbers(given) : given);
    const standby = this.#isStandby ? this.#config.serving.refusal("write") : undefined;
    if (standby !== undefined) return this.#refuseOnStandby(command, options, standby);
    if (options.request !== undefined && this.#isForeign(options.request)) {
      const { id, fingerprint } = options.request;
      return this.#checkRecorded(firstKey(footprint(command)), {
        id,
        deadlineMs: options.deadlineMs,
      })
        .then(() => this.#submit(given, { ...options, request: { id, fingerprint } }, order));
    }
    const { valueSizeBytesMax, leader, gate } = this.#config;
    const refusal = refusalOf(command, valueSizeBytesMax);
    if (refusal !== undefined) return Promise.resolve(refusal);
    const feature = featureOf(command);
    const unsupported = feature && this.#features.commandRefusal(feature);
    if (unsupported !== undefined) return Promise.reject(new ShardError("upgrading", unsupported));
    const touched = footprint(command);
    const { past } = touched;
    const { deadlineMs } = options;
    const request = options.request ?? this.#config.identify?.(touched);
    const { roles } = options;
    const names = this.#writers.of(options.writer ?? "", options.label);
    const role = roles && sharedRolesOf(command, roles).at(0);
    const writer = role === undefined ? names : writerWithRole(names, role);
    const context = { request, writer, roles, valueSizeBytesMax };
    const encode = (out: ByteWriter) => encodeCommand(out, command, context);
    const offer = {
      encode,
      touched,
      probe: (replica: ProbedReplica, clock: Clock) =>
        probeInSlices(touched, { request, replica, clock }),
      reach: past === undefined ? undefined : () => {
        const freshness = { kind: "linearizable", sessionVersion: past.version } as const;
        return gate.version({ deadlineMs, freshness }, past.key);
      },
      isRemembered: request !== undefined,
      within: request === undefined ? undefined : this.#withinOf(command),
      freesRoom: freesRoom(command, touched),
      rewriteKind: rewriteKindOf(command),
      own: order?.own,
      before: order?.before,
    };
    return this.#attempt(options, () => {
      if (past !== undefined) checkKept(this.#config.replica.abandoned, past.version);
      return leader.run(offer, { deadlineMs });
    });
  }

  #isForeign({ scope }: Pick<RequestIdentity, "scope">): boolean {
    return scope !== undefined && scope !== this.#config.serving.retryScope?.id;
  }

  /** A request from another retry scope may get its recorded result, but must not be executed. */
  async #checkRecorded(key: string, options: Parameters<Reader["remembers"]>[1]): Promise<void> {
    if (await this.#reader.remembers(key, options)) return;
    throw this.#config.serving.refusal("write") ?? new ShardError(
      "retry_scope_changed",
      "Cannot write: the request names another retry scope, and this cluster has no record of it; " +
        "another cluster may have applied an earlier attempt",
    );
  }

  /** Returns a move as an ordinary transaction while an older member is reachable. */
  #withSupportedMove(command: Command): Command {
    if (command.kind !== "transaction" || command.isMove !== true) return command;
    return this.#features.isAvailable("markedMoves") ? command : { ...command, isMove: false };
  }

  /** Returns the range of the request that a deletion is a part of, if the members support it. */
  #withinOf(command: Command): KeyRange | undefined {
    if (command.kind !== "delete_range") return undefined;
    return this.#features.isAvailable("rangeDeleteWithin") ? command.within : undefined;
  }
}

function isLinking(command: Command): boolean {
  return command.kind === "declare" && command.declaration.action === "set_links";
}
