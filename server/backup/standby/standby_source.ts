/**
 * Chooses what an empty cluster loads from an archive: the timeline that a new standby follows, or the timeline and
 * the version to which a cluster is restored.
 *
 * @module
 */
import {
  ArchiveError,
  checkReached,
  listTimelineRecords,
  type ObjectStore,
  planRoute,
  timelineOf,
  versionMax,
  versionName,
  withPendingLog,
} from "../../../storage/mod.ts";
import type { FollowRequest } from "../../../sharding/backup/mod.ts";
import { versionOfWallTime } from "../restore/archived_offsets.ts";
import { RecoveryTargets } from "../restore/recovery_target.ts";
import { resolveSource } from "../restore/resolved_source.ts";
import type { OpenedArchive } from "../abortable_store.ts";

/** A standby to create, or with `until` a restore. */
export interface ReplayRequest {
  /** The URL of the archive. */
  readonly from: string;
  /** The timeline; by default the one that has the recovery target. */
  readonly past?: string;
  readonly delayMs?: number;
  /** The recovery target; `versionMax` for the latest. */
  readonly until?: number;
  /** Set if `until` is a wall-clock time instead of a version. See `versionOfWallTime` for the next field. */
  readonly isWallTime?: boolean;
  readonly mayBeCommitTime?: boolean;
  /** Gives each key the TTL that it had left at the target. */
  readonly renewsTtl?: boolean;
  /** The name of a pending log, or `none`; by default the one that continues the timeline. */
  readonly pendingLog?: string;
  readonly withTokens?: boolean;
  /** The time as of which a restore reads a versioned bucket, in microseconds. */
  readonly archiveAsOf?: number;
}

/** A timeline and, for a restore, the target version and the pending log that contains it. */
interface Source extends Pick<FollowRequest, "past" | "until" | "pendingLog"> {
  /** The later writes that the latest restorable state is known to lack. */
  readonly notRestored?: readonly string[];
}

type SourceRequest = Omit<ReplayRequest, "from"> & { readonly freeBytes: number };

/** Returns the source, or a refusal if the disk is too small. @throws {ArchiveError} Also `not_covered`. */
export async function findSource(
  archive: OpenedArchive,
  request: SourceRequest,
): Promise<Source | { readonly code: string; readonly reason: string }> {
  const { past = archive.past, until, freeBytes } = request;
  if (until === undefined) return { past: past ?? await currentTimeline(archive.store) };
  const source = await findTarget(archive.store, { ...request, past, until });
  const store = withPendingLog(archive.store, { timeline: source.past, name: source.pendingLog });
  const plan = await planRoute({ store, folder: `${source.past}/`, from: 0, to: source.until });
  checkReached(plan, source.until);
  // The downloaded segments and the imported data are on the disk at the same time.
  const neededBytes = 2 * plan.totalBytes;
  if (freeBytes >= neededBytes) return source;
  const reason = `The disk has ${freeBytes} bytes free, and ${neededBytes} are needed`;
  return { code: "disk_full", reason };
}

/** Returns the timeline of the current primary. */
async function currentTimeline(store: ObjectStore): Promise<string> {
  const records = await listTimelineRecords(store, { isLenient: true });
  // The key of an ended timeline may have been retired, but keys that open no record are the wrong ones.
  if (records.every(({ clusterId }) => clusterId === undefined)) await listTimelineRecords(store);
  if (records.length === 0) throw notCovered("The archive contains no cluster yet");
  // A standby may be started before the first backup has finished.
  if (records.length === 1) return records[0].name;
  const { timeline, missing } = await RecoveryTargets.find(
    { store },
    (targets) => targets.latest(),
  );
  if (missing.length === 0) return timelineOf(timeline.folder);
  throw notCovered(
    `Several timelines match, and a standby of ${timeline.folder} would lack ${missing[0]}: wait ` +
      "for the first full backup there, or append a timeline to the path of the archive's URL",
  );
}

async function findTarget(
  archive: ObjectStore,
  request: SourceRequest & { readonly until: number },
): Promise<Source & { readonly until: number }> {
  const { until, isWallTime, mayBeCommitTime } = request;
  const { target, pendingLog: log, hasLaterRival } = await resolveSource({
    store: archive,
    past: request.past,
  }, {
    pendingLog: request.pendingLog,
    async pick(targets, { store, past: timeline }) {
      const version = isWallTime === true
        ? await versionOfWallTime(store, { wallMicros: until, mayBeCommitTime, timeline })
        : until;
      return await targets.resolve(version === versionMax ? undefined : version);
    },
  });
  const { timeline, version, missing, concurrent = [] } = target;
  if (until === versionMax && hasLaterRival) {
    throw notCovered(
      'Pending logs of several clusters match: set "pendingLog" to "none", or to a ' +
        "name that ankylo restore --dry-run lists",
    );
  }
  const past = timeline.folder.slice(0, -1);
  const notRestored = [...missing, ...concurrent];
  if (until === versionMax && timeline.logEnd > version) {
    notRestored.push(`the writes up to ${versionName(timeline.logEnd)}, because the log has a gap`);
  }
  return {
    past,
    until: version,
    ...log && { pendingLog: log.name },
    ...notRestored.length > 0 && { notRestored },
  };
}

function notCovered(message: string): ArchiveError {
  return new ArchiveError("not_covered", message);
}
