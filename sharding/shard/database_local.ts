/**
 * The {@linkcode Database} of one replica, on the leader or a follower.
 *
 * Writes go through the leader's log (`replica/leader.ts`). For a read, this class selects the version
 * (`replica/read_gate.ts`) and has corruption repaired; `reads/dispatcher.ts` decides where it runs.
 *
 * @module
 */
import type { Feature } from "../../consensus/mod.ts";
import { type ByteWriter, type Clock, invariant, runSteps } from "../../storage/env/mod.ts";
import { type Catalog, hasExactIndexes, ReadTask, tryGet, tryGets } from "../../storage/mod.ts";
import { ShardError } from "./model/errors.ts";
import { encodeCommand, footprint, freesRoom, refusalOf } from "./commands/command.ts";
import { isEdit } from "./commands/edit.ts";
import { featureFor } from "./commands/mutation.ts";
import { type AbandonedSpan, checkKept } from "./model/abandoned_span.ts";
import type {
  BatchOperation,
  BatchOperationResult,
  BatchOptions,
  Command,
  CommandResult,
  Database,
  GetResult,
  HistoryOptions,
  Holder,
  HoldOptions,
  KeyHistory,
  KeyRange,
  QueryOptions,
  QueryResult,
  RangeReadName,
  RangeReadOptions,
  RangeRequest,
  RangeResult,
  ReadOptions,
  ReadScope,
  RequestIdentity,
  RetentionView,
  ScanOptions,
  ScanResult,
  SnapshotHold,
  SnapshotHolder,
  StoredValue,
  Watch,
  WatchRequest,
  WriteOptions,
} from "./api/database.ts";
import { commandOfOperation, runBatch } from "./database_batch.ts";
import { checkDeadline, isLogBlocked, toShardError } from "./model/failures.ts";
import { treeKeyOf } from "./model/key_codec.ts";
import {
  firstKey,
  type Footprint,
  type ProbedReplica,
  probeInSlices,
} from "./commands/footprint.ts";
import { holdersOf, retentionOf } from "./holders.ts";
import type { Leader, OrderedCommand } from "./replica/leader.ts";
import { documentForm, documentOf } from "./documents/fields.ts";
import { type Rank, rankInSteps } from "./query/ranking.ts";
import { StepQueue } from "./query/run.ts";
import type { GateOptions, ReadGate } from "./replica/read_gate.ts";
import type { ReplicaView } from "./replica/replica_view.ts";
import { WriterTexts } from "./model/value.ts";
import { featureOfChecks, hasRanges } from "./commands/check.ts";
import { RangeTransactions } from "./range_transactions.ts";
import { catalogRead } from "./reads/catalog.ts";
import { prefetchKeys, waitForDisk } from "./reads/cold_reads.ts";
import {
  type DatabaseContext,
  dispatch,
  isPlaced,
  type PlacedExecutor,
  type ReadLimits,
  type ShardReader,
} from "./reads/dispatcher.ts";
import { getPlaced, historyRead, localGet, remembersRead, versionNowOf } from "./reads/key.ts";
import { queryRead } from "./reads/query.ts";
import { type RangeAt, readHolder } from "./reads/range_read.ts";
import { rangeReads } from "./reads/registry.ts";
import { countRead, scanRead } from "./reads/scan.ts";
import { transactionRead, valuesRead } from "./reads/values.ts";
import { type Query, roundedCondition } from "./documents/language.ts";
import { bringsDerivedWrites, hasDerivable, withDerivedWrites } from "./derived_commands.ts";
import { hasArithmetic, refusingToRound, withExactNumbers } from "./exact_commands.ts";
import { declaresCompoundUnique, isExactDeclaration } from "./model/declarations.ts";
import { sortedDocument } from "./query/step.ts";
import type { LeaseRequest, LeaseResult } from "./api/leases.ts";
import { involvesLease, withAttachments } from "./leases/attachment.ts";
import type { LeaseGateway } from "./leases/gateway.ts";

const scanSizeBytesDefault = 16_777_216;
/** The leader has an entry pass the end of a value well within this time. */
const overdueMicros = 1_000_000;
const ruleSettledMsMax = 1_000;

/** Dependencies of {@linkcode LocalDatabase}. */
export interface LocalDatabaseConfig {
  readonly replica: ReplicaView;
  readonly leader: Pick<Leader, "run">;
  /** Decides the versions of reads. */
  readonly gate: Pick<ReadGate, "version" | "versionNow" | "reach">;
  readonly clock: Clock;
  /** Longest value allowed. */
  readonly valueSizeBytesMax: number;
  /** Name of this node, for the writer of values. */
  readonly nodeName: string;
  readonly watches: { watch(request: WatchRequest): Watch };
  /** Runs the reads once shards are placed. Absent in the database of a single shard. */
  readonly placed?: PlacedExecutor;
  /** Absent in a database that serves no clients. */
  readonly leases?: LeaseGateway;
  /** Throws if the replica has stopped serving while a read waited for the disk. */
  checkServing?(): void;
  /** Allows edits, conditions and range checks in the log. Undefined if they are allowed already. */
  enableUpdates?(deadlineMs: number): Promise<void> | undefined;
  /** Tells whether `enableUpdates` has succeeded in this cluster. */
  tracksDerivedWrites?(): boolean;
  /** See `Database.isRestoreUnknown`. */
  isRestoreUnknown?(): boolean;
  /** Returns the version of the last forced recovery, or 0. @throws {ShardError} */
  recoveredVersion?(deadlineMs: number): Promise<number>;
  /** Names a reachable member that lacks a feature. */
  knownOlderMember?(feature: Feature): string | undefined;
  /** Names a member that is not known to support exact arithmetic and indexes; undefined if all do. */
  whyInexact?(): string | undefined;
  /** The same for unique indexes with several fields. */
  whyNoCompoundUnique?(): string | undefined;
  /** Tells whether there are several shards, and whether all members are known to support `set_retention`. */
  retentionMode?(): "one_shard" | "atomic" | "shard_by_shard";
  /** Says why the cluster takes no writes: it follows an archive. Undefined if it does not. */
  standbyReason?(): string | undefined;
  /** Returns the error for new writes and watches once a switchover has fenced all shards. */
  switchoverRefusal?(): ShardError | undefined;
  /** Returns an identity for a command that needs one, since its keys are in several shards. */
  identify?(touched: Footprint): RequestIdentity | undefined;
  /**
   * Repairs the cause of a failed call. Returns true if the call can be made again.
   *
   * @throws {ShardError} `repairing`.
   */
  mend?(error: unknown, options: { readonly deadlineMs: number }): Promise<boolean>;
}

/** A {@linkcode Database} over one replica. */
export class LocalDatabase implements Database, ShardReader {
  readonly #replica: ReplicaView;
  readonly #config: LocalDatabaseConfig;
  readonly #clock: Clock;
  readonly #writers: WriterTexts;
  readonly #steps: StepQueue;
  readonly #ranges: RangeTransactions;
  /** Consecutive gets that had to wait for the disk. */
  #missCount = 0;

  constructor(config: LocalDatabaseConfig) {
    this.#replica = config.replica;
    this.#config = config;
    this.#clock = config.clock;
    this.#writers = new WriterTexts(config.nodeName);
    this.#steps = new StepQueue(config.clock);
    this.#ranges = new RangeTransactions({
      clock: config.clock,
      reader: this,
      recoveredVersion: config.recoveredVersion,
      identify: config.identify,
      read: (command, options) => this.#readTransaction(command, options),
      write: (command, options) => this.#run(command, options),
    });
  }

  get abandoned(): AbandonedSpan | undefined {
    return this.#replica.abandoned;
  }

  get isRestoreUnknown(): boolean {
    return this.#config.isRestoreUnknown?.() === true;
  }

  get versionNow(): number {
    return versionNowOf(this.#replica);
  }

  get isStill(): boolean {
    return this.#replica.isFollowing;
  }

  get mayFollow(): boolean {
    return this.#replica.mayFollow === true;
  }

  get(key: string, options: ReadOptions): Promise<GetResult> {
    const task = new ReadTask({
      limitWait: (wait) =>
        waitForDisk(wait, { clock: this.#clock, deadlineMs: options.deadlineMs }),
      check: () => this.#config.checkServing?.(),
    });
    let isFirst = true;
    const read = (version: number): GetResult | Promise<GetResult> => {
      const remote = this.#getPlaced(key, options);
      if (remote !== undefined) return remote;
      // VACUUM, a Raft snapshot or a split may occur during a wait, so it starts over with routing and the gate.
      const found = task.get(localGet(this.#replica, key, version), start);
      if (isFirst) this.#missCount = found instanceof Promise ? this.#missCount + 1 : 0;
      isFirst = false;
      if (found instanceof Promise) return found;
      const end = this.#overdue(found.value, options);
      return end === undefined ? found : this.#getAfter(end, { key, found }, options);
    };
    const start = (): GetResult | Promise<GetResult> =>
      this.#getPlaced(key, options) ?? this.#look(options, read, key);
    return this.#attempt(options, start);
  }

  getNow(key: string): GetResult | undefined {
    try {
      const { placed } = this.#config;
      if (isPlaced(placed)) return placed.getNow(key);
      // The lookup would most likely miss, and `get` would repeat it.
      if (this.#missCount > 1) return undefined;
      const version = this.#config.gate.versionNow(key);
      if (version === undefined) return undefined;
      const found = tryGet(localGet(this.#replica, key, version));
      if (found === undefined) return undefined;
      this.#missCount = 0;
      return this.#overdue(found.value) === undefined ? found : undefined;
    } catch {
      // `get` meets the same failure and has its cause repaired.
      return undefined;
    }
  }

  getMany(
    keys: readonly string[],
    options: ReadOptions,
  ): Promise<{ values: readonly (StoredValue | undefined)[]; version: number }> {
    return this.#readKeys(
      { ...options, keys },
      (at, context) => dispatch(valuesRead, { keys, at }, context),
    );
  }

  scan(range: KeyRange, options: ScanOptions): Promise<ScanResult> {
    const { limit, reverse, keysOnly, sizeBytesMax = scanSizeBytesDefault } = options;
    return this.atVersion({ ...options, range }, (at, context) => {
      invariant(limit >= 1, () => `A scan has a limit from 1: ${limit}`);
      return dispatch(scanRead, { range, at, limit, sizeBytesMax, reverse, keysOnly }, context);
    });
  }

  count(range: KeyRange, options: ReadOptions): Promise<{ count: number; version: number }> {
    return this.atVersion({ ...options, range }, async (at, context) => ({
      count: await dispatch(countRead, { range, at }, context),
      version: at,
    }));
  }

  query(range: KeyRange, options: QueryOptions): Promise<QueryResult> {
    const older = options.query.totals && this.#config.knownOlderMember?.("totals");
    if (older !== undefined) {
      const message =
        `Cannot compute totals or group by several fields: ${older} runs an older version; upgrade it first`;
      return Promise.reject(new ShardError("upgrading", message));
    }
    return this.atVersion({ ...options, range }, async (at, context) => {
      const held = options.snapshot
        ? undefined
        : this.#replica.hold(readHolder, { version: at, range });
      const run = async (query: Query) => {
        const after = options.afterKey === undefined
          ? undefined
          : await this.#rankAfter({ ...options, query }, at);
        const asked = { ...options, query, at, after };
        return await dispatch(queryRead, { range, options: asked, steps: this.#steps }, context);
      };
      try {
        const { query } = options;
        const isLegacy = this.#config.knownOlderMember?.("exactJson") !== undefined &&
          !hasExactIndexes(this.#replica.horizons.catalog);
        if (isLegacy) return await run({ ...query, where: query.where.map(roundedCondition) });
        const found = await run({ ...query, rules: "exact" });
        if (!found.needsLegacyIndex) return found;
        return { ...await run({ ...query, rules: "transitional" }), isTransitional: true };
      } finally {
        held?.release();
      }
    });
  }

  catalog(options: Pick<ReadOptions, "deadlineMs" | "freshness">): Promise<Catalog> {
    return this.atVersion(options, (at, context) => dispatch(catalogRead, { at }, context));
  }

  read<Name extends RangeReadName>(
    name: Name,
    request: RangeRequest<Name>,
    options: RangeReadOptions,
  ): Promise<RangeResult<Name>> {
    return this.atVersion(
      options,
      (at, context) =>
        dispatch(rangeReads[name], { ...request, at } as RangeRequest<Name> & RangeAt, context),
    );
  }

  mending<Result>(
    limits: ReadLimits,
    read: (context: DatabaseContext) => Result | Promise<Result>,
  ): Promise<Result> {
    return this.#attempt(limits, () => read(this.#context(limits)));
  }

  atVersion<Result>(
    options: ReadOptions & ReadScope,
    read: (at: number, context: DatabaseContext) => Result | Promise<Result>,
  ): Promise<Result> {
    return this.#attempt(
      options,
      () => this.#look(options, (at) => read(at, this.#context(options))),
    );
  }

  run(command: Command, options: WriteOptions): Promise<CommandResult> {
    return command.kind === "transaction" && hasRanges(command.checks)
      ? this.#ranges.run(command, options)
      : this.#run(command, options);
  }

  #run(command: Command, options: WriteOptions): Promise<CommandResult> {
    if (command.kind === "retention") {
      return this.#unlessRefused(command, options, () => this.#setRetention(command, options));
    }
    const reason = hasArithmetic(command) ? this.#config.whyInexact?.() : undefined;
    if (reason !== undefined) {
      return this.#refusingToRound([command], options, reason).then((guarded) =>
        this.#unlessRefused(command, guarded, () => this.#propose(command, options))
      );
    }
    const isReadOnly = command.kind === "transaction" && command.mutations.length === 0;
    return isReadOnly && options.request === undefined
      ? this.#readTransaction(command, options)
      : this.#unlessRefused(command, options, () => this.#propose(command, options));
  }

  lease(request: LeaseRequest, options: { readonly deadlineMs: number }): Promise<LeaseResult> {
    const { leases } = this.#config;
    invariant(leases !== undefined, "A database that serves clients has leases");
    const standby = this.#standby("use leases");
    if (standby !== undefined) return Promise.reject(standby);
    return this.#attempt(options, () => leases.call(request, options.deadlineMs));
  }

  /** Tells whether the answer to a request is remembered. @param key The first one of its command. */
  remembers(
    key: string,
    options: { readonly id: Uint8Array; readonly deadlineMs: number },
  ): Promise<boolean> {
    return this.mending(
      options,
      (context) => dispatch(remembersRead, { key, id: options.id }, context),
    );
  }

  batch(
    operations: readonly BatchOperation[],
    options: BatchOptions,
  ): Promise<readonly BatchOperationResult[]> {
    const reason = operations.some((one) => "operand" in one)
      ? this.#config.whyInexact?.()
      : undefined;
    if (reason === undefined) return this.#batch(operations, options);
    return this.#refusingToRound(operations.map(commandOfOperation), options, reason)
      .then((guarded) => this.#batch(operations, guarded));
  }

  #refusingToRound<Options extends WriteOptions>(
    commands: readonly Command[],
    options: Options,
    reason: string,
  ): Promise<Options> {
    // One unavailable shard must leave time for the operations on the others.
    const deadlineMs = (this.#clock.monotonicMs() + options.deadlineMs) / 2;
    return refusingToRound(commands, options, { database: this, reason, deadlineMs });
  }

  #batch(
    operations: readonly BatchOperation[],
    options: BatchOptions,
  ): Promise<readonly BatchOperationResult[]> {
    const propose = inOrderOfKeys((command, writeOptions, order) =>
      this.#propose(command, writeOptions, order)
    );
    return runBatch(operations, options, {
      clock: this.#clock,
      get: (key, readOptions) => this.get(key, readOptions),
      hold: async (holder, keys) => {
        const fresh = () => this.#config.gate.version({ ...options, keys });
        return this.hold(holder, { version: await this.#attempt(options, fresh), keys });
      },
      propose: (command, writeOptions) =>
        this.#unlessRefused(command, writeOptions, () => propose(command, writeOptions)),
    });
  }

  fresh(options: GateOptions): number | Promise<number> {
    try {
      return this.#config.gate.version(options);
    } catch (error) {
      throw toShardError(error);
    }
  }

  hold(holder: SnapshotHolder, options?: HoldOptions): SnapshotHold {
    try {
      return this.#replica.hold(holder, options);
    } catch (error) {
      throw toShardError(error);
    }
  }

  reach(version: number, options: GateOptions): Promise<void> {
    return this.#attempt(options, () => this.#reach(version, options));
  }

  history(key: string, options: HistoryOptions): Promise<KeyHistory> {
    const { freshness, limit, before, withoutValues } = options;
    const request = { key, freshness, limit, before, withoutValues };
    return this.mending(options, (context) => dispatch(historyRead, request, context));
  }

  watch(request: WatchRequest): Watch {
    const refusal = this.#standby("watch") ?? this.#config.switchoverRefusal?.();
    if (refusal !== undefined) throw refusal;
    const { from } = request;
    if (from !== undefined) {
      checkKept(this.abandoned, from);
      // What has expired next has done so at a version that was given up: nobody could go on from there.
      checkKept(this.abandoned, from + 1);
    }
    try {
      return this.#config.watches.watch(request);
    } catch (error) {
      throw toShardError(error);
    }
  }

  retention(): RetentionView {
    return retentionOf(this.#replica);
  }

  holders(): readonly Holder[] {
    return holdersOf(this.#replica, this.#clock.monotonicMs());
  }

  releaseHolder(id: string): boolean {
    return /^\d{1,15}$/.test(id) && this.#replica.endHold(Number(id));
  }

  /** Returns the refusal of a call that the cluster does not take while it follows an archive. */
  #standby(what: string): ShardError | undefined {
    const reason = this.#config.standbyReason?.();
    return reason === undefined
      ? undefined
      : new ShardError("standby", `Cannot ${what}: ${reason}`);
  }

  /** Proposes a command unless its caller refuses it. The repeat of a request gets its answer from the log. */
  #unlessRefused(
    command: Command,
    { refusalOf, request, deadlineMs }: WriteOptions,
    propose: () => Promise<CommandResult>,
  ): Promise<CommandResult> {
    const refusal = this.#config.switchoverRefusal?.() ?? refusalOf?.(command);
    if (refusal === undefined) return propose();
    if (request === undefined) return Promise.reject(refusal);
    const key = firstKey(footprint(withAttachments(command)));
    return this.remembers(key, { id: request.id, deadlineMs })
      .then((isRepeat) => isRepeat ? propose() : Promise.reject(refusal));
  }

  /** Changes a retention rule in all shards. */
  async #setRetention(
    command: Extract<Command, { kind: "retention" }>,
    options: WriteOptions,
  ): Promise<CommandResult> {
    const mode = this.#config.retentionMode?.() ?? "one_shard";
    if (mode === "one_shard" || this.#standby("write")) {
      return await this.#propose(command, options);
    }
    const { deadlineMs } = options;
    if (mode === "shard_by_shard") {
      // An unavailable shard fails the request before any other has changed.
      await this.catalog({ deadlineMs });
      return await this.#propose(command, options);
    }
    const { prefix, rule } = command;
    const declaration = { action: "set_retention", prefix, rule } as const;
    const result = await this.#propose({ kind: "declare", declaration }, options);
    // The other shards apply it after the decision. It is committed even if this wait for them fails.
    const settledMs = Math.min(deadlineMs, this.#clock.monotonicMs() + ruleSettledMsMax);
    await this.catalog({ deadlineMs: settledMs }).catch((error) => {
      if (!(error instanceof ShardError)) throw error;
    });
    return result;
  }

  #propose(given: Command, options: WriteOptions, order?: KeyOrder): Promise<CommandResult> {
    const command = hasDerivable(given) && (this.#config.tracksDerivedWrites?.() || isUpdate(given))
      ? withDerivedWrites(given)
      : given;
    const enabling = (isUpdate(command) || bringsDerivedWrites(command)) && !this.#standby("write")
      ? this.#config.enableUpdates?.(options.deadlineMs)
      : undefined;
    if (enabling === undefined) return this.#proposeEnabled(command, options, order);
    // The next command on its key must not overtake it.
    if (order?.own !== undefined) order.own.isElsewhere = true;
    return enabling.then(
      () => this.#proposeEnabled(command, options, order),
      (error) => Promise.reject(toShardError(error)),
    );
  }

  #proposeEnabled(
    command: Command,
    options: WriteOptions,
    order?: KeyOrder,
  ): Promise<CommandResult> {
    const { leases } = this.#config;
    const isLinking = command.kind === "declare" && command.declaration.action === "set_links";
    if (leases === undefined || !(isLinking || involvesLease(command)) || this.#standby("write")) {
      return this.#offer(command, options, order);
    }
    // It may wait, or run twice. The next command on its key must not overtake it.
    if (order?.own !== undefined) order.own.isElsewhere = true;
    const offer = (ready: Command, given: WriteOptions) => this.#offer(ready, given, order);
    return this.#attempt(
      options,
      () => leases[isLinking ? "link" : "write"](command, options, offer),
    );
  }

  #offer(given: Command, options: WriteOptions, order?: KeyOrder): Promise<CommandResult> {
    const isExact = (given.kind === "declare" || hasArithmetic(given)) &&
      this.#config.whyInexact?.() === undefined;
    const command = isExact ? withExactNumbers(given) : given;
    const standby = this.#standby("write");
    if (standby !== undefined) return Promise.reject(standby);
    const { valueSizeBytesMax, leader, gate } = this.#config;
    const refusal = refusalOf(command, valueSizeBytesMax);
    if (refusal !== undefined) return Promise.resolve(refusal);
    const feature = featureOf(command);
    const older = feature && this.#config.knownOlderMember?.(feature);
    if (older !== undefined) {
      const message =
        `Cannot write: ${older} runs an older version that does not support this operation; upgrade it first`;
      return Promise.reject(new ShardError("upgrading", message));
    }
    const unconfirmed = feature === "compoundUnique" && this.#config.whyNoCompoundUnique?.();
    if (unconfirmed) {
      const message =
        `Cannot create a unique index with several fields until all members support it: ${unconfirmed}`;
      return Promise.reject(new ShardError("upgrading", message));
    }
    const touched = footprint(command);
    const { past } = touched;
    const { deadlineMs } = options;
    const request = options.request ?? this.#config.identify?.(touched);
    const writer = this.#writers.of(options.writer ?? "", options.label);
    const context = { request, writer, valueSizeBytesMax };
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
      own: order?.own,
      before: order?.before,
    };
    return this.#attempt(options, () => {
      if (past !== undefined) checkKept(this.abandoned, past.version);
      return leader.run(offer, { deadlineMs });
    });
  }

  /** Returns the range of the request that a deletion is a part of, if all members can go by it. */
  #withinOf(command: Command): KeyRange | undefined {
    if (command.kind !== "delete_range") return undefined;
    return this.#config.knownOlderMember?.("rangeDeleteWithin") === undefined
      ? command.within
      : undefined;
  }

  /** Reads at the version that the options ask for. Synchronous if no node has to be asked. */
  #look<Answer>(
    options: ReadOptions & ReadScope,
    read: (version: number) => Answer | Promise<Answer>,
    key?: string,
  ): Answer | Promise<Answer> {
    const { at, snapshot } = options;
    checkDeadline(this.#clock.monotonicMs(), options.deadlineMs);
    if (snapshot !== undefined) return read(this.#heldVersion(snapshot));
    if (at !== undefined) {
      if (at > this.#replica.closedVersion) {
        const scoped = key === undefined ? options : { ...options, keys: [key] };
        return this.#reach(at, scoped).then(() => read(at));
      }
      checkKept(this.abandoned, at);
      return read(at);
    }
    const version = this.#config.gate.version(options, key);
    return typeof version === "number" ? read(version) : version.then(read);
  }

  /** Reads several keys at one version. At the first miss, it loads the blocks of all and starts again. */
  #readKeys<Result>(
    options: ReadOptions & { readonly keys: readonly string[] },
    read: (at: number, context: DatabaseContext) => Result | Promise<Result>,
  ): Promise<Result> {
    return this.atVersion(
      options,
      (version, context) =>
        tryGets((cached) => read(version, { ...context, cached }), async () => {
          const keys = options.keys.map((key) => treeKeyOf(key));
          using _pins = await prefetchKeys(this.#replica, keys, { ...context, version });
          this.#config.checkServing?.();
          return await this.#look(options, (at) => read(at, context));
        }),
    );
  }

  /** Waits until no commit can come at or below a version any more. */
  async #reach(version: number, options: GateOptions): Promise<void> {
    if (version > this.#replica.closedVersion) {
      checkDeadline(this.#clock.monotonicMs(), options.deadlineMs);
      // Clocks differ: the leader's decides whether the version is still to come.
      await this.#config.gate.reach(version, options);
    }
    // Not before: a new member learns it with its data.
    checkKept(this.abandoned, version);
  }

  #readTransaction(
    command: Extract<Command, { kind: "transaction" }>,
    options: Pick<ReadOptions, "deadlineMs" | "at">,
  ): Promise<CommandResult> {
    const { reads: keys } = footprint(command);
    return this.#readKeys(
      { ...options, keys },
      (at, context) => dispatch(transactionRead, { command, keys, at }, context),
    );
  }

  /** Reads a key on a replica of its shard; undefined while this node has all shards. */
  #getPlaced(key: string, options: ReadOptions): Promise<GetResult> | undefined {
    const { placed } = this.#config;
    if (!isPlaced(placed)) return undefined;
    const { snapshot, at, deadlineMs } = options;
    checkDeadline(this.#clock.monotonicMs(), deadlineMs);
    return getPlaced(placed, key, { ...options, at: snapshot ? this.#heldVersion(snapshot) : at });
  }

  /** Returns the end of a value that should be gone by now: the time of its shard stands still without the oracle. */
  #overdue(value: StoredValue | undefined, options?: ReadOptions): number | undefined {
    const end = value?.expiresAt;
    if (end === undefined) return undefined;
    const { at, snapshot, freshness } = options ?? {};
    if (at !== undefined || snapshot !== undefined || freshness?.kind === "eventual") {
      return undefined;
    }
    const lateMicros = overdueMicros + (freshness?.maxStalenessMicros ?? 0);
    return end + lateMicros < this.versionNow ? end : undefined;
  }

  /** Reads a key again once the end of its value is closed. */
  async #getAfter(
    end: number,
    { key, found }: { readonly key: string; readonly found: GetResult },
    { deadlineMs }: ReadOptions,
  ): Promise<GetResult> {
    const options = {
      deadlineMs,
      freshness: { kind: "linearizable", sessionVersion: end },
    } as const;
    try {
      const version = await this.#config.gate.version(options, key);
      const remote = await this.#getPlaced(key, options);
      if (remote !== undefined) return remote;
      const get = localGet(this.#replica, key, version);
      return get.finish(get.source.get(get.key, version));
    } catch (error) {
      const failure = toShardError(error);
      const code = failure instanceof ShardError ? failure.code : undefined;
      // The clock of this node is ahead; or reads have to go on, though no entry fits on the disk.
      if (code === "version_to_come" || isLogBlocked(error)) return found;
      throw error;
    }
  }

  /** Returns the place of the entry behind which a query goes on. Its values may be too long for a cursor. */
  async #rankAfter(
    { query, afterKey, deadlineMs }: QueryOptions,
    at: number,
  ): Promise<Rank | undefined> {
    if (afterKey === undefined) return undefined;
    const { value } = await this.get(afterKey, { at, deadlineMs });
    const document = value && documentOf(value.bytes, documentForm(value.contentType));
    return await runSteps(
      rankInSteps(query.order, afterKey, sortedDocument(query, document)),
      this.#clock,
    );
  }

  #heldVersion(snapshot: SnapshotHold): number {
    if (!snapshot.isEnded) return snapshot.version;
    throw new ShardError(
      "version_vacuumed",
      "Cannot read: the snapshot was released by an operator or by a retention rule change",
      { oldestVersion: this.#replica.watermark },
    );
  }

  #context({ deadlineMs, onStep }: ReadLimits): DatabaseContext {
    const { replica, gate, clock, placed } = this.#config;
    return { replica, gate, clock, placed, deadlineMs, onStep };
  }

  /**
   * Runs a call and translates its failure for clients. After damage that other members can repair it
   * runs again: reads find damage before anything is proposed.
   */
  #attempt<Answer>(
    options: { readonly deadlineMs: number },
    call: () => Answer | Promise<Answer>,
  ): Promise<Answer> {
    try {
      const answer = call();
      return answer instanceof Promise
        ? answer.catch((error) => this.#mended(error, options, call))
        : Promise.resolve(answer);
    } catch (error) {
      return this.#mended(error, options, call);
    }
  }

  /** Has the cause of a failed call mended, and runs the call again. */
  async #mended<Answer>(
    failure: unknown,
    options: { readonly deadlineMs: number },
    call: () => Answer | Promise<Answer>,
  ): Promise<Answer> {
    let error = failure;
    while (await this.#config.mend?.(error, options) === true) {
      try {
        return await call();
      } catch (next) {
        error = next;
      }
    }
    throw toShardError(error);
  }
}

/** Returns the protocol feature that all members need for a command, if any. */
function featureOf(command: Command): Feature | undefined {
  if (command.kind === "link" || command.kind === "resolve") return "links";
  if (command.kind === "declare") {
    if (declaresCompoundUnique(command.declaration)) return "compoundUnique";
    if (isExactDeclaration(command.declaration)) return "exactJson";
    return command.declaration.action === "set_links" ? "links" : "catalog";
  }
  if (command.kind !== "transaction") return undefined;
  return featureOfChecks(command.checks) ?? featureFor(command.mutations);
}

/** Returns whether a command has an edit, a condition on a value or a range check. */
function isUpdate(command: Command): boolean {
  return command.kind === "transaction" &&
    (featureOfChecks(command.checks) !== undefined || command.mutations.some(isEdit));
}

/** Place of a command among those on its key. */
interface KeyOrder {
  readonly own?: OrderedCommand;
  readonly before?: OrderedCommand;
}

/**
 * Names to each command the one before it on its key. The log of this node keeps their order; calls to
 * another node and second attempts do not.
 */
function inOrderOfKeys(
  propose: (command: Command, options: WriteOptions, order: KeyOrder) => Promise<CommandResult>,
): (command: Command, options: WriteOptions) => Promise<CommandResult> {
  const tails = new Map<string, OrderedCommand>();
  return (command, options) => {
    const key = firstKey(footprint(command));
    const before = tails.get(key);
    // A command can be rejected before its turn. The next one must still follow all earlier ones.
    const isElsewhere = before?.isElsewhere === true;
    const own: OrderedCommand = { decided: Promise.resolve(), isElsewhere };
    tails.set(key, own);
    const result = propose(command, options, { own, before });
    own.decided = before === undefined
      ? result
      : Promise.allSettled([before.decided, result]).then(() => {});
    return result;
  };
}
