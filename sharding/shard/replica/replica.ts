/**
 * The Raft state machine of one shard on this node. It applies committed entries to the shard's LSM tree, and tells
 * readers which versions they may use.
 *
 * ```
 * the leader proposes a batch ─▶ sealHeader  assigns its versions, and a new watermark
 * an entry commits            ─▶ apply       runs its commands, and commits their writes atomically
 * a heartbeat is exchanged    ─▶             followers learn the closed version, and the leader their oldest pin
 * a long read begins          ─▶ hold        pins its version
 * ```
 *
 * Readable versions lie between two bounds:
 *
 * - The **closed version** is the newest. Nothing can commit at or below it any more (`replica_versions.ts`).
 * - A **horizon** is the oldest. VACUUM may remove what was overwritten below it. Each retention rule has one, and the
 *   **watermark** is that of all other keys. The leader proposes them in log entries (`horizon_drawing.ts`).
 *
 * Invariants:
 *
 *  1. A horizon never decreases. The leader proposes none above a pin of its keys, or above the newest version.
 *  2. A pin is granted only at or above all horizons that were proposed, whether or not they are applied.
 *  3. Only the leader assigns versions, above every version that was closed before its term.
 *  4. Entries are applied in log order, exactly once on top of the state in the manifest.
 *  5. The closed version never decreases, even across restarts and elections. It is below every unapplied entry.
 *  6. A pin is revoked if an applied horizon passes it, as when the leader did not know of a follower's pin.
 *  7. An entry that encounters corruption is rolled back, so that its retry does not read its own writes.
 *  8. While an entry is partly applied, readers see the tree, the locks and the versions as they were before it.
 *
 * @module
 */
import type {
  ApplyPacing,
  ApplySlices,
  CommittedEntry,
  EntryId,
  EntryPrefetch,
  PreparedHeader,
  SnapshotSink,
  SnapshotSource,
  StateMachine,
} from "../../../consensus/mod.ts";
import { type Clock, invariant } from "../../../storage/env/mod.ts";
import {
  type AppliedState,
  type Catalog,
  type Drop,
  emptyCatalog,
  type Engine,
  horizonOver,
  type Horizons,
  isCorruption,
  type ReadPolicy,
  type SnapshotHolder as TreeHolder,
  type StorageError,
  withoutPassedFloors,
} from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import { type AppliedEntry, Applier, type ApplyCounts } from "../commands/apply.ts";
import { withoutSpentSettings } from "../model/catalog_journal.ts";
import { linksOf } from "../conflicts/settings.ts";
import { type LinkedSite, siteOf } from "../conflicts/site.ts";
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
import { applyAtomically, type SlicedEngine, type SlicedReplica } from "./entry_slices.ts";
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
  & SlicedEngine
  & Partial<Pick<Engine, "readPolicy">>
  & Pick<
    Engine,
    | "applied"
    | "durableIndex"
    | "commit"
    | "retract"
    | "flushBacklog"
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

/** Is notified of each applied entry, before its clients get their responses. */
export interface ReplicaObserver {
  /** True while a watch wants the changes. */
  readonly wantsChanges: boolean;
  /** @param entry `earliestDue` is the earliest expiry that was written; `Infinity` if none was. */
  applied(entry: {
    /** Values are valid only during the call. */
    readonly changes: readonly AppliedChange[];
    /** Set if the changes were too large to keep. They are only in the tree. */
    readonly lacksChanges?: boolean;
    readonly earliestDue: number;
    readonly leaseWrites?: readonly LeaseWrite[];
  }): void;
  /** The data was replaced by a Raft snapshot or by archive replay, whose changes are not reported. */
  restored(): void;
  /** Corruption was found while applying an entry or sending a Raft snapshot. */
  damaged(error: StorageError): void;
}

/** Dependencies of a replica. */
export interface ReplicaConfig {
  readonly engine: ReplicaEngine;
  readonly versions: ReplicaVersionSource;
  /** Retention of keys without a rule. Read at each use, because it may change. */
  readonly retentionMs: number;
  /** See `HorizonSources`. */
  readonly unconfirmedMs?: () => number;
  /** The positions of the archives. VACUUM keeps what they have not yet received. */
  readonly archived?: ArchivedLog;
  readonly history?: KeptHistory;
  /** Set if this shard is the target of a split or a merge. */
  readonly isTarget?: boolean;
  /** Returns the oldest pinned version in this node's serving shards, if there is one. */
  heldInServing?(): number | undefined;
  /** Returns the oldest version that any node has pinned in placed shards, or `Infinity`. */
  heldInCluster?(): number;
  /** Called with `lastVersion` whenever it changes. */
  onVersion?(version: number): void;
}

const noChanges: readonly AppliedChange[] = [];

/** A {@linkcode StateMachine} over one tree. */
export class Replica implements StateMachine<AppliedResult>, ReplicaView {
  readonly headerSizeBytes = entryHeaderSizeBytes;
  /** Statistics for the query planner, which the sampler collects. */
  readonly samples: Samples = new Samples();
  readonly #engine: ReplicaEngine;
  readonly #versions: ReplicaVersions;
  readonly #applier: Applier;
  readonly #sliced: SlicedReplica;
  readonly #retention: HorizonDrawing;
  readonly #archived: ArchivedLog;
  /** True if its versions come from the timestamp oracle that all shards share. */
  readonly isShared: boolean;
  /** False while the router does not use this replica, as before a split has finished or after it replaced the shard. */
  isServing = true;
  /** Applies until the tree has stored a lifecycle. */
  readonly #initialLifecycle: ShardLifecycle;
  #lifecycle: ShardLifecycle;
  readonly #heldInServing: ReplicaConfig["heldInServing"];
  readonly #onVersion: ReplicaConfig["onVersion"];
  #abandoned: AbandonedSpan | undefined;
  #following: Following | undefined;
  #observer: ReplicaObserver | undefined;
  /** When each index was last used, by the version that identifies it. */
  readonly #indexUses = new Map<number, number>();
  /** The retention rules against which all pins were last checked. */
  #checkedRules: Horizons["rules"] | undefined;
  #checkedFloors: Horizons["floors"];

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
    this.#sliced = {
      engine,
      applier: this.#applier,
      rollBack: () => {
        engine.retract();
        this.#reloadLocks();
      },
      damaged: (error) => this.#observer?.damaged(error),
    };
    const oldestLocked = () => Math.min(this.locks.oldestVersion, this.versionLimit + 1);
    this.isShared = source.isShared === true;
    this.#reloadLocks();
    this.#versions = new ReplicaVersions({ engine, source, windowEnd, oldestLocked });
    this.#retention = new HorizonDrawing({
      engine,
      oldestLocked: () =>
        Math.min(oldestLocked(), this.#oldestReplayVersion, this.#oldestIncomingPin ?? Infinity),
      versions: source,
      get retentionMicros() {
        return Math.floor(config.retentionMs * 1_000);
      },
      unconfirmedMs: config.unconfirmedMs,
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
   * reads. On a standby, it is the version up to which this shard has replayed the archive.
   */
  get closedVersion(): number {
    return isFollowing(this.#following) ? this.#following.position : this.#versions.closed;
  }

  /** As `closedVersion`, but ignoring prepared transactions. A get of an unlocked key can use it. */
  get newestVersion(): number {
    return Math.min(this.#versions.newest, this.versionLimit);
  }

  /** Whether the shard is being filled, active, fenced by a switchover, or replaced by a split or a merge. */
  get lifecycle(): ShardLifecycle {
    return this.#lifecycle;
  }

  /** The newest version that this shard may serve: 0 while it is being filled, and finite once it is replaced. */
  get versionLimit(): number {
    return versionLimitOf(this.#lifecycle);
  }

  /** The versions that a restore has discarded, if there was one. */
  get abandoned(): AbandonedSpan | undefined {
    return this.#abandoned;
  }

  get site(): LinkedSite | undefined {
    return siteOf(linksOf(this.catalog));
  }

  /** The progress of archive replay. Defined on a standby, and on an empty shard, which may become part of one. */
  get following(): Following | undefined {
    return this.#following;
  }

  /** True while the shard replays an archive. This is unrelated to being a Raft follower. */
  get isFollowing(): boolean {
    return isFollowing(this.#following);
  }

  /** True if the shard replays an archive, or is empty and could begin to. */
  get mayFollow(): boolean {
    return this.#following !== undefined;
  }

  /** The locks of prepared cross-shard transactions. */
  get locks(): Locks {
    return this.#applier.locks;
  }

  /** True if the leader is known to have applied more than this replica. */
  get isBehind(): boolean {
    return this.#versions.isBehind;
  }

  /** False on a new leader that must apply an entry of its own before it serves reads. */
  get isCurrent(): boolean {
    return this.#versions.isCurrent;
  }

  /** The current time, as a version. */
  get versionNow(): number {
    return this.#versions.now;
  }

  /** The oldest readable version of keys without a retention rule. */
  get watermark(): number {
    return this.#retention.watermark;
  }

  /** Retention of keys without a rule, in microseconds of versions. */
  get retentionMicros(): number {
    return this.#retention.retentionMicros;
  }

  /** The horizons, including those that are proposed but not yet applied. */
  get horizons(): Horizons {
    return this.#retention.horizons;
  }

  /** The indexes, partitions and drops, as applied. */
  get catalog(): Catalog {
    return this.#engine.applied.horizons.catalog ?? emptyCatalog;
  }

  catalogOf(): Catalog {
    return this.catalog;
  }

  /** True while this replica is the leader, and assigns versions. */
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

  /** The snapshot pins, oldest version first. */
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

  /** Revokes a pin. Returns false if it does not exist. */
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

  /** Returns when a query last used an index on this replica, as a version; 0 if none has. */
  lastIndexUse(indexVersion: number): number {
    return this.#indexUses.get(indexVersion) ?? 0;
  }

  /** Registers the only observer. */
  observe(observer: ReplicaObserver): void {
    invariant(this.#observer === undefined, "A replica has one observer");
    this.#observer = observer;
  }

  /** Requests the versions of a batch from the oracle, if this shard uses it. */
  prepareHeader(commandCount: number): PreparedHeader | undefined {
    return this.#versions.prepare(commandCount);
  }

  /** Writes the first version of a batch, the end of the versions that this leader has reserved, and the watermark. */
  sealHeader(target: Uint8Array, position: number, commandCount: number): void {
    const { base, windowEnd } = this.#versions.seal(commandCount);
    const watermark = this.#retention.drawWatermark(base);
    writeEntryHeader(target, position, { base, windowEnd, watermark });
  }

  /** Gives up the versions of the last sealed batch, which the log has refused. */
  abandon(): void {
    this.#versions.abandon();
  }

  /** Returns the highest version used, so that the next leader need not wait for all reserved ones to pass. */
  handoverNote(): number | undefined {
    return this.#versions.handoverNote();
  }

  /** Returns how long a new leader must wait before it assigns versions. */
  leadDelayMs(elapsedMs: number, previousLeaderVersion: number | undefined): number {
    return this.#versions.leadDelayMs(elapsedMs, previousLeaderVersion);
  }

  /** Called when this replica gains or loses the leadership. */
  lead(isLeading: boolean, previousLeaderVersion?: number): void {
    this.#versions.lead(isLeading, previousLeaderVersion);
    // Horizons that were proposed in an earlier term may never commit.
    this.#retention.reset();
  }

  /** Records an entry without commands, such as a membership change, as applied. */
  skip(entry: EntryId): void {
    this.#engine.commit({ ...this.#engine.applied, index: entry.index, term: entry.term });
  }

  /** Returns the closed version on a leader, and the oldest pinned version on a follower, or 0. */
  heartbeatPayload(): number {
    if (this.isLeading) return this.closedVersion;
    return this.#oldestIncomingPin ?? this.#engine.oldestHeldVersionIn("") ?? 0;
  }

  onLeaderPayload(closedVersion: number, index: number): void {
    this.learnClosedVersion(closedVersion, index);
  }

  onFollowerPayloads(oldestPinnedVersion: number): void {
    this.#retention.heldElsewhere = oldestPinnedVersion;
  }

  discardLeaderPayload(): void {
    this.#versions.discardPendingClosedVersion();
  }

  /** Makes the leader assign only versions above this one. Only for a shard that does not use the oracle. */
  assignVersionsAbove(version: number): void {
    this.#versions.assignVersionsAbove(version);
  }

  /** Closes a version from the oracle on the leader. The caller must first wait for the entries in flight. */
  closeVersion(version: number): void {
    this.#versions.closeVersion(version);
  }

  /** Adopts the leader's closed version on a follower, as soon as the entry at `index` is applied. */
  learnClosedVersion(version: number, index: number): void {
    this.#versions.learnClosedVersion(version, index);
  }

  /** Returns a Raft snapshot for a follower. */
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

  /** Begins to receive a Raft snapshot. */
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
        this.#onSnapshotInstalled(appliedIndex);
      },
    };
  }

  prefetch(entry: CommittedEntry, clock: Clock): EntryPrefetch {
    return new ReplicaPrefetch(this, entry, { clock });
  }

  /** Applies an entry in one turn, with all its writes in memory. */
  apply(entry: CommittedEntry): AppliedResult[] {
    const { done, value } = this.applyInSlices(entry).next();
    invariant(done === true, "An entry without pacing does not pause");
    return value;
  }

  /** Applies an entry, and yields to other work or waits for the disk as `entry_slices.ts` describes. */
  *applyInSlices(entry: CommittedEntry, pacing?: ApplyPacing): ApplySlices<AppliedResult[]> {
    for (let backlog; (backlog = pacing && this.#engine.flushBacklog());) yield backlog;
    const before = this.#engine.applied;
    invariant(entry.index === before.index + 1, () => `${entry.index} follows ${before.index}`);
    const header = readEntryHeader(entry.payload);
    this.#checkHeader(header);
    // Even a shard without any write has closed versions, for reads that span shards.
    const idleSince = before.lastVersion || (this.isShared ? this.#versions.closed : 0);
    // Changes are always collected, because a watch may begin between two slices.
    const changes: AppliedChange[] = [];
    const steps = this.#applier.applyInSteps(entry.payload, {
      base: header.base,
      horizons: before.horizons,
      abandoned: this.#abandoned,
      following: this.#following,
      lifecycle: this.#lifecycle,
      changes,
      wantsResults: pacing?.wantsResults,
    });
    const applied = yield* applyAtomically(steps, this.#sliced, pacing);
    this.#retention.idleSpans.add(idleSince, header.base, before.horizons);
    const startsReplay = !this.isFollowing && isFollowing(applied.following);
    const { horizons } = this.#commit(entry, header, applied);

    if (horizons.rules !== before.horizons.rules) this.#engine.reviewHolds(this.horizons);
    // A leader's own watermark respects its pins, but a command of archive replay can raise it too.
    const isRaisedByCommand = applied.horizons.userVersion > before.horizons.userVersion;
    if (!this.isLeading || isRaisedByCommand) this.#revokePassedPins(horizons);

    if (startsReplay) this.#observer?.restored();
    this.#observer?.applied({
      changes: this.#observer.wantsChanges ? changes : noChanges,
      lacksChanges: applied.lacksChanges,
      earliestDue: applied.earliestDue,
      leaseWrites: applied.leaseWrites,
    });
    return applied.results;
  }

  /** Returns a promise while the tree stalls writes. */
  admission(options?: Parameters<Engine["admission"]>[0]): Promise<void> | undefined {
    return this.#engine.admission(options);
  }

  flush(): Promise<void> {
    return this.#engine.flush();
  }

  /**
   * Pins a version against VACUUM: the closed version, unless one is given.
   *
   * @throws {ShardError} `version_vacuumed` below the horizon of the range; `version_to_come` above the closed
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
      this.#retention.oldestReadable(range ?? treeRange({})),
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

  /** Chooses new horizons of the retention rules for an `advance` command. No pin is granted below them any more. */
  drawRuleHorizons(): RuleHorizon[] {
    return this.#retention.drawRuleHorizons();
  }

  /** Chooses a floor for an `advance` command. Returns false while something needs an older version of its keys. */
  drawFloor(floor: Drop): boolean {
    return this.#retention.drawFloor(floor);
  }

  /** Returns the horizons that `drawRuleHorizons` would choose, without any effect. */
  wantedRuleHorizons(): RuleHorizon[] {
    return this.#retention.wantedRuleHorizons();
  }

  /** Returns the watermark that an entry sealed now would carry. */
  wantedWatermark(): number {
    // This uses the clock, because the closed version of an idle shard does not advance.
    return this.#retention.wantedWatermark(Math.max(this.versionNow, this.lastVersion + 1));
  }

  /** Asserts that neither the versions nor the watermark go backwards. */
  #checkHeader({ base, watermark }: EntryHeader): void {
    this.#versions.check(base);
    const current = this.#engine.applied.horizons.userVersion;
    // Archive replay, or the last chunk of a split, may have raised the watermark after this entry was proposed.
    const isRaisedByReplay = current <= (this.#following?.target ?? this.#abandoned?.after ?? -1);
    const isRaisedByCopy = watermark === 0 && this.#lifecycle.pieceCount > 0;
    invariant(
      watermark >= current || isRaisedByReplay || isRaisedByCopy,
      () => `The watermark falls from ${current} to ${watermark}`,
    );
  }

  /** Makes the writes of an entry visible, together with its log index, versions and horizons. */
  #commit({ index, term }: EntryId, header: EntryHeader, applied: AppliedEntry): AppliedState {
    const { lastVersion, abandoned, following, lifecycle } = applied;
    this.#versions.applied(header.windowEnd);
    this.#lifecycle = lifecycle;
    this.#abandoned = abandoned;
    this.#following = following;
    const machine = encodeMachineState({
      windowEnd: this.#versions.windowEnd,
      abandoned,
      following,
      lifecycle: lifecycle === this.#initialLifecycle ? undefined : lifecycle,
    });
    const state = { index, term, lastVersion, horizons: horizonsAfter(applied, header), machine };
    this.#engine.commit(state);
    this.#onVersion?.(lastVersion);
    return state;
  }

  /**
   * The oldest version that archive replay may still write in any shard. Horizons stay below it, because a standby
   * reads at the position of its slowest shard.
   */
  get #oldestReplayVersion(): number {
    // A fenced primary will replay its successor's writes, which begin just above the fence.
    if (isWriteFenced(this.#lifecycle)) return 1;
    return (this.#following?.whole ?? Infinity) + 1;
  }

  /** The oldest of the pins that will move to this replica when it begins to serve. */
  get #oldestIncomingPin(): number | undefined {
    return this.isServing ? undefined : this.#heldInServing?.();
  }

  /** Reads the locks from the tree. A shard without the oracle has no cross-shard transactions. */
  #reloadLocks(): void {
    if (this.isShared) this.locks.reload(this.#engine);
  }

  /** Rebuilds the list of periods without writes (`idle_spans.ts`). */
  #recoverIdleSpans(): void {
    const { lastVersion, horizons: { userVersion: watermark } } = this.#engine.applied;
    this.#retention.idleSpans.recover(this.#engine, { watermark, lastVersion });
  }

  /** Reloads all state that is derived from the tree. */
  #onSnapshotInstalled(indexBefore: number): void {
    this.#recoverIdleSpans();
    this.#onVersion?.(this.lastVersion);
    this.#applier.restored();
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

  /** Revokes the pins that lie below the applied horizons. */
  #revokePassedPins(horizons: Horizons): void {
    const { rules, floors, userVersion } = horizons;
    const oldest = this.#engine.oldestHeldVersion() ?? Infinity;
    // There may be thousands of pins. None is granted below a horizon, so unchanged rules need no check.
    const isChecked = (rules.length === 0 || rules === this.#checkedRules) &&
      floors === this.#checkedFloors;
    if (isChecked && oldest >= userVersion) return;
    this.#checkedRules = rules;
    this.#checkedFloors = floors;
    for (const { id, version, range, isNarrow } of this.#engine.holders()) {
      const { start, end } = range ?? treeRange({});
      // A narrow pin depends only on the retention rules of its keys, so the watermark may pass it.
      const horizon = Math.max(isNarrow ? 0 : userVersion, horizonOver(horizons, start, end));
      if (version < horizon) this.#engine.endHold(id);
    }
  }
}

/** Returns the horizons after an entry with its header. */
function horizonsAfter(
  { horizons, lastVersion }: AppliedEntry,
  { watermark: proposed, windowEnd }: EntryHeader,
): Horizons {
  const watermark = Math.max(proposed, horizons.userVersion);
  // A transaction's decision is kept until all its shards have applied it. With the oracle, `windowEnd` is that bound.
  const requestVersion = Math.min(requestHorizon(lastVersion), windowEnd);
  const { rules, catalog, floors } = horizons;
  const next: Required<Omit<Horizons, "catalog" | "floors">> = {
    rules,
    userVersion: watermark,
    changeVersion: watermark,
    requestVersion: Math.max(horizons.requestVersion, requestVersion),
    // Watches find expiries in the index as far back as they find changes.
    expiryVersion: Math.max(horizons.expiryVersion, watermark),
  };
  const settled = withoutSpentRules(
    catalog ? { ...next, catalog: withoutSpentSettings(catalog, watermark) } : next,
  );
  return floors ? withoutPassedFloors({ ...settled, floors }) : settled;
}
