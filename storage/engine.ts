/**
 * The engine: one replica's data on one disk, as versioned keys in a log-structured merge tree.
 *
 * A state machine above applies log entries: it writes, commits each entry, and reads at versions. Below
 * are the memtables, the tree's files, and two lanes of background work that turn the one into the
 * other. The engine has no log: entries above `durableIndex` are applied again after a crash.
 *
 * Invariants:
 *
 *  1. What is visible at a committed version never changes while that version can be read.
 *  2. After a fatal failure nothing is read or written any more.
 *  3. `durableIndex` counts only what a power cut cannot take back.
 *
 * @module
 */
import { type AdmissionOptions, admitWriter } from "./lsm/admission.ts";
import type { AppliedState } from "./mvcc/applied_state.ts";
import { WorkLane } from "./reads/background.ts";
import type { Drop } from "./model/catalog.ts";
import { type CheckProgress, type CheckReport, checkTree } from "./lsm/check.ts";
import { Compactor } from "./compaction/compactor.ts";
import type { VacuumOutcome, VacuumRequest } from "./compaction/vacuum.ts";
import {
  type VacuumReport,
  vacuumReport,
  type VacuumReportRequest,
} from "./compaction/vacuum_report.ts";
import { EntryKind, type FoundEntry, versionMax } from "./model/cursor.ts";
import {
  entriesIn,
  hasWritesIn,
  isVacant,
  openCursor,
  type RangeSpan,
  rawEntriesIn,
  type ResumedSpan,
  runsInside,
  searchMemory,
  searchTables,
  versionsInSteps,
  type VersionSpan,
  type VersionWalk,
} from "./lsm/engine_reads.ts";
import { type EngineSnapshot, takeSnapshot } from "./transfer/engine_snapshot.ts";
import { type EngineStatistics, engineStatistics } from "./engine_statistics.ts";
import { invariant, type JobState, JobTracker, Semaphore, Slices, type Steps } from "./env/mod.ts";
import { isSyncFailure, StorageError } from "./model/errors.ts";
import { flushOnce } from "./lsm/flush_job.ts";
import { flushBacklog, isSpillDue, spill, spillOnce } from "./lsm/spill.ts";
import type { WorkspaceTurn } from "./memtable/workspace.ts";
import { SstableCursor } from "./reads/sstable_cursor.ts";
import { type StoredEntryWalk, walkStoredEntries } from "./reads/stored_entries.ts";
import { type Horizons, indexSpace } from "./model/key_space.ts";
import { type Lifecycle, repeated } from "./model/lifecycle.ts";
import { treeOptions, type VacuumOptions } from "./model/options.ts";
import type { ReadPolicy } from "./cache/read_policy.ts";
import type { Memtables, WriteObserver, WriteTally } from "./memtable/memtables.ts";
import { dropsInside, hiddenThrough, hidesAll, isPassed } from "./mvcc/drops.ts";
import { expiryOf } from "./mvcc/expiry.ts";
import {
  checkReadable,
  coveringRule,
  horizonOf,
  horizonOver,
  ruleOf,
  type TreeRange,
} from "./mvcc/retention.ts";
import {
  type HoldRequest,
  type Snapshot,
  type SnapshotHolder,
  SnapshotRegistry,
} from "./mvcc/snapshot.ts";
import { VisibleCursor, type VisibleRange } from "./reads/visible_cursor.ts";
import {
  checkGiver,
  type ContentEntry,
  type ContentRequest,
  readPiece,
} from "./mvcc/range_content.ts";
import {
  type Bounds,
  bytesInTable,
  type MeasuredRange,
  passedCountMax,
  type RangeSize,
  rangeSize,
} from "./reads/range_size.ts";
import { type RangeUsage, rangeUsage, type UsageRequest } from "./lsm/range_usage.ts";
import { recentEntriesIn } from "./lsm/recent_entries.ts";
import { bordersIn, Draws, type SampleRequest } from "./lsm/sampling.ts";
import { type EngineSnapshotSink, SnapshotReceiver } from "./transfer/snapshot_receiver.ts";
import {
  type ContentSource,
  repairTables,
  type TableRepairOutcome,
} from "./transfer/table_repair.ts";
import { type EngineConfig, openTree, type Tree } from "./lsm/tree.ts";
import type { TreeChange, TreeFiles } from "./lsm/tree_files.ts";
import { ReadTask } from "./reads/read_task.ts";
import { blockMiss, type OrMiss, orThrow } from "./cache/block_miss.ts";
import { withBlockTally } from "./model/block_tally.ts";

/** The part of the thread that `scrub` takes. */
const scrubShare = 0.2;

/** The data that the commands of all trees together may process without a turn in the workspace. */
const sharedCommandBytes = 64 * 1_048_576;
const commandBytesMin = 1_048_576;

/** A value that was found. */
export interface FoundValue {
  /** The version that wrote it. */
  readonly version: number;
  /** A view that stays valid. Not to be modified; copy a small one that is kept for long. */
  readonly bytes: Uint8Array;
}

/** One replica's data. */
export class Engine {
  readonly #tree: Tree;
  readonly #lifecycle: Lifecycle;
  readonly #files: TreeFiles;
  readonly #memtables: Memtables;
  readonly #snapshots = new SnapshotRegistry();
  readonly #compactor: Compactor;
  readonly #draws: Draws;
  readonly #flushLane: WorkLane;
  readonly #compactionLane: WorkLane;
  readonly #lanes: readonly WorkLane[];
  readonly #requestedVacuum = new JobTracker();
  readonly #receiver: SnapshotReceiver;
  #isReplacing = false;
  /** Serializes repairs and replacements of the tree: each pauses the lanes. */
  readonly #replacing = new Semaphore(1);
  #closing: Promise<void> | undefined;

  private constructor(tree: Tree) {
    const { files, memtables, lifecycle } = tree;
    this.#tree = tree;
    this.#files = files;
    this.#memtables = memtables;
    this.#lifecycle = lifecycle;
    this.#compactor = new Compactor(tree);
    this.#draws = new Draws(tree);
    const lane = (name: string, step: () => Promise<boolean>) => new WorkLane({ name, step }, tree);
    this.#flushLane = lane("flush", () => this.#flushOnce());
    this.#compactionLane = lane("compaction", () => this.#compactor.step());
    this.#lanes = [this.#flushLane, this.#compactionLane];
    this.#receiver = new SnapshotReceiver(
      tree,
      (change) => this.#replacing.run(() => this.#replaceBy(change)),
    );
    memtables.onFreeze = () => this.#flushLane.wake();
    lifecycle.onFailure = (error) => {
      for (const one of this.#lanes) one.halt();
      files.halt();
      tree.onFatal(error);
    };
  }

  /**
   * Opens a tree; makes an empty one if there is none.
   *
   * @throws {StorageError} `corruption`, `unsupported_format`, `disk_full`, `io`, `sync_failed`.
   */
  static async open(config: EngineConfig): Promise<Engine> {
    const engine = new Engine(await openTree(config));
    if (config.isReadOnly !== true) engine.#compactionLane.wake();
    return engine;
  }

  /** The state as of the last commit; after opening, as of the last flush before. */
  get applied(): AppliedState {
    return this.#memtables.applied;
  }

  /** The index of the last entry that a power cut cannot take back. */
  get durableIndex(): number {
    return this.#files.applied.index;
  }

  /** Decides whether table reads may block the thread. */
  get readPolicy(): ReadPolicy {
    return this.#tree.readPolicy;
  }

  /** Bytes of all tables. */
  get tableSizeBytes(): number {
    return this.#files.tables.reduce((total, { meta }) => total + meta.sizeBytes, 0);
  }

  /** Events since the engine was opened. */
  get counters(): Readonly<Tree["counters"]> {
    return this.#tree.counters;
  }

  /** True while a table's file is open. A cursor, a snapshot, a check or a scrub may outlast `close`. */
  get hasOpenTables(): boolean {
    return this.#files.hasOpenTables;
  }

  /** The failure that holds up writes, flushes or compactions, or the damage of a table; undefined for none. */
  get failure(): StorageError | undefined {
    return this.#lifecycle.refusal ?? this.#flushLane.failure ?? this.#compactionLane.failure ??
      this.damage ?? this.#tree.headroom?.shortage;
  }

  /** The damage of a table that a read or a merge has met, including unreadable blocks; undefined if none is known. */
  get damage(): StorageError | undefined {
    const isDamage = (error?: StorageError) => error?.code === "corruption";
    return this.#files.damage ?? this.#lanes.map(({ failure }) => failure).find(isDamage);
  }

  /** The background jobs. A requested VACUUM counts as failed until another one succeeds. */
  get jobs(): Readonly<Record<"flush" | "compaction" | "vacuum" | "removal", JobState>> {
    const failure = this.#compactor.autovacuumFailure ?? this.#requestedVacuum.failure;
    return {
      flush: this.#flushLane.job,
      compaction: this.#compactionLane.job,
      vacuum: { failure },
      removal: this.#files.removalJob,
    };
  }

  /** Uncompressed size of all writes since the tree was opened, except locks. */
  get writtenBytes(): number {
    return this.#memtables.writtenBytes;
  }

  /** Bytes that are applied and not in a table yet. */
  get memtableSizeBytes(): number {
    return this.#memtables.active.sizeBytes + this.#memtables.frozenBytes;
  }

  /**
   * Sets the part of `memtableSizeBytesMax` at which a memtable is flushed, above 0 and up to 1. Replicas
   * hold the same: with the same part they would all flush in the same moment.
   */
  set memtableFullFraction(fraction: number) {
    invariant(fraction > 0 && fraction <= 1, () => `A memtable is full at a part: ${fraction}`);
    this.#memtables.fullFraction = fraction;
  }

  /** The horizons that VACUUM goes by: those of the last flush. */
  get durableHorizons(): Horizons {
    return this.#files.applied.horizons;
  }

  /**
   * Adds a write of the entry that is being applied. Reads see it at once; `commit`, `retract` or `suspend`
   * must follow in the same turn.
   *
   * @param key A tree key: see `key_space.ts`.
   * @param version Above that of every entry committed before; per key not falling. A second write of
   * the same key and version replaces the first.
   * @param source Copied from `start` to `end`.
   * @throws {StorageError} `closed`.
   */
  write(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    this.#lifecycle.check();
    invariant(!this.#isReplacing, "Nothing is applied while a snapshot is installed");
    this.#memtables.write(key, version, kind, source, start, end);
  }

  /**
   * Adds a write at or below the last version: of a key that was not written since, and that nobody could read
   * at that version until now.
   *
   * @throws {StorageError} `closed`.
   */
  writeLate(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    this.#lifecycle.check();
    invariant(!this.#isReplacing, "Nothing is applied while a snapshot is installed");
    this.#memtables.writeLate(key, version, kind, source, start, end);
  }

  /** Runs a step of applying an entry. A restart would repeat its reads, so they bring the next flush closer. */
  applying<Result>(step: () => Result): Result {
    // While either job fails, further flushes would only pile up, in memory or in level 0.
    if (this.#flushLane.failure ?? this.#compactionLane.failure) return step();
    return withBlockTally(this.#memtables.reads, step);
  }

  /** Has reads heed the drops of the entry that is being applied, until its `commit` or `retract`. */
  heedDrops(drops: readonly Drop[]): void {
    this.#memtables.drops = drops;
  }

  /**
   * Hides the entry that is being applied from readers until `resume`, so that other work can run. Its late writes
   * are not hidden: the caller keeps readers away from those keys, as it did before the entry.
   */
  suspend(): void {
    this.#memtables.suspend();
  }

  get isSuspended(): boolean {
    return this.#memtables.isSuspended;
  }

  /** Continues a suspended entry. */
  resume(): void {
    this.#memtables.resume();
  }

  /** Returns whether the entry that is being applied has so many writes in memory that it should `spill`. */
  isSpillDue(): boolean {
    return isSpillDue(this.#tree, this.#flushLane);
  }

  /**
   * Moves the writes of the suspended entry to disk. Until that is done, the entry may be resumed only to `retract` it.
   *
   * @throws {StorageError} `disk_full`, `io` if flushes fail and the entry cannot go on in memory; `closed`.
   */
  spill(): Promise<void> {
    return spill(this.#tree, this.#flushLane);
  }

  /** Queues for the thread's workspace, if a command has processed enough bytes to need it. */
  enterWorkspace(commandBytes: number): WorkspaceTurn | undefined {
    const { workspace, treeCount } = this.#tree.memory;
    const isLarge = commandBytes >= Math.max(commandBytesMin, sharedCommandBytes / treeCount);
    return isLarge ? workspace.enter() : undefined;
  }

  /**
   * Returns a promise while flushes are so far behind that even an admitted entry must wait; ask again after it.
   * Admission alone does not bound memory, because any number of admitted entries may still be unapplied.
   */
  flushBacklog(): Promise<void> | undefined {
    return flushBacklog(this.#tree, this.#flushLane);
  }

  /** Ends an applied entry. @param state Kept: not to be changed. @throws {StorageError} `closed`. */
  commit(state: AppliedState): void {
    this.#lifecycle.check();
    invariant(!this.#isReplacing, "Nothing is applied while a snapshot is installed");
    this.#memtables.commit(state);
  }

  /**
   * Takes back the writes since the last `commit`: the entry met damage on its way, and can be applied
   * again from its start.
   */
  retract(): void {
    if (this.#closing !== undefined) return;
    if (this.#memtables.entrySpillCount > 0) this.#files.stage([]);
    this.#memtables.retract();
    // A spill or a repair may wait for this entry.
    this.#lifecycle.notify();
  }

  /**
   * Returns the newest value of a key at or below a version; undefined if there is none, a
   * tombstone, or a value that has expired or was dropped at that version.
   *
   * Below the key's horizon it finds only versions that a counting rule has surely kept.
   *
   * @throws {StorageError} `version_vacuumed`, `corruption`, `io`, `closed`.
   */
  get(key: string, version: number): FoundValue | undefined {
    return orThrow(this.getOr(key, version, blockMiss));
  }

  /** For `ReadTask`: as `get`, but returns `ifCold` where that would abort the read. */
  getOr<Cold extends symbol>(
    key: string,
    version: number,
    ifCold: Cold,
  ): FoundValue | undefined | Cold {
    const found = this.#searchLive(key, version);
    if (found === blockMiss) return ifCold;
    if (found === undefined) return undefined;
    const bytes = found.source.subarray(found.valueStart, found.valueEnd);
    return { version: found.version, bytes };
  }

  /** As `get`, but returns the place of the value in its buffer, which saves creating a view. */
  locate(key: string, version: number): FoundEntry | undefined {
    return orThrow(this.#searchLive(key, version));
  }

  /**
   * Returns the live values of many keys, as far as the memtables and key caches have them. It reads no file, and
   * returns undefined for any other key, and nothing below a horizon.
   *
   * @throws {StorageError} `closed`.
   */
  locateCached(keys: readonly string[], version: number): (FoundEntry | undefined)[] {
    this.#lifecycle.check();
    if (version < this.#memtables.largestHorizon) return [];
    return searchMemory(this.#tree, keys, this.#visible(version))
      .map((found, place) => this.#ifLive(keys[place], version, found));
  }

  #searchLive(key: string, version: number): OrMiss<FoundEntry | undefined> {
    const found = this.#search(key, version);
    if (found === blockMiss) return blockMiss;
    if (version < this.#memtables.largestHorizon) this.#checkEntry(key, version, found);
    return this.#ifLive(key, version, found);
  }

  #ifLive(key: string, version: number, found: FoundEntry | undefined): FoundEntry | undefined {
    if (found === undefined || found.kind === EntryKind.tombstone) return undefined;
    if (this.#expiryOf(key, found) <= version) return undefined;
    const { drops } = this.#memtables;
    if (drops.length > 0 && found.version <= hiddenThrough(drops, key, version)) return undefined;
    return found;
  }

  /**
   * Returns the newest entry of a key at or below a version, tombstones, expired and dropped values included.
   * Entries that the key's horizon has passed may be gone or not.
   *
   * @throws {StorageError} `corruption`, `io`, `closed`.
   */
  entry(key: string, version: number): FoundEntry | undefined {
    return orThrow(this.#search(key, version));
  }

  #search(key: string, version: number): OrMiss<FoundEntry | undefined> {
    this.#lifecycle.check();
    const visible = this.#visible(version);
    let found = this.#memtables.active.get(key, visible);
    for (const { memtable } of this.#memtables.frozen) {
      if (found !== undefined) return found;
      found = memtable.get(key, version);
    }
    return found ?? searchTables(this.#files.readable, key, visible);
  }

  /**
   * Yields the entries of a key, newest first, from a version down: values, tombstones, expired and
   * dropped values. Entries below the key's horizon may be missing. An entry is valid until the next step.
   *
   * @throws {StorageError} `corruption`, `io`, `closed`; so do its steps.
   */
  versions(key: string, from: number): Iterable<FoundEntry> {
    this.#lifecycle.check();
    return this.#entriesOf(key, from);
  }

  /** As `versions`, for committed entries. Yields undefined instead of blocking on a slow disk. */
  versionsInSteps(key: string, walk: VersionWalk): Iterable<FoundEntry | undefined> {
    this.#lifecycle.check();
    return versionsInSteps(this.#tree, key, walk);
  }

  /**
   * Yields all entries of a span of versions in the order of keys, those of a key oldest first; undefined now and
   * then while it passes others. It shows the tree as it is at the first step, whatever happens to it later.
   *
   * @throws {StorageError} `corruption`, `io`, `closed`, from its steps.
   */
  *entries(span: VersionSpan): Generator<ContentEntry | undefined, void, undefined> {
    this.#lifecycle.check();
    const through = Math.min(span.through, this.#memtables.newestVersion);
    using opened = openCursor(
      this.#tree,
      { start: "", end: undefined },
      { after: span.after, isFullScan: span.after === 0 },
    );
    yield* entriesIn(opened.inner, { ...span, through });
  }

  /**
   * Yields the entries of a range in a span of closed versions, some at a time and in no order. It ignores horizons and
   * drops. The caller pauses its task after each step.
   *
   * @throws {StorageError} `corruption`, `io`, `closed`, from its steps.
   */
  *recentEntries(span: RangeSpan): Generator<readonly ContentEntry[], void, undefined> {
    this.#lifecycle.check();
    for (const entries of recentEntriesIn(this.#tree, span)) {
      yield entries;
      this.#lifecycle.check();
    }
  }

  /**
   * Returns whether a range has a value or a tombstone in a span of versions, as of the first step. It skips older
   * tables, and ignores drops.
   *
   * @throws {StorageError} `version_vacuumed`, `corruption`, `io`, `closed`, from its steps.
   */
  *hasWrites(span: RangeSpan): Steps<boolean> {
    this.#lifecycle.check();
    this.#checkRange(span.after, span);
    return yield* hasWritesIn(this.#tree, span);
  }

  /**
   * Yields the values and tombstones of a range by key, newest first, each valid until the next step; undefined instead
   * of blocking on a slow disk. Those outside the span of versions may be left out. It ignores drops.
   *
   * @throws {StorageError} `version_vacuumed`, `corruption`, `io`, `closed`, from its steps.
   */
  *rawEntries(span: ResumedSpan): ReturnType<typeof rawEntriesIn> {
    this.#lifecycle.check();
    this.#checkRange(span.after, span);
    for (const entry of rawEntriesIn(this.#tree, span)) {
      yield entry;
      this.#lifecycle.check();
    }
  }

  /**
   * Returns a cursor over the live values of a range as they are now, at or below a version, without
   * those that have expired or were dropped at it. It goes on showing exactly that, whatever is written, flushed,
   * compacted or vacuumed meanwhile, and must be closed.
   *
   * @throws {StorageError} `version_vacuumed`, `corruption`, `io`, `closed`; so do its steps.
   */
  cursor(range: VisibleRange): VisibleCursor {
    this.#lifecycle.check();
    // Entries of an index have the horizons of their keys. Their reader holds those.
    if (range.start[0] !== indexSpace) this.#checkRange(range.version, range);
    const drops = dropsInside(this.#memtables.drops, range)
      .filter(({ version }) => version <= range.version);
    const { inner, [Symbol.dispose]: release } = openCursor(this.#tree, range, {
      drops,
      takesOutlines: true,
    });
    try {
      return new VisibleCursor(inner, {
        // A list opens a cursor in every shard, and spreading `range` would cost more than the seek.
        start: range.start,
        end: range.end,
        reverse: range.reverse,
        pauseAfterCount: range.pauseAfterCount,
        task: range.task,
        defersLargeValues: range.defersLargeValues,
        // Later writes must not show.
        version: Math.min(range.version, this.#memtables.newestVersion),
        expiryFlag: this.#tree.options.table.expiryFlag,
        expiryVersion: range.version,
        drops,
        skipping: {
          ranges: this.#memtables.deadRanges,
          writtenKeys: this.#memtables.trackWrites(),
        },
        release,
      });
    } catch (error) {
      release();
      throw error;
    }
  }

  /**
   * Returns the live keys and the bytes of a range as it is now: exact for a few keys, else an estimate.
   *
   * @throws {StorageError} `corruption`, `io`, `closed`.
   */
  sizeOf({ start, end, isRough }: MeasuredRange): RangeSize {
    const { all: memtables, drops, newestVersion, largestHorizon } = this.#memtables;
    const range = { start, end, isRough };
    const version = Math.max(newestVersion, largestHorizon);
    this.#lifecycle.check();
    return rangeSize(range, {
      live: () => this.cursor({ start, end, version, pauseAfterCount: passedCountMax }),
      memtables,
      drops,
      runs: () =>
        runsInside(this.#files.readable, range)
          .map(({ tables }) => tables.filter(({ meta }) => !hidesAll(drops, meta, versionMax))),
    });
  }

  /**
   * Returns true if no key with a prefix has an entry, of any version or kind. Repeating the question costs far less
   * than a cursor.
   *
   * @throws {StorageError} `corruption`, `io`, `closed`.
   */
  isVacant(prefix: string): boolean {
    this.#lifecycle.check();
    return isVacant(this.#tree, prefix);
  }

  /**
   * Returns the bytes that a range takes in tables and memtables, with all that VACUUM has not dropped yet.
   *
   * @throws {StorageError} `corruption`, `io`, `closed`.
   */
  bytesOf(range: Bounds): number {
    this.#lifecycle.check();
    let sizeBytes = 0;
    for (const one of this.#memtables.all) sizeBytes += one.bytesBetween(range.start, range.end);
    for (const { tables } of runsInside(this.#files.readable, range)) {
      for (const table of tables) sizeBytes += bytesInTable(table, range);
    }
    return Math.round(sizeBytes);
  }

  /** Measures the bytes of ranges that a read can still reach. @throws {StorageError} `corruption`, `io`, `closed`. */
  usageOf(request: UsageRequest): Promise<RangeUsage> {
    return rangeUsage(this.#tree, request);
  }

  /** Returns the first key of a range that has an entry, of any version or kind. @throws {StorageError} As a cursor. */
  firstKeyIn(range: Bounds): string | undefined {
    this.#lifecycle.check();
    using opened = openCursor(this.#tree, range, { takesOutlines: true });
    const { inner } = opened;
    inner.seek(range.start, versionMax);
    return inner.isValid && inner.key < range.end ? inner.key : undefined;
  }

  /** Sets the one observer of the tree's changes, until the result is disposed. */
  observeWrites(observer: WriteObserver): Disposable {
    const memtables = this.#memtables;
    memtables.observer = observer;
    return {
      [Symbol.dispose]() {
        if (memtables.observer === observer) memtables.observer = undefined;
      },
    };
  }

  /**
   * Estimates the uncompressed size of the entries above a version, without reading any. It assumes that each table,
   * and the memtables, were written at an even rate.
   */
  bytesAfter(version: number): number {
    const shareOf = (oldest: number, newest: number): number =>
      newest <= version ? 0 : (newest - version) / (newest - Math.min(version, oldest));
    let sizeBytes = 0;
    let flushedVersion: number | undefined;
    for (const { meta } of this.#files.tables) {
      sizeBytes += meta.payloadBytes * shareOf(meta.oldestVersion, meta.newestVersion);
      flushedVersion = Math.max(flushedVersion ?? 0, meta.newestVersion);
    }
    const share = shareOf(flushedVersion ?? version, this.#memtables.newestVersion);
    return Math.round(sizeBytes + share * this.memtableSizeBytes);
  }

  /**
   * Draws a sample of a range. Returns the number of blocks that could not be read.
   *
   * @throws {StorageError} `closed`. @throws The reason of the signal.
   */
  async sample(request: SampleRequest): Promise<number> {
    this.#lifecycle.check();
    return await this.#draws.run(request);
  }

  /** Returns keys that cut a range into small parts: the ends of up to so many blocks. */
  async borders(range: Bounds, countMax: number): Promise<string[]> {
    this.#lifecycle.check();
    return await bordersIn(this.#tree, range, countMax);
  }

  /** Divides a range into consecutive parts, in each of which `tableCount` tables end. Reads nothing from disk. */
  divide({ start, end }: Bounds, tableCount: number): Bounds[] {
    const keys = this.#files.tables.map(({ meta }) => meta.largestKey)
      .filter((key) => key > start && key < end).sort();
    const starts = [start, ...new Set(keys.filter((_, at) => (at + 1) % tableCount === 0))];
    return starts.map((start, at) => ({ start, end: starts[at + 1] ?? end }));
  }

  /** Counts the writes under a prefix of tree keys from now on. */
  tallyWrites(prefix: string): WriteTally {
    return this.#memtables.tallyWrites(prefix);
  }

  /** Returns the oldest version at which all keys of [start, end) can be read. */
  horizonOver(start: string, end: string | undefined): number {
    return horizonOver(this.applied.horizons, start, end);
  }

  /**
   * Keeps a version readable until it is released or ended: for a range of tree keys, or for all.
   *
   * @throws {StorageError} `version_vacuumed`, `closed`.
   */
  hold(request: HoldRequest): Snapshot {
    this.#lifecycle.check();
    const { horizons } = this.applied;
    const { range, version } = request;
    if (range === undefined) checkReadable(version, horizons.userVersion);
    else this.#checkRange(version, range);
    const isNarrow = range !== undefined && request.readsChanges !== true &&
      coveringRule(horizons, range) !== undefined;
    const heldSinceMs = this.#tree.clock.monotonicMs();
    return this.#snapshots.hold(request, { heldSinceMs, isNarrow });
  }

  /**
   * Adapts the holds to changed rules: one under a rule that is gone keeps the watermark back, or ends
   * if it comes too late for that.
   *
   * @param horizons The oldest versions that can be held from now on; perhaps not applied yet.
   */
  reviewHolds(horizons: Horizons): void {
    this.#snapshots.review({
      horizonOver: ({ start, end }) => horizonOver(horizons, start, end),
      isCovered: (range) => coveringRule(horizons, range) !== undefined,
    });
  }

  /** Ends a hold in its holder's place, and notifies the holder. @returns Whether there was one. */
  endHold(id: number): boolean {
    return this.#snapshots.end(id);
  }

  /** Returns all holds, oldest version first. */
  holders(): SnapshotHolder[] {
    return this.#snapshots.holders();
  }

  /** Returns the oldest version that keeps the watermark back; undefined if none does. */
  oldestHeldVersion(): number | undefined {
    return this.#snapshots.oldestVersion();
  }

  /** Returns the oldest version that is held of keys with a prefix; undefined if none is. */
  oldestHeldVersionIn(prefix: string): number | undefined {
    return this.#snapshots.oldestVersionIn(prefix);
  }

  /**
   * Tells whether more may be applied: `undefined` if so, else a promise that resolves when the writer
   * has waited long enough.
   *
   * @throws {StorageError} `disk_full` while flushes or compactions cannot get room; another failure of
   * theirs once writes must stop and no flush can end the wait; `closed`. Thrown or rejected.
   */
  admission(options?: AdmissionOptions): Promise<void> | undefined {
    return admitWriter(this.#tree, {
      flushLane: this.#flushLane,
      compactionLane: this.#compactionLane,
    }, options);
  }

  /** Makes all applied entries durable. @throws {StorageError} As the flush, which is tried again. */
  async flush(): Promise<void> {
    this.#lifecycle.check();
    const { index } = this.applied;
    if (this.durableIndex >= index) return;
    if (this.#memtables.frozen.at(0)?.applied.index !== index) this.#memtables.freeze();
    if (this.#memtables.deferredFreeze !== undefined) {
      await this.#memtables.deferredFreeze;
      this.#lifecycle.check();
    }
    const [newest] = this.#memtables.frozen;
    this.#flushLane.retry();
    // It also leaves when another tree takes the place of this one.
    while (this.#memtables.frozen.includes(newest)) {
      const { failure, isBusy } = this.#flushLane;
      if (failure !== undefined && !isBusy) throw repeated(failure);
      await this.#lifecycle.progress;
      this.#lifecycle.check();
    }
  }

  /** Takes a snapshot of what is durable, for another node. It must be released. */
  snapshot(): EngineSnapshot {
    this.#lifecycle.check();
    return takeSnapshot(this.#files);
  }

  /**
   * Begins to receive the snapshot of another node, of which it takes the head. Gives up one begun before.
   *
   * @throws {StorageError} `corruption`, `unsupported_format`, `closed`; `disk_full` if it does not fit.
   */
  receive(head: Uint8Array): EngineSnapshotSink {
    this.#lifecycle.check();
    return this.#receiver.receive(head);
  }

  /**
   * Returns a piece of the content of a range as of an entry, for the `repair` of another replica.
   *
   * @throws {StorageError} `version_vacuumed` if it cannot tell the content as of this entry any more, or
   * not yet; `corruption`, `io`, `closed`.
   */
  content(request: ContentRequest): Uint8Array {
    this.#lifecycle.check();
    checkGiver(request, this);
    const { index, horizons } = request;
    // The receiver may have forgotten these drops.
    const drops = this.#memtables.drops.filter((drop) => horizons && isPassed(drop, horizons));
    using opened = openCursor(this.#tree, request, { drops });
    return readPiece(
      opened.inner,
      request,
      (key, version) =>
        this.#memtables.isLater(key, version, index) ||
        (drops.length > 0 && version <= hiddenThrough(drops, key, versionMax)),
    );
  }

  /**
   * Repairs the damaged blocks that reads and merges have met, with the same content of another replica.
   * Merges wait meanwhile; all else goes on.
   *
   * @param ask Gets the answer of `content` from another replica.
   * @throws {StorageError} `corruption`, `disk_full`, `io`: the tree is as it was; `closed`. @throws What
   * `ask` throws.
   */
  repair(ask: ContentSource): Promise<TableRepairOutcome> {
    return this.#replacing.run(() => this.#repair(ask));
  }

  /** Reads every byte of every live file and reports what is wrong. */
  async check(onProgress?: (progress: CheckProgress) => void): Promise<CheckReport> {
    this.#lifecycle.check();
    const { disk, clock, directory } = this.#tree;
    using _set = this.#files.current.hold();
    return await checkTree({ disk, clock, directory, onProgress }, this.#files.tables);
  }

  /**
   * Reads all tables in the background. Afterwards `damage` tells of what is wrong with them.
   *
   * @throws {StorageError} `closed`. @throws The reason of the signal.
   */
  async scrub(signal: AbortSignal): Promise<void> {
    this.#lifecycle.check();
    const slices = new Slices(this.#tree.clock, { threadShare: scrubShare, signal });
    const task = new ReadTask({ slices, check: () => this.#lifecycle.check() });
    using set = this.#files.current.hold();
    for (const table of set.tables()) for (const _ of table.scrub(task)) await task.pause();
  }

  /**
   * Gives back the space of all entries of a range that VACUUM may drop as of the last flush. Earlier
   * requests run first. Merged tables stay merged, however it ends. On success the replaced files
   * are gone, except those that a cursor, a snapshot, a check or a scrub still reads.
   *
   * @throws {StorageError} `disk_full`, `io`, `corruption`, `closed`.
   */
  async vacuum(request: VacuumRequest = {}): Promise<VacuumOutcome> {
    this.#lifecycle.check();
    const running = this.#compactor.vacuum.run(request, this.#compactionLane);
    const outcome = await this.#requestedVacuum.track(running);
    await this.#draws.finishOutdated();
    await this.#compactor.survey.finishReading();
    await this.#files.awaitRemovals();
    return outcome;
  }

  /** Replaces the manifest, whose old edits and compaction pointers contain deleted keys. A full disk keeps the old one. */
  async rewriteManifest(): Promise<void> {
    this.#lifecycle.check();
    const pointers = this.#files.pointers.map((_, level) => ({ level, key: "" }));
    try {
      await this.#files.install({ pointers, startsManifest: true });
    } catch (error) {
      const code = error instanceof StorageError ? error.code : undefined;
      if (isSyncFailure(error)) this.#lifecycle.fail(error);
      if (code !== "disk_full") throw error;
    }
  }

  /** Walks a range and reports what VACUUM would find. @throws {StorageError} As a cursor. */
  async vacuumReport(request: VacuumReportRequest = {}): Promise<VacuumReport> {
    this.#lifecycle.check();
    return await vacuumReport(this.#tree, request);
  }

  /** Visits the stored entries of a range, also the dead ones. @throws {StorageError} `corruption`, `io`, `closed`. */
  async walkStored(walk: StoredEntryWalk): Promise<void> {
    const { files, memtables, lifecycle, clock } = this.#tree;
    lifecycle.check();
    using set = files.current.hold();
    const sources = [
      ...memtables.cursors(),
      ...runsInside(set, walk).map(({ tables }) => new SstableCursor(tables, { fillCache: false })),
    ];
    await walkStoredEntries(walk, { sources, clock, check: () => lifecycle.check() });
  }

  /** Estimates how many bytes VACUUM would give back at some horizons: after a flush, or without one. */
  reclaimableBytes(horizons: Horizons, { isAfterFlush = true } = {}): number {
    return this.#compactor.reclaimableBytes(horizons, isAfterFlush ? "applied" : "flushed");
  }

  /**
   * Finds out how much of the tables newer entries have made dead, for autovacuum and the estimates. Call it
   * periodically. It reads nothing unless the tables have changed. Never rejects.
   */
  async surveyDead(): Promise<void> {
    if (await this.#compactor.review()) this.#compactionLane.wake();
  }

  /** Changes the options of VACUUM, starting with its next merge. */
  setVacuumOptions(options: VacuumOptions): void {
    const before = this.#tree.options;
    const names = Object.keys(options) as (keyof VacuumOptions)[];
    if (names.every((name) => options[name] === before[name])) return;
    this.#tree.options = treeOptions({ ...before, ...options });
    this.#compactionLane.wake();
  }

  /** Returns figures for metrics and status. @param wanted The horizons that a VACUUM would advance to first. */
  statistics(wanted: Horizons = this.applied.horizons): EngineStatistics {
    return engineStatistics(this.#tree, {
      wanted,
      compactor: this.#compactor,
      holders: this.#snapshots.holders(),
    });
  }

  /**
   * Waits for a running flush or compaction and gives all files back. Entries that were not flushed are
   * in the node log. Cursors are to be closed first: each keeps its files open until it is.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#lifecycle.close();
    this.#compactor.makeHaste();
    await this.#receiver.stop();
    await this.#replacing.run(() => Promise.resolve());
    for (const lane of this.#lanes) await lane.stop();
    await this.#compactor.survey.finishReading();
    await this.#files.finish();
    this.#memtables.close();
  }

  async #flushOnce(): Promise<boolean> {
    if (!await flushOnce(this.#tree) && !await spillOnce(this.#tree)) return false;
    this.#compactor.tablesChanged();
    this.#compactionLane.wake();
    return true;
  }

  async #repair(ask: ContentSource): Promise<TableRepairOutcome> {
    this.#lifecycle.check();
    let isCleared = false;
    try {
      const outcome = await repairTables({
        tree: this.#tree,
        merger: this.#compactor.merger,
        settle: () => this.#settle(),
        release: () => this.#flushLane.resume({ isCleared: false }),
      }, ask);
      // If nothing was replaced, all that a merge could not read is right again.
      isCleared = true;
      if (outcome.blockCount > 0) this.#compactor.tablesChanged();
      return outcome;
    } catch (error) {
      if (isSyncFailure(error)) this.#lifecycle.fail(error);
      throw error;
    } finally {
      this.#memtables.deadRanges.clear();
      this.#flushLane.resume({ isCleared: false });
      this.#compactionLane.resume({ isCleared });
      this.#lifecycle.notify();
    }
  }

  /** Flushes, and pauses the lanes at a time when no table is staged: a repair's tables must be older than those. */
  async #settle(): Promise<void> {
    for (;;) {
      await this.flush();
      this.#compactor.makeHaste();
      await Promise.all(this.#lanes.map((lane) => lane.pause()));
      this.#lifecycle.check();
      if (this.#files.staged.length === 0) return;
      this.#flushLane.resume({ isCleared: false });
      while (this.#memtables.entrySpillCount > 0) {
        await this.#lifecycle.progress;
        this.#lifecycle.check();
      }
    }
  }

  /** Installs a change that makes the tree another one, while nothing else works on it. */
  async #replaceBy(makeChange: () => TreeChange): Promise<void> {
    let isCleared = false;
    this.#isReplacing = true;
    this.#compactor.makeHaste();
    try {
      await Promise.all(this.#lanes.map((lane) => lane.pause()));
      this.#lifecycle.check();
      const change = makeChange();
      const { applied } = change;
      invariant(applied !== undefined, "A tree that is replaced has a state");
      const onInForce = () => {
        this.#files.stage([]);
        this.#memtables.replace(applied);
        this.#compactor.tablesChanged();
        isCleared = true;
      };
      await this.#files.install({ ...change, onInForce });
    } finally {
      this.#isReplacing = false;
      for (const lane of this.#lanes) lane.resume({ isCleared });
      this.#lifecycle.notify();
    }
    // Holds were promises about another tree.
    for (const { id } of this.#snapshots.holders()) this.#snapshots.end(id);
  }

  /** Caps the version of a read, so that it sees nothing of a suspended entry. */
  #visible(version: number): number {
    const memtables = this.#memtables;
    return memtables.isSuspended ? Math.min(version, memtables.newestVersion) : version;
  }

  /** Checks that all keys of a range can be read. @throws {StorageError} `version_vacuumed`. */
  #checkRange(version: number, { start, end }: TreeRange): void {
    // Mostly the version lies above all horizons, and this comparison is all that the question costs.
    if (version >= this.#memtables.largestHorizon) return;
    checkReadable(version, this.horizonOver(start, end));
  }

  /** Checks an entry that was found below some horizon. @throws {StorageError} `version_vacuumed`. */
  #checkEntry(key: string, version: number, found: FoundEntry | undefined): void {
    const { horizons } = this.applied;
    const rule = ruleOf(horizons, key);
    const horizon = horizonOf(horizons, key);
    if (version >= horizon) return;
    const isCounted = rule?.countedFrom !== undefined && version >= rule.countedFrom &&
      found !== undefined && this.#isAmongNewest(key, found.version, rule.versionCount);
    // A rule that keeps one version lets go of it once it has expired.
    const isLetGo = rule?.versionCount === 1 && found !== undefined &&
      this.#expiryOf(key, found) <= horizon;
    // No rule keeps the versions of a dropped key.
    if (isCounted && found.version <= hiddenThrough(this.#memtables.drops, key, horizon)) {
      checkReadable(version, horizon);
    }
    if (!isCounted || isLetGo) checkReadable(version, horizon);
  }

  #expiryOf(key: string, { kind, source, valueStart, valueEnd }: FoundEntry): number {
    const { expiryFlag } = this.#tree.options.table;
    return expiryOf(key, kind, source, valueStart, valueEnd, expiryFlag);
  }

  /** Tells whether a key has fewer than `count` entries above a version. */
  #isAmongNewest(key: string, version: number, count: number): boolean {
    let newerCount = 0;
    for (const entry of this.#entriesOf(key, versionMax)) {
      if (entry.version <= version) break;
      if (++newerCount === count) return false;
    }
    return true;
  }

  *#entriesOf(key: string, from: number): Generator<FoundEntry, void, undefined> {
    // The next possible key has a zero byte more at its end.
    using opened = openCursor(this.#tree, { start: key, end: `${key}\0` });
    const { inner } = opened;
    for (inner.seek(key, this.#visible(from)); inner.isValid && inner.key === key; inner.next()) {
      yield inner;
    }
  }
}
