/**
 * Incremental and differential backups, made of what the archive has: the newest write of each key since
 * another backup, deletes too, and the changes of the catalog. The cluster is not asked.
 *
 * | kind | since |
 * | --- | --- |
 * | incremental | the newest backup that can be restored by backups alone |
 * | differential | the last full backup |
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { Clock } from "../env/mod.ts";
import { attempt } from "../model/errors.ts";
import { tableFileName, type TableMeta } from "../sstable/table_footer.ts";
import { treeOptionsDefault } from "../model/options.ts";
import { type FetchedRoute, fetchRoute, type FetchRouteOptions } from "./archive_route.ts";
import { listSegments } from "./history.ts";
import { mergeIdempotencyRecords } from "./idempotency_records.ts";
import { fetchManifest, removeTables } from "./fetched_segment.ts";
import { inParallel } from "./in_parallel.ts";
import { type ArchivedTable, encodeManifest } from "./manifest.ts";
import type { ObjectStore } from "./object_store.ts";
import { findRoute, isBaseBackup, type Segment, segmentName, versionName } from "./segment.ts";
import { jobThreadShare, SegmentMerge } from "./segment_merge.ts";
import { archivedTableOptions, readScratchFile } from "./log_segment.ts";

/** A backup that is wanted. */
export interface IncrementalBackupRequest extends FetchRouteOptions {
  readonly kind: "incremental" | "differential";
  /** A name that no other job has: small letters and digits. */
  readonly job: string;
  readonly store: ObjectStore;
  /** The folder of the past, with a "/" at its end. */
  readonly folder: string;
  readonly clock: Clock;
  /** All up to it is archived. */
  readonly position: number;
}

/** A backup that was made, or the reason why a full one is to be made in its place, in words. */
export type IncrementalBackupOutcome =
  | { readonly segment: Segment; readonly sizeBytes: number; readonly fallbackReason?: undefined }
  | { readonly fallbackReason: string };

/** Tables that are put at once. */
const putCountMax = 4;

/**
 * Makes a backup up to the newest piece at or below the position.
 *
 * @returns Undefined if nothing is newer than the last backup.
 * @throws {ArchiveError} As the store. @throws {StorageError} `disk_full`, `io` of the scratch folder.
 */
export async function takeIncrementalBackup(
  request: IncrementalBackupRequest,
): Promise<IncrementalBackupOutcome | undefined> {
  const { kind, job, store, folder, scratch, clock, position, signal } = request;
  const startedAtMs = Math.floor(clock.wallMicros() / 1_000);
  const startMs = clock.monotonicMs();
  const { segments, sizes } = await listSegments(store, folder);
  const archived = segments.filter(({ to }) => to <= position);
  const full = archived.filter(isBaseBackup).sort((left, right) => left.to - right.to).at(-1);
  if (full === undefined) return { fallbackReason: "there is no full backup yet" };
  const backups = archived.filter((segment) => segment.job !== undefined);
  const from = kind === "differential"
    ? full.to
    : findRoute(backups, { from: 0, to: position }).reached;
  const { steps, reached: to } = findRoute(archived, { from, to: position });
  if (archived.some((segment) => segment.to > to)) {
    return { fallbackReason: `the log has a gap after ${versionName(to)}` };
  }
  if (to === from) return undefined;
  const sizeOf = (segment: Segment) => sizes.get(segmentName(segment)) ?? 0;
  const totalBytes = steps.reduce((total, segment) => total + sizeOf(segment), 0);
  if (totalBytes > sizeOf(full)) {
    return { fallbackReason: "the log since then is larger than the last full backup" };
  }
  // What is fetched and what is made of it are on the disk at once, and the trees need room as well.
  const freeBytes = scratch.disk.freeSpaceBytes(scratch.directory) ?? Infinity;
  if (3 * totalBytes > freeBytes) {
    return { fallbackReason: "there is not enough disk space to merge the log since then" };
  }
  const { cluster } = await fetchManifest(segmentName(full), store);
  const followed = await fetchRoute({ store, folder, from, to }, request);
  let written: readonly TableMeta[] = [];
  try {
    const { reached, leftOut, metadata, changes } = followed;
    if (reached < to) {
      // Without damage, a piece was gone when its turn came.
      const gap = `the log has a gap after ${versionName(reached)}`;
      return {
        fallbackReason: leftOut.length === 0 ? gap : `the log is corrupt: ${leftOut.join("; ")}`,
      };
    }
    written = await newestWrites(followed, request);
    const segment = { folder, from, to, job };
    const tables: ArchivedTable[] = [];
    await inParallel(written, putCountMax, async (meta) => {
      signal?.throwIfAborted();
      const name = tableFileName(meta.number);
      const bytes = attempt(() => readScratchFile(scratch, `${scratch.directory}/${name}`));
      await store.put(segmentName(segment) + name, bytes);
      tables.push({ name, crc32: crc32(bytes), tree: 0, level: 1, meta });
    });
    const rules = metadata?.rules ?? [];
    const tookMs = Math.round(clock.monotonicMs() - startMs);
    const backup = { kind, from, to, cluster, rules, changes, tables, startedAtMs, tookMs };
    const name = `${segmentName(segment)}manifest.json`;
    await store.put(name, encodeManifest(name, backup));
    return { segment, sizeBytes: written.reduce((total, meta) => total + meta.sizeBytes, 0) };
  } finally {
    await followed.remove();
    removeTables(scratch, written);
  }
}

/** Writes the newest write of each key, and the idempotency records, to the scratch folder. */
async function newestWrites(
  { steps, changes }: FetchedRoute,
  { scratch, clock, signal }: IncrementalBackupRequest,
): Promise<readonly TableMeta[]> {
  const options = { scratch, clock, signal, threadShare: jobThreadShare, keeps: "newest" } as const;
  const merge = await SegmentMerge.open(steps, { ...options, drops: changes?.drops });
  const treeOptions = { ...treeOptionsDefault, table: archivedTableOptions };
  const writes = await merge.write(options, treeOptions);
  try {
    const records = await mergeIdempotencyRecords(steps, options);
    return [...writes, ...await records.write(options, treeOptions)];
  } catch (error) {
    removeTables(scratch, writes);
    throw error;
  }
}
