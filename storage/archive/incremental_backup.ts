/**
 * Builds an incremental or differential backup from the archive alone, without reading the cluster.
 *
 * It merges the segments since an earlier backup, and keeps the newest write or delete of each key, the catalog changes
 * and the idempotency records. A differential backup begins at the last base backup. An incremental one begins at the end
 * of the chain of backups that builds on it.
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
import { fetchManifest, removeTables } from "./fetched_segment.ts";
import { inParallel } from "./in_parallel.ts";
import { type ArchivedTable, encodeManifest } from "./manifest.ts";
import type { ObjectStore } from "./object_store.ts";
import { findRoute, isBaseBackup, type Segment, segmentName, versionName } from "./segment.ts";
import { jobSlices, mergeIdempotencyRecords, SegmentMerge } from "./segment_merge.ts";
import { archivedTableOptions, readScratchFile } from "./log_segment.ts";

/** The parameters of {@linkcode takeIncrementalBackup}. */
export interface IncrementalBackupRequest extends FetchRouteOptions {
  readonly kind: "incremental" | "differential";
  /** A unique ID of lowercase letters and digits, for the backup's name. */
  readonly job: string;
  readonly store: ObjectStore;
  /** The timeline's folder, with a trailing "/". */
  readonly folder: string;
  readonly clock: Clock;
  /** The version up to which the log is archived. */
  readonly position: number;
}

/** The new backup, or the reason why the caller must take a base backup instead. */
export type IncrementalBackupOutcome =
  | { readonly segment: Segment; readonly sizeBytes: number; readonly fallbackReason?: undefined }
  | { readonly fallbackReason: string };

/** The number of concurrent uploads. */
const putCountMax = 4;

/**
 * Takes a backup that ends with the newest segment at or below the position.
 *
 * @returns Undefined if nothing is newer than the last backup.
 * @throws {ArchiveError} If the store fails. @throws {StorageError} `disk_full`, `io` of the scratch folder.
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
  // The input and the output are on the disk together, and as much again must remain for the node.
  const freeBytes = scratch.disk.freeSpaceBytes(scratch.directory) ?? Infinity;
  if (3 * totalBytes > freeBytes) {
    return { fallbackReason: "there is not enough disk space to merge the log since then" };
  }
  const { cluster } = await fetchManifest(segmentName(full), store);
  // The input counts once for its download, and once for the merge.
  let readBytes = 0;
  const report = (doneBytes: number): void => {
    readBytes = doneBytes;
    request.onProgress?.({ readBytes, totalBytes: Math.max(readBytes, 2 * totalBytes) });
  };
  const route = await fetchRoute(
    { store, folder, from, to },
    { ...request, onProgress: (done) => report(done.readBytes) },
  );
  let written: readonly TableMeta[] = [];
  try {
    const { reached, leftOut, metadata, changes } = route;
    if (reached < to) {
      // If nothing was corrupt, a segment was deleted after the listing.
      const gap = `the log has a gap after ${versionName(reached)}`;
      return {
        fallbackReason: leftOut.length === 0 ? gap : `the log is corrupt: ${leftOut.join("; ")}`,
      };
    }
    written = await newestWrites(route, request, (sizeBytes) => report(readBytes + sizeBytes));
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
    // The manifest comes last, because it makes the backup visible.
    const name = `${segmentName(segment)}manifest.json`;
    await store.put(name, encodeManifest(name, backup));
    return { segment, sizeBytes: written.reduce((total, meta) => total + meta.sizeBytes, 0) };
  } finally {
    await route.remove();
    removeTables(scratch, written);
  }
}

/** Writes the newest write of each key, and the idempotency records, to the scratch folder. */
async function newestWrites(
  { steps, changes }: FetchedRoute,
  { scratch, clock, signal }: IncrementalBackupRequest,
  onMerged: (sizeBytes: number) => void,
): Promise<readonly TableMeta[]> {
  const options = { scratch, clock, signal, ...jobSlices, keeps: "newest" } as const;
  const merge = await SegmentMerge.open(steps, { ...options, drops: changes?.drops, onMerged });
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
