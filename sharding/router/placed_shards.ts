/**
 * All shards of a cluster, once each is on some nodes only. This joins the parts:
 *
 * ```
 * commands, versions   placed_shard.ts     the leader, or a holder, of one shard
 * reads                placed_reads.ts     holders read, this node merges          by holder_calls.ts
 * watches              pulled_changes.ts   the same, in rounds
 * holds                placed_holds.ts     told to all nodes                       by neighbours.ts
 * ```
 *
 * A node answers as a holder from its start, and hears the others: they may know of the placement sooner.
 *
 * @module
 */
import type { NodeId } from "../../consensus/mod.ts";
import { type Clock, type Logger, PeriodicTask, type RunResult } from "../../storage/env/mod.ts";
import { emptyCatalog, hasLinks } from "../../storage/mod.ts";
import type { Oracle } from "../cluster/oracle.ts";
import type { ShardRecord } from "../cluster/state/shards_state.ts";
import type { KeyRange } from "../shard/api/database.ts";
import type { GroupCalls } from "../shard/rpc/group_calls.ts";
import type { ArchivedLog } from "../shard/replica/horizon_drawing.ts";
import type { HashRange, ShardMap } from "../shard/model/shard_map.ts";
import { type FenceStage, fenceStageOf, precedes } from "../shard/model/fence_stage.ts";
import { prefixRange } from "../shard/model/key_codec.ts";
import type { PrefixStatistics } from "../shard/statistics/summary.ts";
import type { Replica } from "../shard/replica/replica.ts";
import { HolderCalls } from "./holder_calls.ts";
import {
  Neighbours,
  type NeighboursConfig,
  type NodeReport,
  type ShardReport,
} from "./neighbours.ts";
import { PlacedHolds } from "./placed_holds.ts";
import { PlacedReads } from "./placed_reads.ts";
import { PlacedShard, type PlacedShardConfig, reachKind, versionKind } from "./placed_shard.ts";
import { prefixStatistics, statisticsKinds } from "./prefix_statistics.ts";
import { changesKind, PulledChanges } from "./pulled_changes.ts";
import type { RoutedShard } from "./routed_shard.ts";

/** Dependencies of {@linkcode PlacedShards}. */
export interface PlacedShardsConfig
  extends Pick<NeighboursConfig, "channel" | "metaGroup" | "dataNodes"> {
  readonly nodeId: NodeId;
  readonly calls: GroupCalls;
  readonly oracle: Pick<Oracle, "known" | "heard" | "draw">;
  readonly clock: Clock;
  /** The time of the cluster. */
  readonly time: Pick<Clock, "wallMicros">;
  readonly logger: Logger;
  retentionMicros(): number;
  readonly archived: ArchivedLog;
  /** Returns the bytes written to the log of this node since its start, without the copies of splits and merges. */
  writtenBytes(): number;
  onFatal(error: unknown): void;
}

/** Hashes, and the version up to which they are known to be closed. */
export interface ClosedRange extends HashRange {
  readonly closedVersion: number;
}

/** Leaders report at this interval, so replicas are only asked if none does. */
const inquiryPeriodMs = 250;
const inquiryMsMax = 1_000;

/** The placed shards of a cluster, as one node uses them. */
export class PlacedShards {
  readonly holders: HolderCalls;
  readonly neighbours: Neighbours;
  readonly holds: PlacedHolds;
  readonly reads: PlacedReads;
  readonly changes: PulledChanges;
  readonly #config: PlacedShardsConfig;
  readonly #shardConfig: PlacedShardConfig;
  readonly #inquiry: PeriodicTask;
  #map: ShardMap | undefined;
  #isTelling = false;
  #shards: readonly PlacedShard[] = [];
  /** The shards that serve on this node, placed or not. */
  #locals: readonly RoutedShard[] = [];
  #shardsById = new Map<number, PlacedShard>();
  #localsById = new Map<number, RoutedShard>();
  /** The groups in the last report of each node. */
  readonly #reported = new Map<NodeId, ReadonlySet<number>>();
  /** The commands about retention rules that each replica had applied when it last told. */
  readonly #ruleCounts = new WeakMap<Replica, number>();
  /** The stage and the replay position that each replica had when it last told. */
  readonly #replays = new WeakMap<Replica, { stage: FenceStage; position: number | undefined }>();

  constructor(config: PlacedShardsConfig, all: PlacedShardConfig["all"]) {
    const { oracle, time } = config;
    const shardsOf = (range: KeyRange) => this.#shardsOf(range);
    this.#config = config;
    this.holders = new HolderCalls({ ...config, shardOf: (groupId) => this.#readable(groupId) });
    this.neighbours = new Neighbours({
      ...config,
      report: () => this.#report(),
      onLed: (nodeId, reports) => this.#hear(nodeId, reports),
      onNews: () => {
        oracle.heard(this.neighbours.newestVersion);
        this.changes.wake();
      },
    });
    const { holders, neighbours } = this;
    const following = new Set<PlacedShard>();
    this.#shardConfig = { ...config, holders, neighbours, following, all };
    const versionNow = () => Math.max(time.wallMicros(), neighbours.newestVersion);
    const locals = () => this.#locals.map(({ replica }) => replica);
    this.holds = new PlacedHolds({ ...config, shardsOf, locals, versionNow, following });
    const shardOf = (key: string) => this.#shards[this.#map?.shardOf(key) ?? 0];
    this.reads = new PlacedReads({
      ...config,
      shardOf,
      shardsOf,
      isPlaced: () => this.#map !== undefined,
      locals: () => this.#locals,
    });
    for (const kind of [...this.reads.calls, versionKind, reachKind, changesKind]) {
      this.holders.serve<never, unknown>(kind);
    }
    for (const kind of statisticsKinds) this.holders.serve<never, unknown>(kind);
    this.changes = new PulledChanges({
      ...config,
      shardsOf,
      newestVersion: () => neighbours.newestVersion,
      onWatched: () => neighbours.tell(),
    });
    this.#inquiry = new PeriodicTask({
      clock: config.clock,
      periodMs: inquiryPeriodMs,
      run: () => this.isHeard ? "idle" : this.#inquire(),
    });
  }

  /** All shards, in order; none until they are placed. */
  get shards(): readonly PlacedShard[] {
    return this.#shards;
  }

  /** True once this node has heard from any shard, and so knows whether the cluster was restored. */
  get isHeard(): boolean {
    return this.#shards.some(({ isHeard }) => isHeard);
  }

  /** The oldest version that is held on any node, outside its trees; `Infinity` if none is. */
  get heldVersion(): number {
    return Math.min(this.holds.heldVersion, this.neighbours.heldVersion);
  }

  /** Answers other nodes for some shards from now on. */
  hold(locals: readonly RoutedShard[]): void {
    this.#locals = locals;
    this.#localsById = new Map(locals.map((local) => [local.groupId, local]));
    for (const shard of this.#shards) this.#use(shard, shard.record);
    if (!this.#isTelling) return;
    for (const { replica } of locals) this.neighbours.applied(replica.lastVersion, false);
  }

  /**
   * Routes to other shards from now on, or to the same ones on other nodes.
   *
   * @param before The shards so far, if they were not placed.
   */
  use(map: ShardMap, records: readonly ShardRecord[], before: readonly ClosedRange[] = []): void {
    const known = this.#shards;
    const abandoned = known.find((shard) => shard.abandoned !== undefined)?.abandoned;
    const ranges = [
      ...before,
      ...known.map(({ record, closedVersion }) => ({ ...record, closedVersion })),
    ];
    this.#shards = records.map((record) => {
      // A target is whole once it is named here, and its own versions lie above those of all its sources.
      const closed = () =>
        ranges.filter(({ start, end }) => start < record.end && record.start < end)
          .map(({ closedVersion }) => closedVersion);
      const shard = this.#shardsById.get(record.groupId) ??
        new PlacedShard(this.#shardConfig, record, Math.max(0, ...closed()));
      shard.noteAbandoned(abandoned);
      this.#use(shard, record);
      return shard;
    });
    this.#shardsById = new Map(this.#shards.map((shard) => [shard.groupId, shard]));
    for (const shard of known) if (!this.#shardsById.has(shard.groupId)) shard.end();
    if (!this.#isTelling) this.neighbours.start();
    this.#isTelling = true;
    this.#map = map;
    if (!this.isHeard) this.#inquiry.start();
  }

  /** Tells the other nodes of the shards here from now on, placed or not: further threads have no other way to them. */
  beginToTell(): void {
    if (this.#isTelling) return;
    this.#isTelling = true;
    this.neighbours.start();
    this.hold(this.#locals);
  }

  /** Takes note of an entry that a shard on this node has applied. */
  applied(replica: Replica): void {
    if (!this.#isTelling) return;
    const { isLeading, lastVersion, counts: { retention } } = replica;
    this.neighbours.applied(lastVersion, isLeading);
    this.#noteReplay(replica);
    if (retention === (this.#ruleCounts.get(replica) ?? 0)) return;
    this.#ruleCounts.set(replica, retention);
    // Before the client is answered: it may look at the rules next.
    if (isLeading) this.neighbours.tell();
  }

  /** Announces a replica's new stage or replay position at once, because a switchover waits for both. */
  #noteReplay(replica: Replica): void {
    const stage = fenceStageOf(replica);
    if (stage === undefined) return;
    const [known, position] = [this.#replays.get(replica), replica.following?.position];
    if (!precedes(known?.stage, stage) && known?.position === position) return;
    this.#replays.set(replica, { stage, position });
    this.#shards.find(({ local }) => local?.replica === replica)?.noteLocal();
    if (replica.isLeading) this.neighbours.tellSoon();
  }

  /** Stops. Resolves once nothing is running. */
  async stop(): Promise<void> {
    this.#inquiry.stop();
    this.neighbours.stop();
    this.holders.stop();
    await this.changes.stop();
    await this.#inquiry.running;
  }

  /** Returns the statistics of a prefix: from the shards on this node, until they are placed. @throws {ShardError} */
  statistics(
    prefix: string,
    { deadlineMs }: { readonly deadlineMs: number },
  ): Promise<PrefixStatistics> {
    const { clock } = this.#config;
    return this.reads.eachShard(
      prefixRange(prefix),
      { deadlineMs },
      (shards) => prefixStatistics(prefix, { shards, clock, deadlineMs }),
    );
  }

  /** Sessions and cursors wait for `isHeard`, although followers could serve their reads. */
  async #inquire(): Promise<RunResult> {
    const deadlineMs = this.#config.clock.monotonicMs() + inquiryMsMax;
    await Promise.all(this.#shards.map((shard) => shard.inquire(deadlineMs)));
  }

  #hear(nodeId: NodeId, reports: readonly ShardReport[]): void {
    const led = new Set(reports.map(({ groupId }) => groupId));
    for (const groupId of this.#reported.get(nodeId) ?? []) {
      if (!led.has(groupId)) this.#shardsById.get(groupId)?.hear(nodeId, undefined);
    }
    this.#reported.set(nodeId, led);
    for (const report of reports) this.#shardsById.get(report.groupId)?.hear(nodeId, report);
  }

  #use(shard: PlacedShard, record: ShardRecord): void {
    const local = this.#localsById.get(record.groupId);
    shard.use(record, local, () => this.neighbours.tellSoon());
  }

  /** True if a placed shard is known to have the settings of links. */
  get hasLinks(): boolean {
    return this.#shards.some((shard) => shard.hasLinks);
  }

  #shardsOf(range: KeyRange): readonly PlacedShard[] {
    const only = this.#map?.onlyShardOf(range);
    return only === undefined ? this.#shards : [this.#shards[only]];
  }

  #readable(groupId: number): RoutedShard | undefined {
    return this.#map === undefined
      ? this.#localsById.get(groupId)
      : this.#shardsById.get(groupId)?.readable;
  }

  #report(): NodeReport {
    this.holds.review();
    const { heldVersion } = this.holds;
    const led = this.#locals.filter(({ group }) => group.isLeader);
    return {
      shards: led.map(({ groupId, group: { term, membership, isChanging }, replica }) => {
        const { closedVersion, abandoned, site } = replica;
        const { catalog, floors, ...rest } = replica.horizons;
        const horizons = {
          ...rest,
          catalog: catalog && emptyCatalog,
          // There may be thousands. The newest keeps stale reads above all, and the shard refuses the others.
          ...floors && {
            floors: [floors.reduce((one, other) => other.version > one.version ? other : one)],
          },
        };
        const report = {
          groupId,
          term,
          membership,
          isChanging,
          closedVersion,
          horizons,
          abandoned,
          site,
          stage: fenceStageOf(replica),
          usesExactJson: true as const,
        };
        return hasLinks(replica.horizons.catalog) ? { ...report, hasLinks: true } : report;
      }),
      heldVersion: heldVersion === Infinity ? undefined : heldVersion,
      isWatched: this.changes.isWatched,
      writtenBytes: this.#config.writtenBytes(),
      isFull: this.#locals.some(({ engine }) => engine.failure?.code === "disk_full"),
    };
  }
}
