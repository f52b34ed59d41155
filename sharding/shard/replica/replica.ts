/**
 * One replica: the tree of a shard on this node, behind the StateMachine that its group drives.
 *
 * ```
 * group closes a batch ─▶ sealHeader: versions, window end, watermark
 * entry is committed   ─▶ apply:      commands in order ─▶ tree, change record, remembered requests
 *                                     then Engine.commit: index, versions and horizons in one step
 * readers              ─▶ the tree, at the closed version or under a held snapshot
 * ```
 *
 * The **closed version** is what nothing will commit at or below any more (`replica_versions.ts`). On a
 * leader it follows the time, so that a value's time passes for a linearizable read though nobody
 * writes; a follower has it from its leader, as a note.
 *
 * Invariants:
 *
 *  1. No horizon ever falls, passes a held snapshot that it concerns, or passes the version that was
 *     newest when it was drawn: so the newest state can always be held.
 *  2. A hold is granted only at or above the largest horizons ever drawn, applied or not.
 *  3. Versions are drawn by a leader only, and above every version that was closed before its term.
 *  4. Entries are applied in log order, each once on top of what the manifest holds.
 *  5. The closed version never falls, over restarts and leaders too, and lies below the versions of all
 *     that is sealed and not applied.
 *  6. A hold that an applied horizon has passed is ended: on a follower the horizons are another's.
 *  7. An entry that meets damaged bytes leaves no write behind. Applied again, it must not read its own.
 *  8. Between two slices of an entry, readers see the tree, the locks and the versions as they were before it.
 *
 * @module
 */
import type {
  CommittedEntry,
  EntryId,
  EntryPrefetch,
  PreparedHeader,
  SnapshotSink,
  SnapshotSource,
  StateMachine,
} from "../../../consensus/mod.ts";
import { type Clock, finishSteps, invariant, type Steps } from "../../../storage/env/mod.ts";
import {
  type AppliedState,
  type Catalog,
  emptyCatalog,
  type Engine,
  hasExactIndexes,
  horizonOver,
  type Horizons,
  isCorruption,
  type ReadPolicy,
  type SnapshotHolder as TreeHolder,
  StorageError,
} from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import { type AppliedEntry, Applier, type ApplyCounts } from "../commands/apply.ts";
import { withoutSpentSettings } from "../model/catalog_journal.ts";
import type { AbandonedSpan } from "../model/abandoned_span.ts";
import type { AppliedChange } from "../commands/commit.ts";
import type { AppliedResult } from "../model/command_result.ts";
import type { HoldOptions, SnapshotHold, SnapshotHolder } from "../api/database.ts";
import {
  type EntryHeader,
  entryHeaderSizeBytes,
  readEntryHeader,
  writeEntryHeader,
} from "../commands/entry_header.ts";
import { type Following, isFollowing } from "../commands/following.ts";
import type { Locks } from "../commands/locks.ts";
import {
  type ArchivedLog,
  type ArchivePosition,
  HorizonDrawing,
  type KeptHistory,
  nothingArchived,
} from "./horizon_drawing.ts";
import { type KeyRange, treeRange } from "../model/key_codec.ts";
import { decodeMachineState, encodeMachineState } from "./machine_state.ts";
import type { ReadStore, ReplicaStore } from "../model/replica_store.ts";
import { ReplicaPrefetch } from "./entry_prefetch.ts";
import type { ReplicaView } from "./replica_view.ts";
import { ReplicaVersions, type ReplicaVersionSource } from "./replica_versions.ts";
import { requestHorizon } from "../model/request_memory.ts";
import { type RuleHorizon, withoutSpentRules } from "../model/retention_rules.ts";
import { type Sample, Samples } from "../statistics/sample.ts";
import {
  emptyLifecycle,
  initialLifecycle,
  type ShardLifecycle,
  versionLimitOf,
} from "../commands/lifecycle.ts";
import { isWriteFenced } from "../model/write_fence.ts";
import type { LeaseWrite } from "../model/lease.ts";

/** The part of the tree that a replica uses. */
export type ReplicaEngine =
  & ReplicaStore
  & Partial<Pick<Engine, "readPolicy">>
  & Pick<
    Engine,
    | "applied"
    | "durableIndex"
    | "commit"
    | "retract"
    | "suspend"
    | "resume"
    | "hold"
    | "holders"
    | "endHold"
    | "oldestHeldVersion"
    | "oldestHeldVersionIn"
    | "reviewHolds"
    | "admission"
    | "flush"
    | "snapshot"
    | "receive"
  >;

/** Is told of every entry that was applied, before anybody is answered. */
export interface ReplicaObserver {
  /** True while a watch wants the changes. */
  readonly wantsChanges: boolean;
  /** @param entry `earliestDue` is the earliest expiry that was written; `Infinity` if none was. */
  applied(entry: {
    /** Values are valid only during the call. */
    readonly changes: readonly AppliedChange[];
    readonly earliestDue: number;
    readonly leaseWrites?: readonly LeaseWrite[];
  }): void;
  /** The tree has become another's: what lies between was not told. */
  restored(): void;
  /** An entry, or a raft snapshot for another member, has met damaged bytes of the tree. */
  damaged(error: StorageError): void;
}

/** Dependencies of a replica. */
export interface ReplicaConfig {
  readonly engine: ReplicaEngine;
  readonly versions: ReplicaVersionSource;
  /** Retention of keys without a rule. */
  readonly retentionMs: number;
  /** The archives of the cluster, if there may be any. */
  readonly archived?: ArchivedLog;
  readonly history?: KeptHistory;
  /** Set if a split or a merge makes this shard. */
  readonly isTarget?: boolean;
  /** Returns the oldest version that is held in the shards that serve on this node; undefined if none is. */
  heldInServing?(): number | undefined;
  /** Returns the oldest version that any node holds in placed shards; `Infinity` if none does. */
  heldInCluster?(): number;
  /** Called with `lastVersion` whenever it changes. */
  onVersion?(version: number): void;
}

const noChanges: readonly AppliedChange[] = [];

/** A {@linkcode StateMachine} over one tree. */
export class Replica implements StateMachine<AppliedResult>, ReplicaView {
  readonly headerSizeBytes = entryHeaderSizeBytes;
  /** Filled by the sampler. */
  readonly samples: Samples = new Samples();
  readonly #engine: ReplicaEngine;
  readonly #versions: ReplicaVersions;
  readonly #applier: Applier;
  readonly #drawing: HorizonDrawing;
  readonly #archived: ArchivedLog;
  /** Set if other shards have versions of the same source. */
  readonly isShared: boolean;
  /**
   * False while requests on this node go to other shards. Their holds will move here, so they count already.
   */
  isServing = true;
  /** The lifecycle of a tree that names none. */
  readonly #initialLifecycle: ShardLifecycle;
  #lifecycle: ShardLifecycle;
  readonly #heldInServing: ReplicaConfig["heldInServing"];
  readonly #onVersion: ReplicaConfig["onVersion"];
  #abandoned: AbandonedSpan | undefined;
  #following: Following | undefined;
  #observer: ReplicaObserver | undefined;
  readonly #indexUses = new Map<number, number>();
  /** The rules with which all holds were last compared. */
  #checkedRules: Horizons["rules"] | undefined;

  constructor(config: ReplicaConfig) {
    const { engine, versions: source, archived = nothingArchived } = config;
    const { windowEnd, abandoned, following, lifecycle } = decodeMachineState(
      engine.applied.machine,
    );
    this.#initialLifecycle = config.isTarget === true ? emptyLifecycle : initialLifecycle;
    this.#lifecycle = lifecycle ?? this.#initialLifecycle;
    this.#engine = engine;
    this.#heldInServing = config.heldInServing;
    this.#onVersion = config.onVersion;
    this.#abandoned = abandoned;
    this.#following = following;
    this.#archived = archived;
    this.#applier = new Applier(engine, source);
    const oldestLocked = () => Math.min(this.locks.oldestVersion, this.versionLimit + 1);
    this.isShared = source.isShared === true;
    this.#reloadLocks();
    this.#versions = new ReplicaVersions({ engine, source, windowEnd, oldestLocked });
    this.#drawing = new HorizonDrawing({
      engine,
      oldestLocked: () =>
        Math.min(oldestLocked(), this.#oldestImported, this.#comingHold ?? Infinity),
      versions: source,
      retentionMicros: Math.floor(config.retentionMs * 1_000),
      archived,
      history: config.history,
      heldInCluster: config.heldInCluster,
    });
    this.#recoverIdleSpans();
  }

  get appliedIndex(): number {
    return this.#engine.applied.index;
  }

  get appliedTerm(): number {
    return this.#engine.applied.term;
  }

  get durableIndex(): number {
    return this.#engine.durableIndex;
  }

  /** The version of the last command applied. */
  get lastVersion(): number {
    return this.#engine.applied.lastVersion;
  }

  /**
   * The closed version, as far as this replica knows. On a leader it is the version of linearizable
   * reads. While the cluster follows an archive, it is the version up to which this shard has everything.
   */
  get closedVersion(): number {
    return isFollowing(this.#following) ? this.#following.position : this.#versions.closed;
  }

  /** No entry will be applied at or below this version: single keys that nobody has locked are read at it. */
  get newestVersion(): number {
    return Math.min(this.#versions.newest, this.versionLimit);
  }

  /** The place of the shard in its life. */
  get lifecycle(): ShardLifecycle {
    return this.#lifecycle;
  }

  /** The largest version of which this shard can tell: what comes later may be in others. */
  get versionLimit(): number {
    return versionLimitOf(this.#lifecycle);
  }

  /** The versions that a restore has given up, if there was one. */
  get abandoned(): AbandonedSpan | undefined {
    return this.#abandoned;
  }

  /** The place in the archive that the cluster follows, or may begin to follow. */
  get following(): Following | undefined {
    return this.#following;
  }

  get isFollowing(): boolean {
    return isFollowing(this.#following);
  }

  get mayFollow(): boolean {
    return this.#following !== undefined;
  }

  /** The keys that transactions over several shards hold here. */
  get locks(): Locks {
    return this.#applier.locks;
  }

  /** True if the leader is known to have applied more than this replica. */
  get isBehind(): boolean {
    return this.#versions.isBehind;
  }

  /** False on a new leader that has to apply an entry of its own before it answers readers. */
  get isCurrent(): boolean {
    return this.#versions.isCurrent;
  }

  /** The time as versions have it: what lies above it is still to come. */
  get versionNow(): number {
    return this.#versions.now;
  }

  /** The oldest version that may be read if no rule says otherwise, held or not yet. */
  get watermark(): number {
    return this.#drawing.watermark;
  }

  /** Retention of keys without a rule, in microseconds of versions. */
  get retentionMicros(): number {
    return this.#drawing.retentionMicros;
  }

  /** The horizons, drawn and perhaps not applied yet. */
  get horizons(): Horizons {
    return this.#drawing.horizons;
  }

  /** The indexes, partitions and drops, as applied. */
  get catalog(): Catalog {
    return this.#engine.applied.horizons.catalog ?? emptyCatalog;
  }

  /** True if it has an exact index, or has applied exact arithmetic since it opened. */
  get usesExactJson(): boolean {
    return this.#applier.hasExactArithmetic || hasExactIndexes(this.catalog);
  }

  catalogOf(): Catalog {
    return this.catalog;
  }

  /** True while this replica draws versions. */
  get isLeading(): boolean {
    return this.#versions.isLeading;
  }

  /** Commands applied since the start. */
  get counts(): Readonly<ApplyCounts> {
    return this.#applier.counts;
  }

  /** The tree, for reads. */
  get store(): ReadStore {
    return this.#engine;
  }

  get readPolicy(): ReadPolicy | undefined {
    return this.#engine.readPolicy;
  }

  get wantsPrefetch(): boolean {
    return this.readPolicy?.isSlow === true;
  }

  /** Holds on the tree, oldest version first. */
  get holders(): readonly TreeHolder[] {
    return this.#engine.holders();
  }

  get archives(): readonly ArchivePosition[] {
    return this.#archived.archives;
  }

  samplesOf(range: KeyRange): readonly Sample[] | undefined {
    const sample = this.samples.within(range);
    return sample && [sample];
  }

  /** Ends a hold. Returns false if there is none of that id. */
  endHold(id: number): boolean {
    return this.#engine.endHold(id);
  }

  recordIndexUse(indexVersion: number): void {
    const { indexes } = this.catalog;
    if (this.#indexUses.size > indexes.length) {
      for (const known of this.#indexUses.keys()) {
        if (!indexes.some(({ version }) => version === known)) this.#indexUses.delete(known);
      }
    }
    this.#indexUses.set(indexVersion, this.versionNow);
  }

  /** Returns the time, as versions have it, at which a query last read through an index here; 0 for never. */
  lastIndexUse(indexVersion: number): number {
    return this.#indexUses.get(indexVersion) ?? 0;
  }

  /** Has somebody told of every entry from now on. */
  observe(observer: ReplicaObserver): void {
    invariant(this.#observer === undefined, "A replica has one observer");
    this.#observer = observer;
  }

  prepareHeader(commandCount: number): PreparedHeader | undefined {
    return this.#versions.prepare(commandCount);
  }

  sealHeader(target: Uint8Array, position: number, commandCount: number): void {
    const { base, windowEnd } = this.#versions.seal(commandCount);
    const watermark = this.#drawing.drawWatermark(base);
    writeEntryHeader(target, position, { base, windowEnd, watermark });
  }

  abandon(): void {
    this.#versions.abandon();
  }

  handoverNote(): number | undefined {
    return this.#versions.handoverNote();
  }

  leadDelayMs(elapsedMs: number, inheritedNote: number | undefined): number {
    return this.#versions.leadDelayMs(elapsedMs, inheritedNote);
  }

  lead(isLeading: boolean, inheritedNote?: number): void {
    this.#versions.lead(isLeading, inheritedNote);
    // Versions that this leader drew for entries not yet applied may never be used.
    this.#drawing.reset();
  }

  skip(entry: EntryId): void {
    this.#engine.commit({ ...this.#engine.applied, index: entry.index, term: entry.term });
  }

  /** Returns the closed version on a leader, and the oldest held version on a follower. */
  heartbeatPayload(): number {
    if (this.isLeading) return this.closedVersion;
    return this.#comingHold ?? this.#engine.oldestHeldVersionIn("") ?? 0;
  }

  onLeaderPayload(closedVersion: number, index: number): void {
    this.learnClosedVersion(closedVersion, index);
  }

  onFollowerPayloads(oldestPinnedVersion: number): void {
    this.#drawing.heldElsewhere = oldestPinnedVersion;
  }

  discardLeaderPayload(): void {
    this.#versions.discardPendingClosedVersion();
  }

  /** Has this leader draw versions above another one. Not among several shards: there the oracle gives them. */
  assignVersionsAbove(version: number): void {
    this.#versions.assignVersionsAbove(version);
  }

  /** Closes a version of the oracle on the leader; see `ReplicaVersions.closeVersion`. */
  closeVersion(version: number): void {
    this.#versions.closeVersion(version);
  }

  /** Takes the closed version of the leader. It counts once `index` is applied here. */
  learnClosedVersion(mark: number, index: number): void {
    this.#versions.learnClosedVersion(mark, index);
  }

  snapshot(): SnapshotSource {
    const source = this.#engine.snapshot();
    return {
      ...source,
      read: async (part, position, sizeBytes) => {
        try {
          return await source.load(part, position, sizeBytes);
        } catch (error) {
          if (isCorruption(error)) this.#observer?.damaged(error);
          throw error;
        }
      },
    };
  }

  receive(head: Uint8Array): SnapshotSink {
    const sink = this.#engine.receive(head);
    return {
      get received() {
        return sink.received;
      },
      write: (part, bytes) => sink.write(part, bytes),
      abort: () => sink.abort(),
      install: async () => {
        const { appliedIndex } = this;
        await sink.install();
        this.#restored(appliedIndex);
      },
    };
  }

  prefetch(entry: CommittedEntry, clock: Clock): EntryPrefetch {
    return new ReplicaPrefetch(this, entry, { clock });
  }

  apply(entry: CommittedEntry): AppliedResult[] {
    return finishSteps(this.applyInSlices(entry, () => false));
  }

  *applyInSlices(entry: CommittedEntry, isSliceOver: () => boolean): Steps<AppliedResult[]> {
    const before = this.#engine.applied;
    invariant(entry.index === before.index + 1, () => `${entry.index} follows ${before.index}`);
    const header = readEntryHeader(entry.payload);
    this.#versions.check(header.base);
    // A shard that was never written has still closed versions for the readers of all shards.
    const idleSince = before.lastVersion || (this.isShared ? this.#versions.closed : 0);
    // An import, or the last piece of a copy, may have raised it after this entry was sealed.
    const importedVersion = this.#following?.target ?? this.#abandoned?.after ?? -1;
    invariant(
      header.watermark >= before.horizons.userVersion ||
        before.horizons.userVersion <= importedVersion ||
        (header.watermark === 0 && this.#lifecycle.pieceCount > 0),
      () => `The watermark falls from ${before.horizons.userVersion} to ${header.watermark}`,
    );
    // A watch may begin between two slices.
    const changes: AppliedChange[] = [];
    const steps = this.#applier.applyInSteps(entry.payload, {
      base: header.base,
      horizons: before.horizons,
      abandoned: this.#abandoned,
      following: this.#following,
      lifecycle: this.#lifecycle,
      changes,
    });
    const applied = yield* this.#applyWhole(steps, isSliceOver);
    this.#drawing.idleSpans.add(idleSince, header.base, before.horizons);
    this.#versions.applied(header.windowEnd);
    const { abandoned, following, lifecycle } = applied;
    this.#lifecycle = lifecycle;
    const hasBegun = !this.isFollowing && isFollowing(following);
    this.#abandoned = abandoned;
    this.#following = following;
    const state: AppliedState = {
      index: entry.index,
      term: entry.term,
      lastVersion: applied.lastVersion,
      horizons: horizonsAfter(applied, header),
      machine: encodeMachineState({
        windowEnd: this.#versions.windowEnd,
        abandoned,
        following,
        lifecycle: lifecycle === this.#initialLifecycle ? undefined : lifecycle,
      }),
    };
    this.#engine.commit(state);
    this.#onVersion?.(state.lastVersion);
    if (state.horizons.rules !== before.horizons.rules) this.#engine.reviewHolds(this.horizons);
    // On a leader, no horizon passes a hold, but for what an import has cut off.
    const isCut = applied.horizons.userVersion > before.horizons.userVersion;
    if (!this.isLeading || isCut) this.#endPassedHolds(state.horizons);
    // Imports come without changes.
    if (hasBegun) this.#observer?.restored();
    this.#observer?.applied({
      changes: this.#observer.wantsChanges ? changes : noChanges,
      earliestDue: applied.earliestDue,
      leaseWrites: applied.leaseWrites,
    });
    return applied.results;
  }

  admission(options?: Parameters<Engine["admission"]>[0]): Promise<void> | undefined {
    return this.#engine.admission(options);
  }

  flush(): Promise<void> {
    return this.#engine.flush();
  }

  /**
   * Holds a version for a reader: the newest, unless one is given.
   *
   * @throws {ShardError} `version_vacuumed` if the range has lost it; `version_to_come` above the closed
   * version.
   */
  hold(holder: SnapshotHolder, options: HoldOptions = {}): SnapshotHold {
    const { closedVersion } = this;
    const { version = closedVersion, readsChanges, onEnded } = options;
    if (version > closedVersion && options.isEarly !== true) {
      throw new ShardError(
        "version_to_come",
        `Cannot read at version ${version}: the newest is ${closedVersion}`,
      );
    }
    const range = options.range === undefined ? undefined : treeRange(options.range);
    const oldestVersion = Math.max(
      this.#drawing.oldestReadable(range ?? treeRange({})),
      readsChanges === true ? this.watermark : 0,
    );
    if (version < oldestVersion) {
      throw new ShardError(
        "version_vacuumed",
        `Cannot read at version ${version}: the oldest retained is ${oldestVersion}`,
        { oldestVersion },
      );
    }
    const held = this.#engine.hold({
      version,
      kind: holder.kind,
      owner: holder.owner,
      range,
      readsChanges,
      onEnded() {
        hold.isEnded = true;
        onEnded?.();
      },
    });
    const hold = { id: String(held.id), version, isEnded: false, release: () => held.release() };
    return hold;
  }

  /**
   * Draws how far the rules may be vacuumed: what an `advance` is to carry. From now on no hold is
   * granted below.
   */
  drawRuleHorizons(): RuleHorizon[] {
    return this.#drawing.drawRuleHorizons();
  }

  /** Returns the rules whose horizons could move on, and how far. */
  wantedRuleHorizons(): RuleHorizon[] {
    return this.#drawing.wantedRuleHorizons();
  }

  /** Returns the watermark that an entry sealed now would carry. */
  wantedWatermark(): number {
    // By the clock: if nobody writes the closed version stands still.
    return this.#drawing.wantedWatermark(Math.max(this.versionNow, this.lastVersion + 1));
  }

  /** Applies the commands of an entry, or none of them. @throws {StorageError} `corruption` */
  *#applyWhole(steps: Steps<AppliedEntry>, isSliceOver: () => boolean): Steps<AppliedEntry> {
    try {
      for (;;) {
        const step = steps.next();
        if (step.done) return step.value;
        if (isSliceOver()) yield* this.#suspend(steps);
      }
    } catch (error) {
      const isUnread = isCorruption(error) ||
        (error instanceof StorageError && error.code === "io");
      if (!isUnread) throw error;
      this.#rollBack();
      // A disk may fail for a moment only. If not, `Repair` finds that applying stands still.
      if (isCorruption(error)) this.#observer?.damaged(error);
      throw new StorageError("corruption", error.message, { cause: error });
    }
  }

  #rollBack(): void {
    this.#engine.retract();
    this.#reloadLocks();
  }

  /** Hides a partly applied entry for one pause. Rolls it back if the caller does not continue. */
  *#suspend(steps: Steps<unknown>): Steps {
    let isContinued = false;
    this.#engine.suspend();
    this.locks.suspend();
    try {
      yield;
      isContinued = true;
    } finally {
      this.#engine.resume();
      this.locks.resume();
      if (!isContinued) {
        steps.return(undefined);
        this.#rollBack();
      }
    }
  }

  /**
   * The smallest version at which an import may still write, now or once the cluster begins to follow an archive.
   * Readers of other shards may look just below.
   */
  get #oldestImported(): number {
    // A fenced primary will replay its successor's writes, which begin just above the fence.
    if (isWriteFenced(this.#lifecycle)) return 1;
    return (this.#following?.whole ?? Infinity) + 1;
  }

  /** The oldest version of the holds that will move here. */
  get #comingHold(): number | undefined {
    return this.isServing ? undefined : this.#heldInServing?.();
  }

  /** Reads the locks from the tree. Without other shards there are none. */
  #reloadLocks(): void {
    if (this.isShared) this.locks.reload(this.#engine);
  }

  #recoverIdleSpans(): void {
    const { lastVersion, horizons: { userVersion: watermark } } = this.#engine.applied;
    this.#drawing.idleSpans.recover(this.#engine, { watermark, lastVersion });
  }

  #restored(indexBefore: number): void {
    this.#recoverIdleSpans();
    this.#onVersion?.(this.lastVersion);
    this.#reloadLocks();
    const { windowEnd, abandoned, following, lifecycle } = decodeMachineState(
      this.#engine.applied.machine,
    );
    this.#lifecycle = lifecycle ?? this.#initialLifecycle;
    this.#abandoned = abandoned;
    this.#following = following;
    this.#versions.restored(windowEnd, indexBefore);
    this.#observer?.restored();
  }

  /** Ends what another leader's horizons have passed. */
  #endPassedHolds(horizons: Horizons): void {
    const { rules, userVersion } = horizons;
    const oldest = this.#engine.oldestHeldVersion() ?? Infinity;
    // No hold is granted below the horizon of a rule, and there may be thousands.
    const isChecked = rules.length === 0 || rules === this.#checkedRules;
    if (isChecked && oldest >= userVersion) return;
    this.#checkedRules = rules;
    for (const { id, version, range, isNarrow } of this.#engine.holders()) {
      const { start, end } = range ?? treeRange({});
      // The watermark may pass a narrow hold. A retention rule of its keys must not.
      const horizon = Math.max(isNarrow ? 0 : userVersion, horizonOver(horizons, start, end));
      if (version < horizon) this.#engine.endHold(id);
    }
  }
}

/** Returns the horizons after an entry with its header. */
function horizonsAfter(
  { horizons, lastVersion }: AppliedEntry,
  { watermark: drawn, windowEnd }: EntryHeader,
): Horizons {
  const watermark = Math.max(drawn, horizons.userVersion);
  // A decision is needed until all shards have settled it. Among several, that is what the window tells.
  const requestVersion = Math.min(requestHorizon(lastVersion), windowEnd);
  const { rules, catalog } = horizons;
  const next: Required<Omit<Horizons, "catalog">> = {
    rules,
    userVersion: watermark,
    changeVersion: watermark,
    requestVersion: Math.max(horizons.requestVersion, requestVersion),
    // Watches find expiries in the index as far back as they find changes.
    expiryVersion: Math.max(horizons.expiryVersion, watermark),
  };
  return withoutSpentRules(
    catalog ? { ...next, catalog: withoutSpentSettings(catalog, watermark) } : next,
  );
}
