/**
 * The keys of an archive as they were at one moment, read without a cluster.
 *
 * @module
 */
import type { Clock, Disk } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  EntryKind,
  fetchRoute,
  type ObjectStore,
  openScratch,
  planRoute,
  SegmentMerge,
  versionName,
} from "../../../storage/mod.ts";
import {
  decodeValue,
  isPlainWriter,
  prefixRange,
  type StoredEntry,
  treeKeyOf,
  treeRange,
  userKeyOf,
  valueWriter,
} from "../../../sharding/backup/mod.ts";

/** An archive, and a place for the pieces on their way out of it. */
export interface ArchiveReadOptions {
  readonly store: ObjectStore;
  /** The past in the store, with a "/" at its end. */
  readonly folder: string;
  readonly disk: Disk;
  /** A folder for this reading alone: it is emptied first and removed at the end. */
  readonly scratchDirectory: string;
  readonly clock: Clock;
  readonly signal?: AbortSignal;
  onProgress?(done: { readonly readBytes: number; readonly totalBytes: number }): void;
}

/** The size of what such a reading needs. */
export interface ArchiveReadPlan {
  readonly pieceCount: number;
  readonly totalBytes: number;
  /** Of the archived cluster. */
  readonly shardCount: number;
}

/** A state in an archive. */
export interface KeySelection {
  readonly to: number;
  /** Only keys that begin so, one character a byte. */
  readonly prefix?: string;
  /** Only the key that equals `prefix`. */
  readonly isExactKey?: boolean;
}

/** Returns what a restore of a state reads, from listing and manifests alone. @throws {ArchiveError} */
export async function planArchiveRead(
  { store, folder }: Pick<ArchiveReadOptions, "store" | "folder">,
  { to, prefix = "" }: KeySelection,
): Promise<ArchiveReadPlan> {
  const asked = { store, folder, from: 0, to, prefix: treeKeyOf(prefix) };
  const { steps, totalBytes, cluster } = await planRoute(asked);
  return { pieceCount: steps.length, totalBytes, shardCount: cluster?.shardCount ?? 1 };
}

/**
 * Yields the keys with a prefix that had a value at a version, in their order. Only what may hold such keys is
 * read.
 *
 * @throws {ArchiveError} `not_covered` if the archive does not reach the version; what the store throws.
 */
export async function* archivedKeys(
  reading: ArchiveReadOptions,
  { to, prefix = "", isExactKey = false }: KeySelection,
): AsyncGenerator<StoredEntry, void, undefined> {
  const { store, folder, disk, scratchDirectory: directory, clock } = reading;
  const scratch = openScratch({ disk, directory });
  try {
    const asked = { store, folder, from: 0, to, prefix: treeKeyOf(prefix) };
    const route = await fetchRoute(asked, { ...reading, scratch });
    if (route.reached < to) {
      throw new ArchiveError(
        "not_covered",
        `Cannot read ${versionName(to)}: the archive ends at ${versionName(route.reached)}`,
      );
    }
    const range = treeRange(
      isExactKey ? { start: prefix, end: `${prefix}\0` } : prefixRange(prefix),
    );
    const drops = route.changes?.drops;
    using merge = await SegmentMerge.open(route.steps, {
      scratch,
      clock,
      keeps: "newest",
      range,
      drops,
    });
    for (; merge.cursor !== undefined; merge.next()) {
      const { key, version, kind, source, valueStart, valueEnd } = merge.cursor;
      if (kind === EntryKind.tombstone || merge.isDropped) continue;
      const value = decodeValue(source.slice(valueStart, valueEnd), version);
      if ((value.expiresAt ?? Infinity) <= to) continue;
      const isPlain = isPlainWriter(valueWriter(source, valueStart, valueEnd));
      yield { key: userKeyOf(key), ...value, ...isPlain && { isPlain } };
    }
  } finally {
    disk.removeDirectory(directory);
  }
}
