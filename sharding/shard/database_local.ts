/**
 * The {@linkcode Database} of one replica, on the leader or a follower.
 *
 * Writes go through the leader's log (`leader.ts`). Reads use the tree of this node, at a version that
 * `read_gate.ts` decides. Once shards are placed, the nodes that hold them read at that version.
 *
 * @module
 */
import { protocolSince } from "../../consensus/mod.ts";
import {
  type ByteWriter,
  type Clock,
  invariant,
  runSteps,
  type Steps,
} from "../../storage/env/mod.ts";
import { type Catalog, emptyCatalog, linkSpaces, StorageError } from "../../storage/mod.ts";
import { ShardError } from "./model/errors.ts";
import { encodeCommand, footprint, freesRoom, refusalOf } from "./commands/command.ts";
import { protocolFor } from "./commands/mutation.ts";
import { evaluateReads, evaluateReadsInSteps, readsSizeBytesMax } from "./commands/transaction.ts";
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
  ReadOptions,
  ReadScope,
  RequestIdentity,
  RetentionView,
  ScanOptions,
  ScanResult,
  SnapshotHold,
  SnapshotHolder,
  StoredEntry,
  StoredValue,
  Watch,
  WatchRequest,
  WriteOptions,
} from "./api/database.ts";
import { runBatch } from "./database_batch.ts";
import { checkDeadline, resharding, toShardError } from "./model/failures.ts";
import { firstKey, type Footprint, probeInSlices } from "./commands/footprint.ts";
import { readHistory } from "./history.ts";
import { holdersOf, retentionOf } from "./holders.ts";
import { treeKeyOf, treeRange, userKeyOf } from "./model/key_codec.ts";
import type { Leader, OrderedCommand, ProbedReplica } from "./replica/leader.ts";
import { type ConflictPage, type ConflictQuestion, readConflicts } from "./conflicts/conflicts.ts";
import { linksOf, mayHaveRecord } from "./conflicts/settings.ts";
import { documentOf, valueForm } from "./documents/fields.ts";
import { type Rank, rankInSteps } from "./query/ranking.ts";
import { runQuery, StepQueue, type VersionedQuery } from "./query/run.ts";
import { type QueryStep, type StepResult, walkStep } from "./query/step.ts";
import { walkRange } from "./model/range_walk.ts";
import type { GateOptions, ReadGate } from "./replica/read_gate.ts";
import type { StoreValue } from "./model/replica_store.ts";
import type { ReplicaView } from "./replica/replica_view.ts";
import { requestMemoryMicros, requestTreeKey } from "./model/request_memory.ts";
import {
  decodeValue,
  expiresAtOf,
  valueBodyStart,
  valueContentType,
  WriterTexts,
} from "./model/value.ts";

const scanSizeBytesDefault = 16_777_216;
/** The leader has an entry pass the end of a value well within this time. */
const overdueMicros = 1_000_000;
const ruleSettledMsMax = 1_000;
const noBytes = new Uint8Array(0);
const ownRead: SnapshotHolder = { kind: "read", owner: "node" };

/** Keys whose stored values are wanted. */
export interface ValuesQuestion {
  readonly keys: readonly string[];
  readonly at: number;
  /** Values behind so many bytes, in the order of the keys, may be left out. */
  readonly sizeBytesMax: number;
  /** Leaves `bytes` empty. */
  readonly keysOnly?: boolean;
}

/** Reads of shards that need not be on this node. */
export interface DistantReads extends Pick<Database, "get" | "getNow" | "history"> {
  remembers: LocalDatabase["remembers"];
  values(
    question: ValuesQuestion,
    options: { readonly deadlineMs: number },
  ): Promise<ReadonlyMap<string, StoreValue | undefined>>;
  scan(
    range: KeyRange,
    options: ScanOptions & { readonly at: number; readonly sizeBytesMax: number },
  ): Promise<ScanResult>;
  count(
    range: KeyRange,
    options: { readonly at: number; readonly deadlineMs: number },
  ): Promise<number>;
  query(range: KeyRange, options: VersionedQuery): Promise<QueryResult>;
  catalog(options: { readonly at: number; readonly deadlineMs: number }): Promise<Catalog>;
  conflicts(
    question: ConflictQuestion,
    options: { readonly at: number; readonly deadlineMs: number },
  ): Promise<ConflictPage>;
}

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
  /** Returns who reads in place of the replica; undefined while that has all keys. It may change during a wait. */
  distant?(): DistantReads | undefined;
  /** Names a member whose program is older than a version of the peers' protocol; undefined if there is none. */
  olderMember?(version: number): string | undefined;
  /** Tells whether there are several shards, and whether all members are known to support `set_retention`. */
  retentionMode?(): "one_shard" | "atomic" | "shard_by_shard";
  /** Says why the cluster takes no writes: it follows an archive. Undefined if it does not. */
  standbyReason?(): string | undefined;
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
export class LocalDatabase implements Database {
  readonly #replica: ReplicaView;
  readonly #config: LocalDatabaseConfig;
  readonly #clock: Clock;
  readonly #writers: WriterTexts;
  readonly #steps: StepQueue;

  constructor(config: LocalDatabaseConfig) {
    this.#replica = config.replica;
    this.#config = config;
    this.#clock = config.clock;
    this.#writers = new WriterTexts(config.nodeName);
    this.#steps = new StepQueue(config.clock);
  }

  get abandoned(): AbandonedSpan | undefined {
    return this.#replica.abandoned;
  }

  get versionNow(): number {
    const replica = this.#replica;
    return replica.isFollowing ? replica.closedVersion : replica.versionNow;
  }

  get isStill(): boolean {
    return this.#replica.isFollowing;
  }

  get(key: string, options: ReadOptions): Promise<GetResult> {
    const read = (version: number) => {
      const distant = this.#getDistant(key, options);
      if (distant !== undefined) return distant;
      const found = this.#find(key, version);
      const end = this.#overdue(found.value, options);
      return end === undefined ? found : this.#getAfter(end, { key, found }, options);
    };
    return this.#attempt(
      options,
      () => this.#getDistant(key, options) ?? this.#look(options, read, key),
    );
  }

  getNow(key: string): GetResult | undefined {
    try {
      const distant = this.#config.distant?.();
      if (distant !== undefined) return distant.getNow(key);
      const version = this.#config.gate.versionNow(key);
      if (version === undefined) return undefined;
      const found = this.#find(key, version);
      return this.#overdue(found.value) === undefined ? found : undefined;
    } catch {
      // `get` meets the same failure, and has its cause mended.
      return undefined;
    }
  }

  getMany(
    keys: readonly string[],
    options: ReadOptions,
  ): Promise<{ values: readonly (StoredValue | undefined)[]; version: number }> {
    return this.#attempt(options, () =>
      this.#look({ ...options, keys }, (version) => {
        const question = { keys, at: version, sizeBytesMax: Infinity };
        return this.#config.distant?.()?.values(question, options).then((found) => ({
          values: keys.map((key) => decoded(found.get(key))),
          version,
        })) ?? { values: keys.map((key) => this.#read(key, version)), version };
      }));
  }

  scan(range: KeyRange, options: ScanOptions): Promise<ScanResult> {
    return this.#attempt(options, async () => {
      const { limit, reverse, keysOnly, sizeBytesMax = scanSizeBytesDefault } = options;
      invariant(limit >= 1, () => `A scan has a limit from 1: ${limit}`);
      const version = await this.#look({ ...options, range }, (version) => version);
      const distant = this.#config.distant?.();
      if (distant !== undefined) {
        return await distant.scan(range, { ...options, at: version, sizeBytesMax });
      }
      const entries: StoredEntry[] = [];
      let sizeBytes = 0;
      let hasMore = false;
      await walkRange(this.#walk(range, { ...options, version, reverse }), (cursor) => {
        const { key, source, valueStart, valueEnd } = cursor;
        sizeBytes += key.length + (keysOnly === true ? 0 : valueEnd - valueStart);
        hasMore = entries.length === limit || (sizeBytes > sizeBytesMax && entries.length > 0);
        if (hasMore) return false;
        const bodyStart = valueBodyStart(source, valueStart, valueEnd);
        entries.push({
          key: userKeyOf(key),
          bytes: keysOnly === true ? noBytes : source.subarray(bodyStart, valueEnd),
          contentType: valueContentType(source, valueStart, valueEnd),
          version: cursor.version,
          expiresAt: expiresAtOf(source, valueStart, valueEnd),
        });
        return true;
      });
      return { entries, hasMore, version };
    });
  }

  count(range: KeyRange, options: ReadOptions): Promise<{ count: number; version: number }> {
    return this.#attempt(options, async () => {
      const version = await this.#look({ ...options, range }, (version) => version);
      const distant = this.#config.distant?.();
      if (distant !== undefined) {
        return { count: await distant.count(range, { ...options, at: version }), version };
      }
      let count = 0;
      await walkRange(this.#walk(range, { ...options, version }), () => {
        count++;
        return true;
      });
      return { count, version };
    });
  }

  query(range: KeyRange, options: QueryOptions): Promise<QueryResult> {
    return this.#attempt(options, async () => {
      const { deadlineMs, snapshot } = options;
      const at = await this.#look({ ...options, range }, (version) => version);
      const held = snapshot ? undefined : this.#replica.hold(ownRead, { version: at, range });
      try {
        const asked = { ...options, at, after: await this.#rankAfter(options, at) };
        const lane = (step: QueryStep) =>
          this.#steps.run(deadlineMs, () => this.#walkStep(step, deadlineMs));
        const distant = () => this.#config.distant?.()?.query(range, asked);
        return await (distant() ??
          // The shards may have been placed between two steps.
          runQuery(range, asked, { lanes: [lane], clock: this.#clock })
            .catch((error) => distant() ?? Promise.reject(error)));
      } finally {
        held?.release();
      }
    });
  }

  catalog(options: Pick<ReadOptions, "deadlineMs" | "freshness">): Promise<Catalog> {
    return this.#attempt(
      options,
      () =>
        this.#look(
          options,
          (at) =>
            this.#config.distant?.()?.catalog({ at, deadlineMs: options.deadlineMs }) ??
              this.#replica.horizons.catalog ?? emptyCatalog,
        ),
    );
  }

  /** Runs a read of the tree itself, and again if damage could be mended. @throws {ShardError} */
  mending<Answer>(
    options: { readonly deadlineMs: number },
    read: () => Promise<Answer>,
  ): Promise<Answer> {
    return this.#attempt(options, read);
  }

  conflicts(question: ConflictQuestion, options: ReadOptions): Promise<ConflictPage> {
    const { deadlineMs } = options;
    return this.#attempt(options, async () => {
      const version = await this.#look(options, (version) => version);
      const distant = this.#config.distant?.();
      if (distant !== undefined) {
        return await distant.conflicts(question, { at: version, deadlineMs });
      }
      const { store, horizons, abandoned } = this.#replica;
      const links = linksOf(horizons.catalog, abandoned);
      if (links === undefined) return { conflicts: [], hasMore: false, version };
      return await readConflicts(question, {
        ...this.#walk({}, { version, deadlineMs }),
        store,
        links,
      });
    });
  }

  /** Takes a step of a query that another node runs. */
  queryStep(step: QueryStep, { deadlineMs }: { readonly deadlineMs: number }): Promise<StepResult> {
    const options = { at: step.at, range: step.range, deadlineMs };
    return this.#attempt(
      options,
      () => this.#look(options, () => this.#walkStep(step, deadlineMs)),
    );
  }

  run(command: Command, options: WriteOptions): Promise<CommandResult> {
    if (command.kind === "retention") {
      return this.#unlessRefused(command, options, () => this.#setRetention(command, options));
    }
    const isReadOnly = command.kind === "transaction" && command.mutations.length === 0;
    return isReadOnly && options.request === undefined
      ? this.#attempt(options, () => this.#readTransaction(command, options))
      : this.#unlessRefused(command, options, () => this.#propose(command, options));
  }

  /** Tells whether the answer to a request is remembered. @param key The first one of its command. */
  remembers(
    key: string,
    options: { readonly id: Uint8Array; readonly deadlineMs: number },
  ): Promise<boolean> {
    const { gate, distant } = this.#config;
    return this.#attempt(options, async () => {
      const version = distant?.() === undefined ? await gate.version(options, key) : 0;
      const found = distant?.()?.remembers(key, options);
      if (found !== undefined) return await found;
      const record = this.#replica.store.get(requestTreeKey(key, options), version);
      return record !== undefined && this.versionNow - record.version <= requestMemoryMicros;
    });
  }

  batch(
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
    return this.#attempt(options, async () => {
      const { gate, distant } = this.#config;
      const version = distant?.() === undefined ? await gate.version(options, key) : 0;
      const found = distant?.()?.history(key, options);
      if (found !== undefined) return await found;
      const { store, horizons } = this.#replica;
      const tree = { store, clock: this.#clock, horizons, version };
      return await readHistory(treeKeyOf(key), options, tree);
    });
  }

  watch(request: WatchRequest): Watch {
    const standby = this.#standby("watch");
    if (standby !== undefined) throw standby;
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
    const refusal = refusalOf?.(command);
    if (refusal === undefined) return propose();
    if (request === undefined) return Promise.reject(refusal);
    return this.remembers(firstKey(footprint(command)), { id: request.id, deadlineMs })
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

  #propose(command: Command, options: WriteOptions, order?: KeyOrder): Promise<CommandResult> {
    const standby = this.#standby("write");
    if (standby !== undefined) return Promise.reject(standby);
    const { valueSizeBytesMax, leader, gate } = this.#config;
    const refusal = refusalOf(command, valueSizeBytesMax);
    if (refusal !== undefined) return Promise.resolve(refusal);
    const protocol = protocolOf(command);
    const older = protocol > 0 ? this.#config.olderMember?.(protocol) : undefined;
    if (older !== undefined) {
      const message = `Cannot write: ${older} runs an older version that does not know this ` +
        "operation; upgrade it first";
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
    return this.#config.olderMember?.(protocolSince.rangeDeleteWithin) === undefined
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

  async #readTransaction(
    command: Extract<Command, { kind: "transaction" }>,
    options: WriteOptions,
  ): Promise<CommandResult> {
    const { reads } = footprint(command);
    const version = await this.#look({ ...options, keys: reads }, (version) => version);
    const sizeBytesMax = readsSizeBytesMax;
    const distant = this.#config.distant?.();
    if (distant === undefined) {
      const steps = evaluateReadsInSteps(command, {
        store: this.#replica.store,
        version,
        sizeBytesMax,
      });
      return await this.#readInSlices(steps, { version, keys: reads });
    }
    const asked = { at: version, sizeBytesMax };
    const keys = command.checks.map(({ key }) => key);
    const [checked, read] = await Promise.all([
      distant.values({ ...asked, keys, keysOnly: true }, options),
      distant.values({ ...asked, keys: command.reads }, options),
    ]);
    const get = (treeKey: string) =>
      read.get(userKeyOf(treeKey)) ?? checked.get(userKeyOf(treeKey));
    return evaluateReads(command, { store: { get }, version, sizeBytesMax });
  }

  /** Runs the steps of a read. If they pause, their version is held meanwhile. */
  #readInSlices<Answer>(steps: Steps<Answer>, scope: HoldOptions): Answer | Promise<Answer> {
    let held: SnapshotHold | undefined;
    const answer = runSteps(steps, {
      monotonicMs: () => this.#clock.monotonicMs(),
      yield: () => {
        held ??= this.#replica.hold(ownRead, scope);
        return this.#clock.yield();
      },
    });
    return answer instanceof Promise ? answer.finally(() => held?.release()) : answer;
  }

  /** Has a holder of its shard read a key; undefined while this node has all shards. */
  #getDistant(key: string, options: ReadOptions): Promise<GetResult> | undefined {
    const distant = this.#config.distant?.();
    if (distant === undefined) return undefined;
    const { snapshot, at, deadlineMs } = options;
    checkDeadline(this.#clock.monotonicMs(), deadlineMs);
    return distant.get(key, { ...options, at: snapshot ? this.#heldVersion(snapshot) : at });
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
      return await this.#getDistant(key, options) ?? this.#find(key, version);
    } catch (error) {
      const failure = toShardError(error);
      const code = failure instanceof ShardError ? failure.code : undefined;
      // The clock of this node is ahead; or reads have to go on, though no entry fits on the disk.
      if (code === "version_to_come" || code === "disk_full") return found;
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
    const document = value && documentOf(value.bytes, valueForm(value.contentType));
    return await runSteps(rankInSteps(query.order, afterKey, document), this.#clock);
  }

  #walkStep(step: QueryStep, deadlineMs: number): Promise<StepResult> {
    if (this.#config.distant?.() !== undefined) throw resharding();
    const { clock, hold } = this.#walk(step.range, { version: step.at, deadlineMs });
    return walkStep({ replica: this.#replica, clock, deadlineMs, hold }, step);
  }

  #heldVersion(snapshot: SnapshotHold): number {
    if (!snapshot.isEnded) return snapshot.version;
    throw new ShardError(
      "version_vacuumed",
      "Cannot read: the snapshot was ended, by an operator or with its rule",
      { oldestVersion: this.#replica.watermark },
    );
  }

  /** Reads a key, and its marker if it may have one. */
  #find(key: string, version: number): GetResult {
    const replica = this.#replica;
    const value = this.#read(key, version);
    const links = linksOf(replica.catalogOf?.(key));
    if (links === undefined || !mayHaveRecord(links, key)) return { value, version };
    try {
      const hasConflicts = replica.store.get(linkSpaces.marker + key, version) !== undefined;
      return { value, version, hasConflicts };
    } catch (error) {
      // A rule keeps old values, but not their markers.
      if (error instanceof StorageError && error.code === "version_vacuumed") {
        return { value, version };
      }
      throw error;
    }
  }

  #read(key: string, version: number): StoredValue | undefined {
    return decoded(this.#replica.store.get(treeKeyOf(key), version));
  }

  #walk(
    range: KeyRange,
    options:
      & { version: number; deadlineMs: number; reverse?: boolean }
      & Pick<ReadOptions, "onStep">,
  ): Parameters<typeof walkRange>[0] {
    const { version, deadlineMs, reverse } = options;
    return {
      store: this.#replica.store,
      clock: this.#clock,
      range: treeRange(range),
      version,
      deadlineMs,
      reverse,
      onPause: () => options.onStep?.(0),
      hold: () => this.#replica.hold(ownRead, { version, range }),
    };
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

/** Returns the version of the peers' protocol that all members need for a command; 0 for any. */
function protocolOf(command: Command): number {
  if (command.kind === "link") return protocolSince.links;
  if (command.kind === "declare") {
    return command.declaration.action === "set_links" ? protocolSince.links : protocolSince.catalog;
  }
  if (command.kind === "resolve") return protocolSince.links;
  return command.kind === "transaction" ? protocolFor(command.mutations) : 0;
}

function decoded(found: StoreValue | undefined): StoredValue | undefined {
  return found === undefined ? undefined : decodeValue(found.bytes, found.version);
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
    const own: OrderedCommand = { decided: Promise.resolve(), isElsewhere: false };
    tails.set(key, own);
    const result = propose(command, options, { own, before });
    own.decided = result;
    return result;
  };
}
