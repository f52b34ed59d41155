/**
 * The figures of a node, for metrics and status pages.
 *
 * @module
 */
import type {
  ClusterTime,
  EntryCacheBudget,
  GroupHost,
  GroupHostStatistics,
  NodeLog,
  NodeLogStatistics,
  PeerChannel,
  PeerChannelStatistics,
  RaftGroupStatistics,
} from "../../consensus/mod.ts";
import type { Clock } from "../../storage/env/mod.ts";
import {
  type BlockCache,
  type EngineStatistics,
  isDeclared,
  type MemoryBudget,
} from "../../storage/mod.ts";
import type { ApplyCounts } from "../../sharding/shard/commands/apply.ts";
import type { Holder } from "../../sharding/shard/api/database.ts";
import type { ExpiryBacklog, ExpiryCounts } from "../../sharding/shard/replica/expiry_meter.ts";
import { holdersOf } from "../../sharding/shard/holders.ts";
import type { Leader } from "../../sharding/shard/replica/leader.ts";
import type { NodeIdentity } from "../../sharding/cluster/directory/identity.ts";
import type { GateCounts } from "../../sharding/shard/replica/read_gate.ts";
import type { ReplicaView } from "../../sharding/shard/replica/replica_view.ts";
import { sumOf } from "./figures.ts";
import { type FormerShards, noGroupCounts, plus } from "./former_shards.ts";
import type { RepairStatistics } from "./repair.ts";
import type { Oracle } from "../../sharding/cluster/oracle.ts";
import type { Router } from "../../sharding/router/router.ts";
import type { TransactionCounts } from "../../sharding/router/transactions.ts";
import type { ShardParts } from "./shard.ts";
import { isBeingBuilt, joinedCatalog } from "../../sharding/shard/model/declarations.ts";
import type { ComparisonCounts } from "../../sharding/shard/maintenance/state_comparison.ts";
import type { WatchStatistics } from "../../sharding/shard/watch/hub.ts";
import type { LeaseCounts } from "../../sharding/shard/leases/reaper.ts";

/** Positions in the log and in time. */
export interface ProgressStatistics {
  readonly appliedIndex: number;
  readonly durableIndex: number;
  readonly lastVersion: number;
  /** The oldest readable version. */
  readonly watermark: number;
  /** The oldest version that a snapshot holds, if there is one. */
  readonly oldestHeldVersion: number | undefined;
}

/** Figures of versions and of the holders of old ones. */
export interface TimeStatistics {
  /** The version that linearizable reads use. */
  readonly closedVersion: number;
  /** Distance between the closed version and the oldest one that something keeps. */
  readonly watermarkAgeMs: number;
  /** The kind of holder that the watermark waits for. */
  readonly watermarkHolderKind: Holder["kind"];
  /** Held snapshots. */
  readonly holderCount: number;
  /** Active retention rules. */
  readonly ruleCount: number;
}

/** Shards on this node, and what it does for several of them. */
export interface ShardStatistics {
  /** Shards whose data is here. */
  readonly heldCount: number;
  /** Shards that this node leads. */
  readonly ledCount: number;
  /** Keys that transactions over several shards hold here. */
  readonly lockedKeyCount?: number;
  /** Such transactions whose first shard this node leads. */
  readonly transactions?: TransactionCounts;
  /** Versions drawn for all shards. */
  readonly versions?: Oracle["counts"];
}

/** Memory that all trees share. */
export interface MemoryStatistics {
  readonly memtableBytes: number;
  readonly forwardedBytes: number;
  readonly memtableBytesMax: number;
  readonly frozenBytes: number;
  readonly blockCacheBytes: number;
  readonly blockCacheBytesMax: number;
  readonly metadataCacheBytes: number;
  readonly metadataCacheBytesMax: number;
  /** Indexes and filters of all tables, cached or not. */
  readonly metadataBytes: number;
  readonly metadataReloadCount: number;
  readonly raftCacheBytes: number;
  readonly raftCacheBytesMax: number;
}

/** All figures of a node. */
export interface NodeStatistics {
  readonly clusterId: string;
  readonly nodeName: string;
  readonly uptimeMs: number;
  readonly progress: ProgressStatistics;
  readonly time: TimeStatistics & ExpiryBacklog;
  /** The indexes in the shards of this node, and those among them that one of the shards is building. */
  readonly indexes: { readonly declaredCount: number; readonly buildingCount: number };
  readonly watch: WatchStatistics;
  /** Of the shards that this node leads. */
  readonly leases?: LeaseCounts & { readonly activeCount: number; readonly endingCount: number };
  readonly shards: ShardStatistics;
  /** Commands applied since the start, with the replay of the log. */
  readonly commands?: Readonly<ApplyCounts & ExpiryCounts>;
  readonly memory: MemoryStatistics;
  readonly log: NodeLogStatistics;
  /** The groups of the shards, or the meta group on a router. A node without shards has the meta group's gauges. */
  readonly group: RaftGroupStatistics;
  /** All groups together. */
  readonly host: GroupHostStatistics;
  readonly cluster: ClusterStatistics;
  readonly damage: DamageStatistics;
  /** Absent, as the commands are, on a node that holds none of the placed shards. */
  readonly tree?: EngineStatistics;
}

/** Figures of damage and repairs. */
export interface DamageStatistics extends RepairStatistics {
  /** Damaged sets that were put aside before the start. */
  readonly keptCount: number;
  /** Files that another program has deleted, replaced or truncated since the start. */
  readonly lostFileCount: number;
}

/** Figures of the work with other nodes. */
export interface ClusterStatistics {
  /** True if this node leads a shard. */
  readonly isLeader: boolean;
  /** Members of the data group, with this one. */
  readonly memberCount: number;
  /** Entries that the slowest follower lacks; 0 if this node does not lead. */
  readonly followerLagCountMax: number;
  /** Distance of this node's clock from those of a majority; positive if it is ahead. */
  readonly clockOffsetMs: number;
  /** Distance of the time of versions from the same clocks. */
  readonly timeOffsetMs: number;
  readonly reads: GateCounts;
  /** Commands sent to other nodes, and received from them. */
  readonly forwarding: Leader["counts"];
  readonly comparison: ComparisonCounts;
  readonly peers: PeerChannelStatistics;
}

/** The parts of a node that have figures. */
export interface StatisticsSources {
  readonly leases: { readonly counts: LeaseCounts };
  readonly identity: NodeIdentity;
  readonly clock: Clock;
  readonly time: Pick<ClusterTime, "view" | "agreedMicros" | "wallMicros" | "isSet">;
  readonly startedMs: number;
  /** In order. At least one, unless shards are placed. */
  readonly shards: readonly ShardParts[];
  readonly formerShards: Pick<FormerShards, "counts">;
  readonly metaGroup: Pick<ShardParts["group"], "statistics">;
  /** False on a witness and a router. */
  readonly holdsData: boolean;
  readonly router: Router;
  readonly oracle: Oracle;
  readonly log: NodeLog;
  readonly memory: MemoryBudget;
  readonly blockCache: BlockCache;
  readonly calls: { readonly budget?: { readonly usedBytes: number } };
  readonly raftCache: EntryCacheBudget;
  readonly host: GroupHost;
  readonly channel: PeerChannel;
  readonly damagedSetCount: number;
  readonly guard?: { readonly faultCount: number };
}

/** The figures of no shard at all. */
const noProgress = { appliedIndex: 0, durableIndex: 0, lastVersion: 0, watermark: 0 };
const noBacklog: ExpiryBacklog = { expiryLagMs: 0, expiryBacklogCount: 0 };
const noRepairs = { damageCount: 0, repairedCount: 0, fetchedBytes: 0, isDamaged: false };
const noWork = {
  isLeader: false,
  memberCount: 0,
  followerLagCountMax: 0,
  reads: { localCount: 0, confirmedCount: 0, askedCount: 0 },
  forwarding: { forwardedCount: 0, servedCount: 0, retriedCount: 0 },
  comparison: { comparedCount: 0, differenceCount: 0, missedCount: 0 },
};

/** Returns the figures of a node. Those of several shards are added up, or the worst one counts. */
export function nodeStatistics(sources: StatisticsSources): NodeStatistics {
  const { identity, clock, startedMs, shards, log } = sources;
  const isEmpty = shards.length === 0;
  const former = sources.formerShards.counts;
  const indexes = joinedCatalog(shards.map(({ replica }) => replica.catalog))?.indexes ?? [];
  // Bytes by key have a figure of their own, for the whole node.
  const withoutKeys = { bytesByKeyId: {} };
  const treeFigures = shards.map(({ engine, replica, upkeep }) => ({
    ...engine.statistics(replica.isLeading ? upkeep.wantedHorizons() : undefined),
    ...withoutKeys,
  }));
  return {
    clusterId: identity.clusterId,
    nodeName: identity.nodeName,
    uptimeMs: clock.monotonicMs() - startedMs,
    progress: progressStatistics(shards),
    time: {
      ...timeStatistics(
        isEmpty ? [sources.router.replica] : shards.map(({ replica }) => replica),
        clock,
      ),
      ...shards.reduce((sum, { expiry }) => expiry.addBacklog(sum), noBacklog),
    },
    indexes: {
      declaredCount: indexes.length,
      buildingCount: indexes.filter(isBeingBuilt).length,
    },
    watch: sources.router.watches.statistics(),
    leases: {
      ...sources.leases.counts,
      activeCount: shards.reduce((sum, { leases }) => sum + (leases?.gauges.activeCount ?? 0), 0),
      endingCount: shards.reduce((sum, { leases }) => sum + (leases?.gauges.endingCount ?? 0), 0),
    },
    shards: shardStatistics(sources),
    commands: isEmpty ? undefined : plus(
      sumOf(shards.map(({ replica, expiry }) => ({ ...replica.counts, ...expiry.counts }))),
      former?.commands,
    ),
    memory: memoryStatistics(sources),
    log: { ...log.statistics(), ...withoutKeys },
    group: plus(
      isEmpty
        ? { ...sources.metaGroup.statistics(), ...noGroupCounts }
        : sumOf(shards.map(({ group }) => group.statistics())),
      former?.group,
    ),
    host: sources.host.statistics(),
    cluster: plus(clusterStatistics(sources), former?.cluster),
    damage: {
      ...plus(sumOf([noRepairs, ...shards.map(({ repair }) => repair.counts)]), former?.damage),
      keptCount: sources.damagedSetCount,
      lostFileCount: sources.guard?.faultCount ?? 0,
      ...sources.guard?.faultCount ? { isDamaged: true } : {},
    },
    tree: isEmpty ? undefined : {
      ...plus(sumOf(treeFigures.map((figures) => ({ ...figures, holders: [] }))), former?.tree),
      holders: treeFigures.flatMap(({ holders }) => holders)
        .sort((left, right) => left.version - right.version),
    },
  };
}

/** Returns the sizes of the memtables and caches. */
export function memoryStatistics(
  { calls, memory, blockCache, raftCache }: StatisticsSources,
): MemoryStatistics {
  return {
    forwardedBytes: calls.budget?.usedBytes ?? 0,
    memtableBytes: memory.usedBytes,
    memtableBytesMax: memory.capacityBytes,
    frozenBytes: memory.frozenBytes,
    blockCacheBytes: blockCache.sizeBytes,
    blockCacheBytesMax: blockCache.capacityBytes,
    metadataCacheBytes: blockCache.metadata.sizeBytes,
    metadataCacheBytesMax: blockCache.metadata.capacityBytes,
    metadataBytes: blockCache.metadata.totalBytes,
    metadataReloadCount: blockCache.metadata.reloadCount,
    raftCacheBytes: raftCache.usedBytes,
    raftCacheBytesMax: raftCache.capacityBytes,
  };
}

function shardStatistics(
  { shards, holdsData, router, oracle }: StatisticsSources,
): ShardStatistics {
  const heldCount = holdsData ? shards.length : 0;
  const ledCount = holdsData ? shards.filter(({ group }) => group.isLeader).length : 0;
  if (shards.at(0)?.replica.isShared === false) return { heldCount, ledCount };
  return {
    heldCount,
    ledCount,
    lockedKeyCount: sumOf([0, ...shards.map(({ replica }) => replica.locks.keyCount)]),
    transactions: holdsData ? router.transactions.counts : undefined,
    versions: oracle.counts,
  };
}

function progressStatistics(shards: readonly ShardParts[]): ProgressStatistics {
  const held = shards.map(({ engine }) => engine.oldestHeldVersion())
    .filter((version) => version !== undefined);
  return {
    ...sumOf([
      noProgress,
      ...shards.map(({ replica }) => {
        const { appliedIndex, durableIndex, lastVersion, watermark } = replica;
        return { appliedIndex, durableIndex, lastVersion, watermark };
      }),
    ]),
    oldestHeldVersion: held.length === 0 ? undefined : Math.min(...held),
  };
}

function clusterStatistics(
  { shards, channel, time }: StatisticsSources,
): ClusterStatistics {
  const { offsetMs: clockOffsetMs, timeOffsetMs } = time.view();
  const all = shards.map(({ group, gate, leader, comparison }) => {
    const { isLeader, membership: { voters, votersOutgoing, learners } } = group;
    const { lastIndex } = group.statistics();
    const lags = group.followers().map(({ matchIndex }) => lastIndex - matchIndex);
    return {
      isLeader,
      memberCount: new Set([...voters, ...votersOutgoing, ...learners]).size,
      followerLagCountMax: Math.max(0, ...lags),
      reads: { ...gate.counts },
      forwarding: { ...leader.counts },
      comparison: { ...comparison.counts },
    };
  });
  return { ...sumOf([noWork, ...all]), clockOffsetMs, timeOffsetMs, peers: channel.statistics() };
}

function timeStatistics(replicas: readonly ReplicaView[], clock: Clock): TimeStatistics {
  const all = replicas.map((replica): TimeStatistics => {
    const { closedVersion } = replica;
    const holders = holdersOf(replica, clock.monotonicMs());
    const holdingBack = holders.find(({ isHoldingBack }) => isHoldingBack);
    return {
      closedVersion,
      // Without writes the watermark stands still, but holds nothing back: the next entry raises it.
      watermarkAgeMs: (closedVersion - (holdingBack?.version ?? closedVersion)) / 1_000,
      watermarkHolderKind: holdingBack?.kind ?? "retention",
      holderCount: holders.filter(({ ageMs }) => ageMs !== undefined).length,
      ruleCount: replica.horizons.rules.filter(isDeclared).length,
    };
  });
  const oldest = all.reduce((left, right) =>
    right.watermarkAgeMs > left.watermarkAgeMs ? right : left
  );
  return {
    ...oldest,
    closedVersion: Math.min(...all.map(({ closedVersion }) => closedVersion)),
    // A snapshot of the node holds all shards, and all have the same rules.
    holderCount: Math.max(...all.map(({ holderCount }) => holderCount)),
    ruleCount: Math.max(...all.map(({ ruleCount }) => ruleCount)),
  };
}
