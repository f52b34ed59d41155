/**
 * The {@linkcode Database} of this node, over all shards (through the router) or over one replica.
 *
 * | request      | goes to                                                                       |
 * | ------------ | ----------------------------------------------------------------------------- |
 * | transactions | `writes/transaction_runner.ts`                                                |
 * | other writes | `writes/writer.ts`                                                            |
 * | gets         | `reads/point_reader.ts`                                                       |
 * | queries      | `reads/query_reader.ts`                                                       |
 * | other reads  | `atVersion`, which selects a version, and `dispatch`, which finds the shards  |
 *
 * A read that encounters corruption is retried once the data has been repaired from another replica.
 *
 * @module
 */
import { type Clock, invariant } from "../../storage/env/mod.ts";
import { type Catalog, tryGets } from "../../storage/mod.ts";
import { footprint } from "./commands/command.ts";
import type { Footprint } from "./commands/footprint.ts";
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
  MeasureOptions,
  NumberedOperation,
  Numberings,
  QueryOptions,
  QueryResult,
  RangeReadName,
  RangeReadOptions,
  RangeRequest,
  RangeResult,
  ReadOptions,
  ReadScope,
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
import {
  chooseNumberings,
  hasResults,
  legacyRetryMicros,
  type NumberingRecords,
} from "./writes/batch_numbering.ts";
import { recordedResult } from "./model/request_memory.ts";
import { readHolder } from "./reads/range_read.ts";
import { toShardError } from "./model/failures.ts";
import { treeKeyOf } from "./model/key_codec.ts";
import type { StoreValue } from "./model/replica_store.ts";
import { type Attempt, retryingAfter } from "./model/repair_retry.ts";
import type { KeptHistory } from "./replica/horizon_drawing.ts";
import { holdersOf, retentionOf } from "./holders.ts";
import type { GateOptions, ReadGate } from "./replica/read_gate.ts";
import type { ReplicaView } from "./replica/replica_view.ts";
import { catalogRead } from "./reads/catalog.ts";
import { prefetchKeys } from "./reads/cold_reads.ts";
import {
  type DatabaseContext,
  dispatch,
  isPlaced,
  type PlacedExecutor,
  type ReadLimits,
  type ShardReader,
} from "./reads/dispatcher.ts";
import { historyRead, recordRead, remembersRead, versionNowOf } from "./reads/key.ts";
import { PointReader } from "./reads/point_reader.ts";
import { commandGate, queryGate } from "./version_gates.ts";
import { QueryReader } from "./reads/query_reader.ts";
import { VersionSelector } from "./reads/version_selector.ts";
import type { RangeAt } from "./reads/range_read.ts";
import { rangeReads } from "./reads/registry.ts";
import { countRead, scanRead } from "./reads/scan.ts";
import { readsSizeBytesMax } from "./commands/transaction.ts";
import { transactionRead, valuesRead } from "./reads/values.ts";
import type { LeaseRequest, LeaseResult } from "./api/leases.ts";
import type { ServingRole } from "./api/serving_role.ts";
import { TransactionRunner } from "./writes/transaction_runner.ts";
import { CommandWriter, type CommandWriterConfig } from "./writes/writer.ts";
import { measureValues } from "./reads/sizes.ts";

const scanSizeBytesDefault = 16_777_216;

/** Dependencies of {@linkcode LocalDatabase}. */
export interface LocalDatabaseConfig extends CommandWriterConfig {
  /** Decides the versions of reads. */
  readonly gate: Pick<ReadGate, "version" | "versionNow" | "reach">;
  readonly watches: { watch(request: WatchRequest): Watch };
  readonly history?: KeptHistory;
  /** Reaches individual shards. Absent in the database of one replica. */
  readonly placed?: PlacedExecutor;
  /** Throws if the replica has stopped serving while a read waited for the disk. */
  checkServing?(): void;
  /** Returns the version of the last forced recovery, or 0. @throws {ShardError} */
  recoveredVersion?(deadlineMs: number): Promise<number>;
  /** Tells whether all keys of a command are in one shard, which this node leads. */
  leadsAll?(touched: Footprint): boolean;
}

/** See {@linkcode Database} for the contract of each method. */
export class LocalDatabase implements Database, ShardReader {
  readonly #replica: ReplicaView;
  readonly #config: LocalDatabaseConfig;
  readonly #clock: Clock;
  readonly #attempt: Attempt;
  readonly #writer: CommandWriter;
  readonly #versions: VersionSelector;
  readonly #points: PointReader;
  readonly #queries: QueryReader;
  readonly #transactions: TransactionRunner;
  /** Set during `releaseHolder`, so that a pin's owner learns that an operator has revoked it. */
  #isOperatorReleasing = false;

  constructor(config: LocalDatabaseConfig) {
    this.#replica = config.replica;
    this.#config = config;
    this.#clock = config.clock;
    this.#attempt = retryingAfter(config.repair);
    this.#writer = new CommandWriter(config, this);
    this.#versions = new VersionSelector(config);
    this.#points = new PointReader(config, this.#versions);
    this.#queries = new QueryReader({ reader: this, clock: config.clock });
    this.#transactions = new TransactionRunner(config, {
      writer: this.#writer,
      reader: this,
      evaluate: (command, options, limitBytes) =>
        this.#readTransaction(command, options, limitBytes),
    });
  }

  get abandoned(): AbandonedSpan | undefined {
    return this.#replica.abandoned;
  }

  get role(): ServingRole {
    return this.#config.serving.role;
  }

  confirmRole(options: { readonly deadlineMs: number }): Promise<ServingRole> {
    return this.#config.serving.confirmRole(options);
  }

  get hasLegacyBatches(): boolean {
    const { mark, serving: { legacyRecordsAtMicros = -Infinity } } = this.#config;
    return (mark?.version ?? 20) < 20 || this.isStill ||
      this.versionNow < legacyRecordsAtMicros + legacyRetryMicros;
  }

  get retryScope(): Database["retryScope"] {
    return this.#config.serving.retryScope;
  }

  get site(): Database["site"] {
    const { site } = this.#replica;
    // A standby must return the sessions that its primary accepts, even if it is pinned.
    const isInForce = site?.untaggedUpTo !== undefined || (this.#config.mark?.version ?? 0) >= 20;
    return isInForce ? site : undefined;
  }

  get isRestoreUnknown(): boolean {
    return this.#config.serving.isRestoreUnknown;
  }

  get versionNow(): number {
    return versionNowOf(this.#replica);
  }

  /** On a standby, time advances only as the archive is replayed. */
  get isStill(): boolean {
    return this.#replica.isFollowing;
  }

  get mayFollow(): boolean {
    return this.#replica.mayFollow === true;
  }

  get(key: string, options: ReadOptions): Promise<GetResult> {
    return this.#points.get(key, options);
  }

  getNow(key: string): GetResult | undefined {
    return this.#points.getNow(key);
  }

  getCached(key: string, snapshot: SnapshotHold): GetResult | undefined {
    return this.#points.getCached(key, snapshot);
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

  measure(keys: readonly string[], options: MeasureOptions): Promise<number> {
    const { valueSizeBytesMax } = this.#config;
    return measureValues(
      { keys, sizeBytesMax: options.sizeBytesMax, valueSizeBytesMax },
      { ...this.#context(options), reads: this },
    );
  }

  scan(range: KeyRange, options: ScanOptions): Promise<ScanResult> {
    const { limit, reverse, keysOnly, withOwners, sizeBytesMax = scanSizeBytesDefault } = options;
    return this.#readRange(range, options, (at, context) => {
      invariant(limit >= 1, () => `A scan has a limit from 1: ${limit}`);
      const request = { range, at, limit, sizeBytesMax, reverse, keysOnly, withOwners };
      return dispatch(scanRead, request, context);
    });
  }

  count(range: KeyRange, options: ReadOptions): Promise<{ count: number; version: number }> {
    return this.#readRange(range, options, async (at, context) => ({
      count: await dispatch(countRead, { range, at }, context),
      version: at,
    }));
  }

  query(range: KeyRange, options: QueryOptions): Promise<QueryResult> {
    const refusal = queryGate(options.query, this.#config.mark);
    return refusal ? Promise.reject(refusal) : this.#queries.query(range, options);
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

  withRepair<Result>(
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
      () => this.#versions.withVersion(options, (at) => read(at, this.#context(options))),
    );
  }

  /** As `atVersion`. Many reads may get their version in one turn, and each then seeks in every shard. */
  #readRange<Result>(
    range: KeyRange,
    options: ReadOptions,
    read: (at: number, context: DatabaseContext) => Result | Promise<Result>,
  ): Promise<Result> {
    const { clock } = this.#config;
    return this.atVersion({ ...options, range }, (at, context) => {
      const mustWait = !isPlaced(context.placed) && clock.isTurnSpent?.(clock.monotonicMs());
      if (mustWait !== true) return read(at, context);
      const hold = this.#replica.hold(readHolder, { version: at, range, isEarly: true });
      return clock.yield()
        .then(() => hold.isEnded ? this.#readRange(range, options, read) : read(at, context))
        .finally(() => hold.release());
    });
  }

  run(command: Command, options: WriteOptions): Promise<CommandResult> {
    const refusal = commandGate(command, this.#config.mark);
    if (refusal !== undefined) return Promise.reject(refusal);
    return command.kind === "transaction"
      ? this.#transactions.run(command, options)
      : this.#writer.run(command, options);
  }

  lease(request: LeaseRequest, options: { readonly deadlineMs: number }): Promise<LeaseResult> {
    return this.#writer.lease(request, options);
  }

  /** Returns whether a request has an idempotency record. @param key The first key of its command. */
  remembers(
    key: string,
    options: { readonly id: Uint8Array; readonly deadlineMs: number },
  ): Promise<boolean> {
    return this.withRepair(
      options,
      (context) => dispatch(remembersRead, { key, id: options.id }, context),
    );
  }

  /** Returns the idempotency record of a request. */
  recordOf(
    key: string,
    options: { readonly id: Uint8Array; readonly deadlineMs: number },
  ): Promise<StoreValue | undefined> {
    return this.withRepair(
      options,
      (context) => dispatch(recordRead, { key, id: options.id }, context),
    );
  }

  batch(
    operations: readonly BatchOperation[],
    options: BatchOptions,
  ): Promise<readonly BatchOperationResult[]> {
    return this.#writer.batch(operations, options);
  }

  chooseNumberings(
    numberings: Numberings,
    { deadlineMs }: { readonly deadlineMs: number },
  ): Promise<readonly (number | undefined)[]> {
    return chooseNumberings(numberings, this.#numberingRecords(deadlineMs));
  }

  hasResults(
    operations: readonly NumberedOperation[],
    { deadlineMs }: { readonly deadlineMs: number },
  ): Promise<readonly (boolean | undefined)[]> {
    return hasResults(operations, this.#numberingRecords(deadlineMs));
  }

  #numberingRecords(deadlineMs: number): NumberingRecords {
    return {
      clock: this.#config.clock,
      version: this.#config.mark?.version ?? 0,
      recall: async (key, request) => {
        const record = await this.recordOf(key, { id: request.id, deadlineMs });
        return recordedResult(record, request, versionNowOf(this.#config.replica));
      },
      run: (command, request) => this.#writer.run(command, { request, deadlineMs }),
    };
  }

  /** Returns a closed version that is as fresh as the options require. */
  fresh(options: GateOptions): number | Promise<number> {
    try {
      return this.#config.gate.version(options);
    } catch (error) {
      throw toShardError(error);
    }
  }

  /** Pins a snapshot. */
  hold(holder: SnapshotHolder, options?: HoldOptions): SnapshotHold {
    try {
      if (options?.onEnded === undefined) return this.#replica.hold(holder, options);
      const onEnded = (): void => options.onEnded?.(this.#isOperatorReleasing);
      return this.#replica.hold(holder, { ...options, onEnded });
    } catch (error) {
      throw toShardError(error);
    }
  }

  reach(version: number, options: GateOptions): Promise<void> {
    return this.#attempt(options, () => this.#versions.waitUntilClosed(version, options));
  }

  history(key: string, options: HistoryOptions): Promise<KeyHistory> {
    const { freshness, limit, sizeBytesMax, before, withoutValues } = options;
    const request = { key, freshness, limit, sizeBytesMax, before, withoutValues };
    return this.withRepair(options, (context) => dispatch(historyRead, request, context));
  }

  watch(request: WatchRequest): Watch {
    const refusal = this.#config.serving.refusal("watch");
    if (refusal !== undefined) throw refusal;
    const { from } = request;
    if (from !== undefined) {
      checkKept(this.abandoned, from);
      // The next event could be an expiry at a version that a restore has discarded, from which no watch can resume.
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
    return holdersOf(this.#replica, this.#clock.monotonicMs(), this.#config.history);
  }

  releaseHolder(id: string): boolean {
    this.#isOperatorReleasing = true;
    try {
      return /^\d{1,15}$/.test(id) && this.#replica.endHold(Number(id));
    } finally {
      this.#isOperatorReleasing = false;
    }
  }

  /** Reads several keys at one version. At the first cache miss, it loads the blocks of all keys and restarts. */
  #readKeys<Result>(
    options: ReadOptions & { readonly keys: readonly string[] },
    read: (at: number, context: DatabaseContext) => Result | Promise<Result>,
  ): Promise<Result> {
    return this.atVersion(
      options,
      (version, context) =>
        tryGets((cached) => read(version, { ...context, cached }), async () => {
          const keys = options.keys.map((key) => treeKeyOf(key));
          using _pins = await prefetchKeys(this.#replica, keys, {
            ...context,
            version,
            sizeBytesMax: this.#config.resultSizeBytesMax,
          });
          this.#config.checkServing?.();
          return await this.#versions.withVersion(options, (at) => read(at, context));
        }),
    );
  }

  /** Evaluates a read-only transaction without the log. With `budgetBytes`, it uses only cached local data. */
  #readTransaction(
    command: Extract<Command, { kind: "transaction" }>,
    options: Pick<ReadOptions & WriteOptions, "deadlineMs" | "at" | "budgetBytes">,
    limitBytes: number = readsSizeBytesMax,
  ): Promise<CommandResult> {
    const { reads: keys } = footprint(command);
    const sizeBytesMax = Math.min(limitBytes, this.#config.resultSizeBytesMax ?? Infinity);
    if (options.budgetBytes !== undefined) {
      const giveUp = (): Promise<CommandResult> =>
        Promise.resolve({
          outcome: "invalid",
          key: keys[0],
          reason: "the values are not in memory",
        });
      if (isPlaced(this.#config.placed)) return giveUp();
      const request = { command, keys, sizeBytesMax: Math.min(sizeBytesMax, options.budgetBytes) };
      return this.atVersion(
        { ...options, keys },
        (at, context) =>
          tryGets(
            (cached) => dispatch(transactionRead, { ...request, at }, { ...context, cached }),
            giveUp,
          ),
      );
    }
    return this.#readKeys(
      { ...options, keys },
      (at, context) => dispatch(transactionRead, { command, keys, at, sizeBytesMax }, context),
    );
  }

  #context({ deadlineMs, onStep }: ReadLimits): DatabaseContext {
    const { replica, gate, clock, placed } = this.#config;
    return { replica, gate, clock, placed, deadlineMs, onStep };
  }
}
