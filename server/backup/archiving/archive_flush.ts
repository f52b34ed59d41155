/**
 * Brings one archive up to date without delay, at the request of a stopping node (`clean_stop.ts`).
 *
 * The regular archiver does the work, so the result is an ordinary timeline or pending log.
 *
 * @module
 */
import { StorageError } from "../../../storage/mod.ts";
import {
  archiveOf,
  type ChangeSpan,
  hasCode,
  isEmptyPart,
  type LogReadOptions,
  pause,
  readLog,
  untilStopped,
} from "../../../sharding/backup/mod.ts";
import type { ArchivingNode } from "./archive_context.ts";
import type { Archiver } from "./archiver.ts";

/** A request to flush an archive. On the wire. */
export interface FlushRequest {
  readonly target: string;
  /** The version that an earlier attempt has chosen. Without it, the present is used. */
  readonly version?: number;
  /** Set if no archiver may remain after the stop. The receiver then claims the archive and takes a missing backup. */
  readonly isLast: boolean;
  readonly waitMs: number;
}

/** The result of one attempt. On the wire. */
export interface FlushProgress {
  /** The version to reach. Absent if the cluster could not provide one. */
  readonly version?: number;
  /** The archive can be restored up to this version; 0 if not at all. */
  readonly archivedVersion: number;
  /** Set if no full backup leads to the end of the log. */
  readonly lacksBackup?: boolean;
  /** The last error of the store, while its calls fail. */
  readonly failure?: string;
  /** Why `version` is not archived yet. Absent once it is. */
  readonly reason?: string;
}

/** An archive that this node is configured with. */
export interface FlushedArchive {
  readonly node: ArchivingNode;
  readonly archiver: Archiver;
  /** Aborted when the node closes. */
  readonly signal: AbortSignal;
}

const pollMs = 10;
/** A tiny fraction of the size limit of a log read, because `hasNoWrites` needs only the first commit. */
const probeShare = 0.0001;

/** Waits up to `waitMs` until the archive has every write that was acknowledged before the first attempt. */
export async function flushArchive(
  archive: FlushedArchive,
  request: FlushRequest,
): Promise<FlushProgress> {
  const { node: { clock, gate }, archiver, signal } = archive;
  const deadlineMs = clock.monotonicMs() + request.waitMs;
  if (request.isLast) archiver.hurry();
  let { version } = request;
  try {
    version ??= await untilStopped(Promise.resolve(gate.version({ deadlineMs })), signal);
  } catch (error) {
    ignoreOperational(error);
  }
  /** The archiver run that has been asked for `version`. A new run, as on a new timeline, must be asked again. */
  let askedWork: object | undefined;
  let hasAskedForBackup = false;
  while (version !== undefined && !signal.aborted) {
    const { work } = archiver;
    version = Math.max(version, work?.shipping.configurationVersion ?? 0);
    const progress = progressOf(archive, { target: request.target, version });
    if (progress.reason === undefined) return progress;
    if (clock.monotonicMs() >= deadlineMs) break;
    // Errors of these two requests are ignored here, because the next `progressOf` reports them.
    if (work !== askedWork) work?.shipping.archived(version).catch(() => {});
    askedWork = work;
    if (request.isLast && progress.lacksBackup && work?.jobs !== undefined && !hasAskedForBackup) {
      hasAskedForBackup = true;
      work.jobs.run("full").catch(() => {});
    }
    await pause(pollMs, { clock, signal });
  }
  const progress = progressOf(archive, { target: request.target, version });
  if (version === undefined || signal.aborted) return progress;
  const span = { after: progress.archivedVersion, through: version };
  const isComplete = !progress.lacksBackup && await isNothingMissing(archive, request.target, span);
  return isComplete ? { version, archivedVersion: version } : progress;
}

/** Tells whether nothing was written in a span. False if that cannot be determined. */
export async function hasNoWrites(reading: LogReadOptions, span: ChangeSpan): Promise<boolean> {
  if (span.through <= span.after) return true;
  const part = await readLog({ ...reading, share: probeShare }, span).catch(ignoreOperational);
  return part?.through === span.through && isEmptyPart(part);
}

/** Returns how far the archive is restorable, and why that is short of `version`. */
function progressOf(
  { node, archiver }: FlushedArchive,
  { target, version }: Pick<FlushRequest, "target" | "version">,
): FlushProgress {
  const noVersion = version === undefined ? "a shard or the meta group has no leader" : undefined;
  const shipping = archiver.work?.shipping;
  if (shipping === undefined) {
    const archivedVersion = archiveOf(node.machine.state.archives, target)?.position ?? 0;
    return { version, archivedVersion, reason: noVersion ?? "no archiver has confirmed the log" };
  }
  const { isProtected, rpoMs, phase, waiting } = shipping.statistics;
  const failure = phase === "waiting" ? waiting : undefined;
  if (!shipping.coverage.isKnown) {
    const reason = failure ?? noVersion ?? "the store did not respond";
    return { version, archivedVersion: shipping.coveredVersion, failure, reason };
  }
  if (!isProtected) {
    const archivedVersion = rpoMs === undefined ? 0 : node.replica.versionNow - rpoMs * 1_000;
    const reason = failure ?? noVersion ?? "no full backup leads to the end of the log yet";
    return { version, archivedVersion, lacksBackup: true, failure, reason };
  }
  const archivedVersion = shipping.coveredVersion;
  if (version !== undefined && archivedVersion >= version) return { version, archivedVersion };
  const reason = failure ?? noVersion ?? "the upload did not finish";
  return { version, archivedVersion, failure, reason };
}

/**
 * Tells whether the unarchived span of an unfinished flush is empty. An idle cluster then loses nothing, although its
 * store is unreachable.
 */
async function isNothingMissing(
  { node, archiver, signal }: FlushedArchive,
  target: string,
  span: ChangeSpan,
): Promise<boolean> {
  const { replica, placed, clock, gate } = node;
  const { work } = archiver;
  if (work === undefined || work.shipping.configurationVersion > span.after) return false;
  const check = async (): Promise<boolean> => {
    await gate.reach(span.through, { deadlineMs: clock.monotonicMs() + 10 * pollMs });
    return await hasNoWrites({ replica, placed, clock, owner: target }, span);
  };
  return await untilStopped(check(), signal).catch(ignoreOperational) === true;
}

/** Ignores the failure of a shard, a peer or the disk, and rethrows any other error. */
export function ignoreOperational(error: unknown): undefined {
  if (!hasCode(error) && !(error instanceof StorageError)) throw error;
}
