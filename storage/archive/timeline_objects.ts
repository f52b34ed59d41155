/**
 * Lists and deletes the objects of a timeline, for expiry and for `backup expire --drop-timeline`.
 *
 * @module
 */
import type { Clock } from "../env/mod.ts";
import { segmentsOfHistory } from "./history.ts";
import { inParallel } from "./in_parallel.ts";
import { listArchive } from "./inventory.ts";
import { listCopied } from "./metadata_copies.ts";
import { deleteWithCopy } from "./metadata_object.ts";
import { ArchiveError, type ObjectStore, type StoredObject } from "./object_store.ts";
import { pendingLogsIn } from "./pending_log.ts";
import { deleteRestoreTraces } from "./restore_traces.ts";
import { isBaseBackup, newestEndOf, parseSegmentName, segmentName } from "./segment.ts";
import { deleteTimelineRecord, getTimelineRecord, longTermNameOf } from "./timeline.ts";

/** The objects of a timeline, without its long-term backups. */
export interface TimelineObjects {
  readonly objects: readonly StoredObject[];
  /** The newest version in them, including unfinished backups and pending logs. */
  readonly end: number;
}

/** The archive from which objects are deleted. */
export interface DeleteOptions {
  readonly store: ObjectStore;
  /** Only counts what would be deleted. */
  readonly isDryRun?: boolean;
  readonly signal?: AbortSignal;
}

/** The objects that were deleted, or would be. */
export interface Deletion {
  readonly deletedCount: number;
  readonly deletedBytes: number;
}

/** A timeline that was written this recently may belong to a running cluster. */
export const liveMicros = 600_000_000;

const requestCountMax = 8;

/** Lists the folder of a timeline or of a long-term backup. @throws {ArchiveError} */
export async function listTimeline(store: ObjectStore, folder: string): Promise<TimelineObjects> {
  const objects = (await store.list(folder)).filter(({ name }) =>
    !name.startsWith(`${folder}kept/`)
  );
  const segments = objects.flatMap(({ name }) => parseSegmentName(name)?.segment ?? []);
  const pendingEnds = pendingLogsIn(objects).map(({ start, end }) => Math.max(start, end));
  return { objects, end: Math.max(newestEndOf(segments), ...pendingEnds) };
}

/**
 * Deletes objects. Restore points, `verified` markers and manifests go first, so that after an interruption nothing
 * refers to data that is gone.
 *
 * @throws {ArchiveError}
 */
export async function deleteObjects(
  objects: readonly StoredObject[],
  { store, isDryRun = false, signal }: DeleteOptions,
): Promise<Deletion> {
  const names = isDryRun ? [] : objects.map(({ name }) => name);
  const segments = names.flatMap((name) => parseSegmentName(name)?.segment ?? []);
  // A stale listing may show the tables of a backup, but not its marker and its manifest.
  const backups = [...new Set(segments.filter(({ job }) => job !== undefined).map(segmentName))];
  const phases = [
    names.filter((name) => /\/point\/[^/]+$/.test(name)),
    backups.map((folder) => `${folder}verified`),
    backups.map((folder) => `${folder}manifest.json`),
    names,
  ];
  for (const phase of phases) {
    await inParallel(phase, requestCountMax, async (name) => {
      signal?.throwIfAborted();
      await deleteWithCopy(store, name);
    });
  }
  const deletedBytes = objects.reduce((total, { sizeBytes }) => total + sizeBytes, 0);
  return { deletedCount: objects.length, deletedBytes };
}

/**
 * Deletes a timeline except for its long-term backups, or one of those, given as `TIMELINE/kept/NAME`.
 *
 * @throws {ArchiveError} `invalid_archive` if it does not exist, is in use, or another timeline depends on it.
 */
export async function dropTimeline(
  request: DeleteOptions & { readonly clock: Clock; readonly timeline: string },
): Promise<Deletion> {
  const { store, clock, timeline, isDryRun = false } = request;
  const refusal = (reason: string): ArchiveError =>
    new ArchiveError("invalid_archive", `Cannot delete the timeline ${timeline}: ${reason}`);
  const folder = `${timeline}/`;
  const isLongTerm = longTermNameOf(timeline) !== undefined;
  const { histories, segments } = await listArchive(store);
  let { objects, end } = await listTimeline(store, folder);
  // A lost object would otherwise be written again, or stay a threat.
  const lost = [...await listCopied(store)].filter((name) =>
    name.startsWith(folder) && !name.startsWith(`${folder}kept/`) &&
    !objects.some((object) => object.name === name)
  );
  objects = objects.concat(lost.map((name) => ({ name, sizeBytes: 0 })));
  if (objects.length === 0 && !histories.has(folder)) throw refusal("it does not exist");
  if (!isLongTerm && end > clock.wallMicros() - liveMicros) {
    throw refusal("a cluster has written into it in the last ten minutes");
  }
  for (const [child, history] of histories) {
    const index = history.findIndex((part) => part.folder === folder);
    if (index < 0 || child === folder) continue;
    if (segmentsOfHistory(history.slice(index + 1), segments).some(isBaseBackup)) continue;
    throw refusal(`${child.slice(0, -1)} has no full backup, and cannot be restored without it`);
  }
  // A long-term backup that crosses a promotion has a folder in each of the timelines.
  for (const part of isLongTerm ? histories.get(folder)?.slice(0, -1) ?? [] : []) {
    objects = objects.concat((await listTimeline(store, part.folder)).objects);
  }
  if (!isDryRun && !isLongTerm) {
    const writerId = (await getTimelineRecord(store, timeline))?.clusterId;
    await deleteRestoreTraces(
      store,
      (trace) => trace.timeline === timeline || trace.clusterId === writerId,
    );
  }
  if (!isDryRun) await deleteTimelineRecord(store, timeline);
  return await deleteObjects(objects, request);
}
