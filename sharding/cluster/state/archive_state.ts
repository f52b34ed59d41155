/**
 * The replicated state of each archive: its timeline, its position, its backup policy and its archiver.
 *
 * VACUUM never passes the lowest position (`archive_positions.ts`), so any node can still ship what an archive lacks.
 *
 * A change is a compare-and-set on the epoch and the timeline, so an archiver's changes end with the next claim. All
 * releases preserve fields that they do not know.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import type { ObjectDamage, Span, TimelineParent } from "../../../storage/mod.ts";

/** An archive of the log. Plain data, stored and sent as JSON. */
export interface ArchiveState {
  /** Its URL without secrets and parameters. */
  readonly target: string;
  /** The name of the current timeline. */
  readonly past: string;
  /** When and why the timeline began. */
  readonly began: PastBeginning;
  /** A timeline that the archive is known to contain. A store without it is unmounted, or another one. */
  readonly knownPast?: string;
  /** The log is archived up to this version, except for gaps. */
  readonly position: number;
  /** False from a full restart until the archiver has ruled out a clone, compared the log and uploaded a segment. */
  readonly isCompared: boolean;
  /** Set by a forced recovery, after which the timeline may have commits that the cluster lacks. */
  readonly isAhead?: boolean;
  /** The node that writes to the archive. */
  readonly archiverId: NodeId;
  /** Rises with each claim. */
  readonly epoch: number;
  /** The time of the last change. */
  readonly atMicros: number;
  /** Absent until a node of release 0.5.0 or later has been the archiver. */
  readonly policy?: StoredPolicy;
  /** Set if the cluster began with data of its own beside the backups of another. Known since release 0.6.0. */
  readonly otherCluster?: { readonly clusterId: string; readonly timeline: string };
  /** The end of the last backlog that was discarded. Known since release 0.6.0, like the next field. */
  readonly discardedThrough?: number;
  /** The newest damage that the last verification has found, if `window` cannot list it. */
  readonly damage?: UncoveredDamage | null;
  /** Known since release 0.7.0. An archiver of an earlier release leaves it unchanged. */
  readonly window?: WindowRecord;
  /** Why the store or the keys have refused the last `archive check`. Known since release 0.7.0. */
  readonly checkFailure?: string | null;
}

/** What the last survey of an archive has found about its recovery window. */
export interface WindowRecord {
  /** The timeline that was surveyed. */
  readonly past: string;
  /** The versions that have been restorable, and that no expiry has given up. */
  readonly expected: readonly Span[];
  /** The versions that are known to be lost. */
  readonly lost: readonly Span[];
  readonly damaged: readonly ObjectDamage[];
  readonly threats: readonly string[];
  readonly lastDrill?: {
    readonly atMs: number;
    readonly isPassed: boolean;
    readonly rpoMs: number;
    readonly rtoMs: number;
    readonly reason?: string;
  };
}

/** A corrupt object that a verification has found, and the version that cannot be restored without it. */
export interface UncoveredDamage {
  readonly version: number;
  readonly reason: string;
}

/** How long an archive keeps backups, and when it takes them. */
export interface BackupPolicy {
  /** The recovery window. Null if a predecessor's window is unknown: then nothing expires. */
  readonly keepMs: number | null;
  /** The minimum number of base backups to keep. */
  readonly keepFullCount: number;
  /** Cron expressions, or "never". */
  readonly full: string;
  readonly differential: string;
  readonly incremental: string;
  readonly drill: string;
}

export type PolicyField = keyof BackupPolicy;

/** A policy as the meta group and the archive store it. */
export interface StoredPolicy {
  readonly inEffect: BackupPolicy;
  /** The values of `ankylo backup policy set`, which override flags. */
  readonly setByCommand: Partial<BackupPolicy>;
}

/** What a configuration snapshot tells a successor about backups. */
export interface PolicyHandover {
  /** The policy of the archive that contains the snapshot. */
  readonly policy: StoredPolicy;
  /** All archives of the cluster, beginning with that one. */
  readonly archives: readonly {
    readonly target: string;
    readonly timeline: string;
    /** Absent for an archive that only a predecessor wrote to, and before release 0.6.0. */
    readonly isWritten?: true;
  }[];
  /** The archiver's limits for old versions, by flag. They are compared, but not inherited. */
  readonly historyLimits: Readonly<Record<string, number>>;
  /** The URL parameters with which that archive requests server-side encryption. Absent before release 0.6.0. */
  readonly encryption?: string;
  /** Set if the archiver answers the probes of a standby. Absent before release 0.7.0. */
  readonly answersProbes?: true;
}

/** The first version of a timeline, and the reason for it. */
export interface PastBeginning {
  readonly at: number;
  readonly reason: "new" | "commits_lost" | "cloned";
  /** The cluster's previous timeline, if it had one. */
  readonly origin?: string;
  /** The timelines before `origin` that it continues too, newest first. Known since release 0.6.0. */
  readonly earlier?: readonly string[];
  /** Set if it began with a promotion. Known since version 17. */
  readonly parent?: TimelineParent;
}

/** A change of one archive. */
export interface ArchiveChange {
  readonly target: string;
  /** The expected epoch and timeline: 0 and "" for a new archive. */
  readonly epoch: number;
  readonly past: string;
  /** The fields that change. Without them the archive is forgotten. */
  readonly set?: Partial<Omit<ArchiveState, "target" | "atMicros">>;
}

/** Every check for promotions costs one request per timeline. */
const earlierCountMax = 7;

/** Returns the current timeline and those that it continues, newest first. Standbys may still follow any of them. */
export function timelinesOf(
  { past, began: { reason, origin, earlier = [] } }: ArchiveState,
): readonly string[] {
  return reason === "cloned" || origin === undefined ? [past] : [past, origin, ...earlier];
}

/** Returns the fields with which a new timeline continues the given ones. */
export function continuing(
  [origin, ...earlier]: readonly string[],
): Pick<PastBeginning, "origin" | "earlier"> {
  return { origin, ...earlier.length > 0 && { earlier: earlier.slice(0, earlierCountMax) } };
}

/** Returns the archives after a forced recovery. Each claim ends, and the next archiver begins a new timeline. */
export function afterForcedRecovery(archives: readonly ArchiveState[]): readonly ArchiveState[] {
  return archives.map((one) => ({ ...one, epoch: one.epoch + 1, isAhead: true }));
}

/** Returns the archives after a change; undefined if it was made for another state. */
export function withArchive(
  archives: readonly ArchiveState[],
  { target, epoch, past, set }: ArchiveChange,
  atMicros: number,
): readonly ArchiveState[] | undefined {
  const known = archiveOf(archives, target);
  if ((known?.epoch ?? 0) !== epoch || (known?.past ?? "") !== past) return undefined;
  const others = archives.filter((archive) => archive !== known);
  if (set === undefined) return others;
  // The first change sets every field.
  const changed = { ...known, ...set, target, atMicros } as ArchiveState;
  // Within a timeline, the position never falls.
  const isOlder = known !== undefined && known.past === changed.past &&
    known.position > changed.position;
  return [...others, isOlder ? { ...changed, position: known.position } : changed];
}

export function archiveOf(
  archives: readonly ArchiveState[],
  target: string,
): ArchiveState | undefined {
  return archives.find((archive) => archive.target === target);
}
