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
import { type FollowedRoute, type FollowOptions, followRoute, listPast } from "./archive_route.ts";
import { mergeRecords } from "./archived_records.ts";
import { fetchManifest, removeTables } from "./fetched_piece.ts";
import { inParallel } from "./in_parallel.ts";
import { type ArchivedTable, encodeManifest } from "./manifest.ts";
import type { ObjectStore } from "./object_store.ts";
import { findRoute, isFull, type Piece, pieceName, versionName } from "./piece.ts";
import { jobThreadShare, PieceMerge } from "./piece_merge.ts";
import { archivedTableOptions, readWhole } from "./piece_table.ts";

/** A backup that is wanted. */
export interface NewerBackupRequest extends FollowOptions {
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
export type NewerBackupOutcome =
  | { readonly piece: Piece; readonly sizeBytes: number; readonly fullBecause?: undefined }
  | { readonly fullBecause: string };

/** Tables that are put at once. */
const putCountMax = 4;

/**
 * Makes a backup up to the newest piece at or below the position.
 *
 * @returns Undefined if nothing is newer than the last backup.
 * @throws {ArchiveError} As the store. @throws {StorageError} `disk_full`, `io` of the scratch folder.
 */
export async function backUpNewer(
  request: NewerBackupRequest,
): Promise<NewerBackupOutcome | undefined> {
  const { kind, job, store, folder, scratch, clock, position, signal } = request;
  const startedAtMs = Math.floor(clock.wallMicros() / 1_000);
  const startMs = clock.monotonicMs();
  const { pieces, sizes } = await listPast(store, folder);
  const past = pieces.filter(({ to }) => to <= position);
  const full = past.filter(isFull).sort((left, right) => left.to - right.to).at(-1);
  if (full === undefined) return { fullBecause: "there is no full backup yet" };
  const backups = past.filter((piece) => piece.job !== undefined);
  const from = kind === "differential"
    ? full.to
    : findRoute(backups, { from: 0, to: position }).reached;
  const { steps, reached: to } = findRoute(past, { from, to: position });
  if (past.some((piece) => piece.to > to)) {
    return { fullBecause: `the log has a gap after ${versionName(to)}` };
  }
  if (to === from) return undefined;
  const sizeOf = (piece: Piece) => sizes.get(pieceName(piece)) ?? 0;
  const totalBytes = steps.reduce((total, piece) => total + sizeOf(piece), 0);
  if (totalBytes > sizeOf(full)) {
    return { fullBecause: "the log since then is larger than the last full backup" };
  }
  // What is fetched and what is made of it are on the disk at once, and the trees need room as well.
  const freeBytes = scratch.disk.freeSpaceBytes(scratch.directory) ?? Infinity;
  if (3 * totalBytes > freeBytes) {
    return { fullBecause: "there is not enough disk space to merge the log since then" };
  }
  const { cluster } = await fetchManifest(pieceName(full), store);
  const followed = await followRoute({ store, folder, from, to }, request);
  let written: readonly TableMeta[] = [];
  try {
    const { reached, leftOut, note, changes } = followed;
    if (reached < to) {
      // Without damage, a piece was gone when its turn came.
      const gap = `the log has a gap after ${versionName(reached)}`;
      return {
        fullBecause: leftOut.length === 0 ? gap : `the log is corrupt: ${leftOut.join("; ")}`,
      };
    }
    written = await newestWrites(followed, request);
    const piece = { folder, from, to, job };
    const tables: ArchivedTable[] = [];
    await inParallel(written, putCountMax, async (meta) => {
      signal?.throwIfAborted();
      const name = tableFileName(meta.number);
      const bytes = attempt(() => readWhole(scratch, `${scratch.directory}/${name}`));
      await store.put(pieceName(piece) + name, bytes);
      tables.push({ name, crc32: crc32(bytes), tree: 0, level: 1, meta });
    });
    const rules = note?.rules ?? [];
    const tookMs = Math.round(clock.monotonicMs() - startMs);
    const backup = { kind, from, to, cluster, rules, changes, tables, startedAtMs, tookMs };
    const name = `${pieceName(piece)}manifest.json`;
    await store.put(name, encodeManifest(name, backup));
    return { piece, sizeBytes: written.reduce((total, meta) => total + meta.sizeBytes, 0) };
  } finally {
    await followed.remove();
    removeTables(scratch, written);
  }
}

/** Writes the newest write of each key, and the idempotency records, to the scratch folder. */
async function newestWrites(
  { steps, changes }: FollowedRoute,
  { scratch, clock, signal }: NewerBackupRequest,
): Promise<readonly TableMeta[]> {
  const options = { scratch, clock, signal, threadShare: jobThreadShare, keeps: "newest" } as const;
  const merge = await PieceMerge.open(steps, { ...options, drops: changes?.drops });
  const treeOptions = { ...treeOptionsDefault, table: archivedTableOptions };
  const writes = await merge.write(options, treeOptions);
  try {
    const records = await mergeRecords(steps, options);
    return [...writes, ...await records.write(options, treeOptions)];
  } catch (error) {
    removeTables(scratch, writes);
    throw error;
  }
}
