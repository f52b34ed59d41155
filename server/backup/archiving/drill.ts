/**
 * A drill: proves that the archive gives back what the cluster has, and measures how long that takes.
 *
 * 1. It takes a version of now, and hashes the state at it (`maintenance/state_hash.ts`).
 * 2. It waits until the log has passed the version. That is the RPO: what is written now would be lost until then.
 * 3. It restores the version into a scratch folder. That is the RTO.
 * 4. It hashes the state there, and compares.
 *
 * The report stays in the archive, as `drill/<version>.json`.
 *
 * @module
 */
import {
  ArchiveError,
  getIntactMetadata,
  putMetadata,
  removeFolder,
  versionName,
} from "../../../storage/mod.ts";
import { hashCluster, hashFolder, type StateHash } from "../../../sharding/backup/mod.ts";
import type { JobProgress } from "./archive_admin.ts";
import type { ArchiveContext } from "./archive_context.ts";
import { restoreFolder, type RestoreRequest } from "../restore/restored_folder.ts";
import { runScratchJob } from "../scratch_job.ts";

/** The report of a drill. On disk since format 1. */
export interface DrillReport {
  readonly version: number;
  /** Wall clock at its end, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** The same state came back. */
  readonly isPassed: boolean;
  /** Time until a write of that moment was in the archive. */
  readonly rpoMs: number;
  /** Time that the restore took. */
  readonly rtoMs: number;
  /** Keys at that version. */
  readonly keyCount: number;
  /** The reason if it was not passed. */
  readonly reason?: string;
  /** The warnings of the restore, if any. */
  readonly warnings?: readonly string[];
}

/** Requests get the rest of the thread's time. */
const restoreThreadShare = 0.25;

/**
 * Runs a drill.
 *
 * @throws {StorageError} `disk_full` if there is no room for a restore. @throws {ArchiveError} `store_unavailable`,
 * `store_refused`. @throws {ShardError}
 */
export async function drill(
  work: ArchiveContext,
  onProgress: (progress: JobProgress) => void = () => {},
): Promise<DrillReport> {
  const { store, folder, clock, signal } = work;
  const version = await work.currentVersion();
  const startedMs = clock.monotonicMs();
  const archiving = work.archived(version).then(() => Math.round(clock.monotonicMs() - startedMs));
  let isWanted = true;
  archiving.catch(() => isWanted = false);
  // A disk may need what it holds: then the log was let go too.
  const hashing = hashCluster(work, version, () => isWanted && !signal.aborted);
  const [here, rpoMs] = await Promise.all([hashing, archiving]);
  const { rtoMs, reason, warnings = [] } = await restoreAndCompare(work, {
    version,
    here,
    onProgress,
  });
  const report: DrillReport = {
    version,
    atMs: Math.floor(clock.wallMicros() / 1_000),
    isPassed: reason === undefined,
    rpoMs,
    rtoMs,
    keyCount: here.keyCount,
    reason,
    ...warnings.length > 0 && { warnings },
  };
  await putMetadata(store, `${folder}drill/${versionName(version)}.json`, report);
  return report;
}

/** Returns the report of the last drill; undefined without a sound one. @throws {ArchiveError} */
export async function lastDrill(
  { store, folder }: Pick<ArchiveContext, "store" | "folder">,
): Promise<DrillReport | undefined> {
  const last = (await store.list(`${folder}drill/`)).at(-1);
  return last && await getIntactMetadata<DrillReport>(store, last.name);
}

/** Restores a version into a scratch folder. Returns the reason if it is not what the cluster has. */
async function restoreAndCompare(
  work: ArchiveContext,
  { version: to, here, onProgress }: {
    readonly version: number;
    readonly here: StateHash;
    onProgress(progress: JobProgress): void;
  },
): Promise<Pick<DrillReport, "rtoMs" | "reason" | "warnings">> {
  const { store, folder, scratch: { disk, directory }, clock, random, logger, signal } = work;
  const dataDirectory = `${directory}/drill`;
  const startedMs = clock.monotonicMs();
  const tookMs = () => Math.round(clock.monotonicMs() - startedMs);
  try {
    const request: RestoreRequest = {
      store,
      folder,
      to,
      disk,
      clock,
      random,
      logger,
      dataDirectory,
      nodeName: "drill",
      sharesDiskWithNode: true,
      threadShare: restoreThreadShare,
      signal,
      onProgress: ({ readBytes, totalBytes }) => onProgress({ doneBytes: readBytes, totalBytes }),
    };
    const { layout, warnings } = await runScratchJob(() => restoreFolder(request), signal);
    const rtoMs = tookMs();
    const there = await runScratchJob(
      () => hashFolder(work, { dataDirectory, layout, version: to }),
      signal,
    );
    if (there.keyCount === here.keyCount && there.sum === here.sum) return { rtoMs, warnings };
    const reason = `the restore produced ${there.keyCount} keys with hash ${there.sum}, but the ` +
      `cluster has ${here.keyCount} with ${here.sum}`;
    return { rtoMs, reason };
  } catch (error) {
    // It is what a drill is for: the archive cannot give the state back.
    const isFinding = error instanceof ArchiveError && !error.code.startsWith("store_");
    if (!isFinding) throw error;
    return { rtoMs: tookMs(), reason: error.message };
  } finally {
    await removeFolder({ disk, clock, directory: dataDirectory });
  }
}
