/**
 * A restore drill proves that the archive reproduces the cluster's data, and measures how long a recovery takes:
 *
 *  1. Hash the cluster's state at the current version.
 *  2. Meanwhile, wait until that version is archived. That time is the RPO.
 *  3. Restore the version into a scratch directory, by the steps of `ankylo restore --from URL`. That time is the RTO.
 *  4. Hash the restored state, and compare.
 *
 * The report is stored in the timeline, as `drill/<version>.json`.
 *
 * @module
 */
import {
  ArchiveError,
  getMetadata,
  ifReadable,
  type ObjectStore,
  putMetadata,
  removeFolder,
  timelineOf,
  versionName,
} from "../../../storage/mod.ts";
import { hashCluster, hashFolder, type StateHash } from "../../../sharding/backup/mod.ts";
import type { DrillReport, JobProgress } from "./archive_admin.ts";
import type { ArchiveContext } from "./archive_context.ts";
import { readConfiguration } from "../restore/archived_configuration.ts";
import {
  type RecoveryTarget,
  type RecoveryTargets,
  TimelineChoiceError,
} from "../restore/recovery_target.ts";
import { type ResolvedSource, resolveSource } from "../restore/resolved_source.ts";
import { restoreFolder, type RestoreRequest } from "../restore/restored_folder.ts";
import { runScratchJob } from "../scratch_job.ts";

/** The fraction of the thread's time that the restore may use. */
const restoreThreadShare = 0.25;
/** A drill hashes the cluster, downloads, merges, and hashes the result. */
const passCount = 4;
/** The number of progress reports in a drill of the expected size. */
const reportCount = 10_000;

/**
 * Runs a drill.
 *
 * @throws {StorageError} `disk_full` if there is no space for a restore. @throws {ArchiveError} `store_unavailable`,
 * `store_refused`. @throws {ShardError}
 */
export async function drill(
  context: ArchiveContext,
  onProgress: (progress: JobProgress) => void = () => {},
): Promise<DrillReport> {
  const { store, folder, clock, signal } = context;
  const version = await context.currentVersion();
  const startedMs = clock.monotonicMs();
  const archiving = context.archived(version).then(() =>
    Math.round(clock.monotonicMs() - startedMs)
  );
  const onBytes = byteCounter(context, onProgress);
  let isWanted = true;
  archiving.catch(() => isWanted = false);
  // Hashing pins the version. It stops if the backlog was discarded, because the disk may need that space.
  const hashing = hashCluster(
    { ...context, onHashed: onBytes },
    version,
    () => isWanted && !signal.aborted,
  );
  const [expected, rpoMs] = await Promise.all([hashing, archiving]);
  const target = { version, expected };
  const { rtoMs, reason, warnings = [] } = await restoreAndCompare(context, target, onBytes);
  const report: DrillReport = {
    version,
    atMs: Math.floor(clock.wallMicros() / 1_000),
    isPassed: reason === undefined,
    rpoMs,
    rtoMs,
    keyCount: expected.keyCount,
    reason,
    ...warnings.length > 0 && { warnings },
  };
  await putMetadata(store, `${folder}drill/${versionName(version)}.json`, report);
  return report;
}

/** Returns the report of the last drill; undefined if there is none, or it is unreadable. @throws {ArchiveError} */
export async function lastDrill(
  { store, folder }: Pick<ArchiveContext, "store" | "folder">,
): Promise<DrillReport | undefined> {
  const last = (await store.list(`${folder}drill/`)).at(-1);
  return last && await ifReadable(getMetadata<DrillReport>(store, last.name));
}

/** Returns a function that adds up the bytes of all passes. Their total is estimated from this node's tables. */
function byteCounter(
  context: ArchiveContext,
  onProgress: (progress: JobProgress) => void,
): (sizeBytes: number) => void {
  const expectedBytes = passCount *
    context.shards().reduce((sum, { engine }) => sum + engine.tableSizeBytes, 0);
  let doneBytes = 0;
  let reportedBytes = 0;
  return (sizeBytes) => {
    doneBytes += sizeBytes;
    const totalBytes = Math.max(doneBytes, expectedBytes);
    if (doneBytes - reportedBytes < totalBytes / reportCount) return;
    reportedBytes = doneBytes;
    onProgress({ doneBytes, totalBytes });
  };
}

/** Restores a version into a scratch directory. The result has a `reason` if that fails or the hash differs. */
async function restoreAndCompare(
  context: ArchiveContext,
  { version: to, expected }: { readonly version: number; readonly expected: StateHash },
  onBytes: (sizeBytes: number) => void,
): Promise<Pick<DrillReport, "rtoMs" | "reason" | "warnings">> {
  const { scratch: { disk, directory }, clock, random, logger, signal } = context;
  const dataDirectory = `${directory}/drill`;
  const startedMs = clock.monotonicMs();
  const tookMs = () => Math.round(clock.monotonicMs() - startedMs);
  try {
    const archive = await context.reopen?.() ?? context.store;
    const { store, target: { timeline: { folder } }, pendingLog, ambiguity } = await runScratchJob(
      () => findDrillSource(archive, { own: timelineOf(context.folder), to }),
      signal,
    );
    const configuration = await readConfiguration({
      store: archive,
      folder,
      pendingLog: pendingLog?.name,
      to,
      nowMicros: clock.wallMicros(),
    });
    let downloadedBytes = 0;
    const request: RestoreRequest = {
      store,
      folder,
      configuration,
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
      onProgress({ readBytes }) {
        onBytes(readBytes - downloadedBytes);
        downloadedBytes = readBytes;
      },
      onMerged: onBytes,
    };
    const { layout, ...report } = await runScratchJob(() => restoreFolder(request), signal);
    const warnings = [
      ...ambiguity === undefined ? [] : [ambiguity],
      ...report.leftOut.map((what) => `skipped: ${what}`),
      ...configuration.version === 0 ? [`not restored: ${configuration.notRestored[0]}`] : [],
      ...report.warnings,
    ];
    const rtoMs = tookMs();
    const restored = await runScratchJob(
      () => hashFolder({ ...context, onHashed: onBytes }, { dataDirectory, layout, version: to }),
      signal,
    );
    if (restored.keyCount === expected.keyCount && restored.sum === expected.sum) {
      return { rtoMs, warnings };
    }
    const reason =
      `the restore produced ${restored.keyCount} keys with hash ${restored.sum}, but the ` +
      `cluster has ${expected.keyCount} with ${expected.sum}`;
    return { rtoMs, reason };
  } catch (error) {
    // An archive that cannot be restored is a result of the drill. An outage of the store is not.
    const isFinding = error instanceof ArchiveError && error.code !== "store_unavailable";
    if (!isFinding) throw error;
    return { rtoMs: tookMs(), reason: error.message };
  } finally {
    await removeFolder({ disk, clock, directory: dataDirectory });
  }
}

/**
 * Resolves a version as an operator would who has only the archive's URL. If that operator had to name the timeline, as
 * while a restored copy shares the archive, the drill names it too, and reports why.
 */
async function findDrillSource(
  store: ObjectStore,
  { own, to }: { readonly own: string; readonly to: number },
): Promise<ResolvedSource & { readonly ambiguity?: string }> {
  const pick = async (targets: RecoveryTargets): Promise<RecoveryTarget> => {
    // The comparison needs a fixed version, but most restores ask for `latest`, which has checks of its own.
    await targets.latest();
    return await targets.resolve(to);
  };
  try {
    return await resolveSource({ store }, { pick });
  } catch (error) {
    if (!(error instanceof TimelineChoiceError)) throw error;
    const ambiguity = `a restore must append ${own} to the archive's URL. ${error.reason}`;
    return { ...await resolveSource({ store, past: own }, { pick }), ambiguity };
  }
}
