/**
 * The figures that each node tells the others about itself, for an overview of the cluster.
 *
 * On the wire between nodes: fields are added, and never change their meaning.
 *
 * @module
 */
import type { OwnSettings } from "../../../node/mod.ts";
import type { ArchiveStatus, JobTrouble } from "../../../node/mod.ts";
import { type QuotaUse, usedRatioOf } from "../../../requests/access/quota_limits.ts";
import type { CertificateProblem } from "../../../config/certificate_health.ts";
import type { AppContext, NodeView } from "../../../requests/context/context.ts";
import type { CredentialExpiry } from "../../../telemetry/credential_expiry.ts";
import type { Load } from "../../../telemetry/load_series.ts";
import { productVersion } from "../../../formats/version.ts";
import type { ActivityReport } from "./node_activity.ts";
import { type PeerFigures, peerFigures } from "./overview_peers.ts";
import { described, objectSchema } from "../../../formats/schemas.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

type ArchivePhase = ArchiveStatus["phase"];

export const diskSchema = objectSchema("DiskFigures", {
  totalBytes: "number|null",
  freeBytes: "number|null",
  liveBytes: described("number", "Newest values, including unflushed ones; estimated"),
  logicalBytes: described("number", "Newest values before compression; estimated"),
  historyBytes: described("number", "Old versions; estimated"),
  logBytes: described("number", "Write-ahead log"),
  reclaimableBytes: described("number", "Bytes of old versions that VACUUM can reclaim now"),
});

/** Sizes on the disk of a node, in bytes. */
export type DiskFigures = TypeOf<typeof diskSchema>;

/** Figures of an archive, from the node that works for it. */
export interface ArchiveFigures {
  readonly target: string;
  /** That of its node, or `silent` if that has not told. */
  readonly phase: ArchivePhase | "silent";
  readonly protected: boolean | null;
  readonly rpoMs: number | null;
  readonly waiting: string | null;
  readonly lastDrill: { readonly time: string; readonly passed: boolean } | null;
  /** The state of the archiver's verdict on the recovery window. Absent before release 0.7.0. */
  readonly windowState?: NonNullable<ArchiveStatus["window"]>["state"];
}

/** The figures that a node tells the others about itself. */
export interface NodeFigures extends PeerFigures {
  readonly version: string;
  /** Highest peer protocol that the node offers. */
  readonly protocol: number;
  readonly isMetaLeader: boolean;
  readonly lagMs: number | null;
  readonly load: Load | null;
  /** Only on request, and absent before release 0.7.0. */
  readonly activity?: ActivityReport;
  readonly disk: DiskFigures | null;
  readonly archives: readonly ArchiveFigures[];
  /** Reasons why somebody should look at the node. */
  readonly damage: string | null;
  /** Set if the node has lost files, and counts in no quorum. */
  readonly cannotStore?: true;
  /** An archive in which no full backup of the cluster is known yet. */
  readonly awaitedBackup?: string;
  readonly shortage: string | null;
  readonly clockProblem: string | null;
  /** Absent while syncs are fast. */
  readonly slowSyncMs?: number;
  /** What it reports to the meta group. Never in a response: it has fingerprints. */
  readonly ownSettings?: { readonly values: OwnSettings; readonly hasFingerprints: boolean };
  /** Absent on further data threads. */
  readonly certificateProblems?: readonly CertificateProblem[];
  /** The first of the credentials in use that expire soon or have expired. */
  readonly credentials?: readonly CredentialExpiry[];
  readonly jobs?: readonly JobTrouble[];
  /** Absent unless the node is a standby that has data. */
  readonly standby?: StandbyFigures;
  readonly switchover?: AppContext["cluster"]["switchover"];
  /** The successor of a fenced cluster. */
  readonly fencedBy?: string;
  /** Set if that takeover may have preceded the restore of the cluster. */
  readonly isFenceOrderUnknown?: true;
  /** Other clusters that accept writes to the same data. */
  readonly otherPrimaries?: readonly string[];
  /** The number of exceeded quotas, and the first one. Absent if there is none. */
  readonly exceededQuotas?:
    & Pick<QuotaUse, "prefix" | "sizeBytesMax">
    & { readonly count: number; readonly usedBytes: number };
}

/** How far a standby is behind. */
export interface StandbyFigures {
  readonly from: string;
  readonly delayMs: number;
  /** The lag beyond the delay. */
  readonly excessLagMs: number;
  readonly isPaused?: boolean;
}

/** Returns the lag of a standby; undefined while it has no data, and during a restore. */
export function standbyFigures({ standby }: Pick<NodeView, "standby">): StandbyFigures | undefined {
  const here = standby?.here;
  if (here === undefined || here.end !== undefined) return undefined;
  const { from, until, position, lagMs, delayMs, isPaused } = here;
  if (until !== undefined || position === 0) return undefined;
  return { from, delayMs, isPaused, excessLagMs: Math.max(0, Math.round(lagMs - delayMs)) };
}

/** Returns what a node knows of promotions beside its cluster. */
export function fencingFigures(
  { fencing }: Pick<NodeView, "fencing">,
): Pick<NodeFigures, "fencedBy" | "isFenceOrderUnknown" | "otherPrimaries"> {
  const { failover, rivals = [] } = fencing?.view ?? {};
  return {
    ...failover?.outcome === "fenced" && { fencedBy: failover.successor },
    ...failover?.outcome === "fenced" && failover.isOrderUnknown && { isFenceOrderUnknown: true },
    ...rivals.length > 0 && { otherPrimaries: rivals.map(({ name }) => name) },
  };
}

/** Returns the figures of this node. */
export function figuresOf(
  { clock, cluster, config, node, peers }: AppContext,
  { load, disk, quotas = [] }: Pick<NodeFigures, "load" | "disk"> & {
    readonly quotas?: readonly QuotaUse[];
  },
): NodeFigures {
  const exceededQuotas = quotas.length === 0 ? undefined : {
    count: quotas.length,
    prefix: quotas[0].prefix,
    sizeBytesMax: quotas[0].sizeBytesMax,
    usedBytes: Math.round(usedRatioOf(quotas[0]) * Math.max(1, quotas[0].sizeBytesMax)),
  };
  const awaitedBackup = node.archives.awaitingBackup().at(0);
  const values = cluster.ownSettings?.();
  return {
    version: productVersion,
    protocol: peers.ownProtocol,
    isMetaLeader: cluster.isMetaLeader,
    lagMs: cluster.lagMs === undefined ? null : Math.round(cluster.lagMs),
    load,
    disk,
    archives: node.archives.states().flatMap(({ target }) => {
      const status = node.archives.status(target);
      if (status === undefined) return [];
      const { lastDrill: drill } = status;
      return [{
        target,
        phase: status.phase,
        protected: status.isProtected,
        rpoMs: status.rpoMs ?? null,
        waiting: status.waiting ?? null,
        lastDrill: drill === undefined
          ? null
          : { time: new Date(drill.atMs).toISOString(), passed: drill.isPassed },
        ...status.window && { windowState: status.window.state },
      }];
    }),
    ...awaitedBackup !== undefined && { awaitedBackup },
    damage: cluster.damage ?? null,
    ...cluster.cannotStore === true && { cannotStore: true },
    shortage: node.shortage ?? null,
    clockProblem: cluster.clockProblem ?? null,
    slowSyncMs: cluster.slowSyncMs,
    ownSettings: values &&
      { values, hasFingerprints: cluster.reports?.fingerprintKey !== undefined },
    certificateProblems: node.certificates?.problems(clock.wallMicros() / 1_000),
    jobs: node.jobs?.troubles,
    standby: standbyFigures(node),
    switchover: cluster.switchover,
    ...fencingFigures(node),
    ...exceededQuotas && { exceededQuotas },
    ...peerFigures({ cluster, config, peers }),
  };
}

/** Used part of a node's statistics. */
interface SizeStatistics {
  readonly disk?: { readonly totalBytes?: number; readonly freeBytes?: number };
  readonly log?: { readonly sizeBytes: number };
  readonly tree?: {
    readonly levels: readonly { readonly sizeBytes: number; readonly entryCount: number }[];
    readonly deadEntryCount: number;
    readonly deadBytes?: number;
    readonly unflushedBytes?: number;
    readonly unflushedLiveBytes?: number;
    readonly logicalBytes?: number;
    readonly reclaimableBytes: number;
  };
}

/** Returns the sizes in the statistics of a node; null if it has no data. */
export function diskFigures({ disk, log, tree: known }: SizeStatistics): DiskFigures | null {
  if (known === undefined && disk === undefined) return null;
  // A node may hold no placed shard.
  const tree = known ?? { levels: [], deadEntryCount: 0, reclaimableBytes: 0 };
  const sizeBytes = tree.levels.reduce((sum, level) => sum + level.sizeBytes, 0);
  const entryCount = tree.levels.reduce((sum, level) => sum + level.entryCount, 0);
  // Replicas flush independently, so one may have all of its data in memtables.
  const { unflushedBytes = 0, unflushedLiveBytes = 0, logicalBytes = 0, deadBytes } = tree;
  const deadPart = deadBytes === undefined
    ? tree.deadEntryCount / Math.max(1, entryCount)
    : deadBytes / Math.max(1, deadBytes + logicalBytes - unflushedLiveBytes);
  const historyBytes = Math.round(sizeBytes * Math.min(1, deadPart));
  return {
    totalBytes: disk?.totalBytes ?? null,
    freeBytes: disk?.freeBytes ?? null,
    liveBytes: sizeBytes - historyBytes + unflushedLiveBytes,
    historyBytes: historyBytes + unflushedBytes - unflushedLiveBytes,
    logicalBytes,
    logBytes: log?.sizeBytes ?? 0,
    // Estimated before compression, so it may be more than there is.
    reclaimableBytes: Math.min(historyBytes, Math.round(tree.reclaimableBytes)),
  };
}
