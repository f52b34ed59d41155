/**
 * Reads the keys of an archive as of one version, without building a data directory. A restore of a prefix into a
 * running cluster uses this, and so does `restore --dry-run`.
 *
 * @module
 */
import type { Clock, Disk } from "../../../storage/env/mod.ts";
import {
  type CatalogChanges,
  checkReached,
  endOfPrefix,
  EntryKind,
  fetchRoute,
  linkedKeyOf,
  linkSpaces,
  openScratch,
  type PlannedRoute,
  planRoute,
  type RouteRequest,
  SegmentMerge,
} from "../../../storage/mod.ts";
import {
  attributionOf,
  contains,
  decodeValue,
  type KeyRange,
  originTimeOf,
  prefixRange,
  roleFlagsOf,
  type StoredEntry,
  treeKeyOf,
  treeRange,
  userKeyOf,
  valueWriter,
} from "../../../sharding/backup/mod.ts";

/** The history to read, and a directory for the downloads. */
export interface ArchiveReadOptions extends Pick<RouteRequest, "store" | "folder"> {
  readonly disk: Disk;
  /** It is emptied first and removed at the end, so it must not be shared. */
  readonly scratchDirectory: string;
  readonly clock: Clock;
  readonly signal?: AbortSignal;
  onProgress?(done: { readonly readBytes: number; readonly totalBytes: number }): void;
}

/** The version and the keys to read. */
export interface KeySelection {
  /** The target version, inclusive. */
  readonly to: number;
  /** Only keys with this prefix, given as one character per byte. */
  readonly prefix?: string;
  /** Only the key that equals `prefix`. */
  readonly isExactKey?: boolean;
}

/** A version of a tree key. */
export interface ArchivedEntry {
  readonly entry: string;
  readonly version: number;
  /** Undefined for a tombstone. */
  readonly bytes: Uint8Array | undefined;
}

/** Plans a read from listings and manifests alone. @throws {ArchiveError} */
export function planArchiveRead(
  { store, folder }: Pick<ArchiveReadOptions, "store" | "folder">,
  { to, prefix = "" }: KeySelection,
): Promise<PlannedRoute> {
  return planRoute({ store, folder, from: 0, to, prefix: treeKeyOf(prefix) });
}

/**
 * Yields the selected keys in order, without those that were deleted, dropped or expired at the version.
 *
 * @throws {ArchiveError} `not_covered` if no route reaches the version.
 */
export async function* archivedKeys(
  reading: ArchiveReadOptions,
  { to, prefix = "", isExactKey = false }: KeySelection,
): AsyncGenerator<StoredEntry & { readonly originTime?: number }, void, undefined> {
  const { store, folder, disk, scratchDirectory: directory, clock } = reading;
  const scratch = openScratch({ disk, directory });
  try {
    const request = { store, folder, from: 0, to, prefix: treeKeyOf(prefix) };
    const route = await fetchRoute(request, { ...reading, scratch });
    checkReached(route, to);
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
      const value = archivedValue(source.slice(valueStart, valueEnd), version);
      if ((value.expiresAt ?? Infinity) <= to) continue;
      const writer = valueWriter(source, valueStart, valueEnd);
      const originTime = writer.includes("\n") && originTimeOf(attributionOf(writer, version));
      yield { key: userKeyOf(key), ...value, ...originTime && { originTime } };
    }
  } finally {
    disk.removeDirectory(directory);
  }
}

/**
 * Yields the envelopes that the records of some linked keys store separately, as of a version.
 *
 * @param selection.onChanges Takes the catalog at that version.
 * @throws {ArchiveError} `not_covered` if no route reaches the version.
 */
export async function* archivedEnvelopes(
  reading: ArchiveReadOptions,
  { to, range: keys, onChanges }: {
    readonly to: number;
    readonly range: KeyRange;
    onChanges(changes: CatalogChanges): void;
  },
): AsyncGenerator<ArchivedEntry, void, undefined> {
  const { store, folder, disk, scratchDirectory: directory, clock } = reading;
  const scratch = openScratch({ disk, directory });
  try {
    const prefix = linkSpaces.envelope;
    const route = await fetchRoute({ store, folder, from: 0, to, prefix }, { ...reading, scratch });
    checkReached(route, to);
    if (route.changes !== undefined) onChanges(route.changes);
    const range = { start: prefix, end: endOfPrefix(prefix) };
    using merge = await SegmentMerge.open(route.steps, { scratch, clock, keeps: "newest", range });
    for (; merge.cursor !== undefined; merge.next()) {
      const { key: entry, version, kind, source, valueStart, valueEnd } = merge.cursor;
      if (kind === EntryKind.tombstone || !contains(keys, linkedKeyOf(entry))) continue;
      yield { entry, version, bytes: source.slice(valueStart, valueEnd) };
    }
  } finally {
    disk.removeDirectory(directory);
  }
}

/** Decodes the value of an archived write. */
export function archivedValue(envelope: Uint8Array, version: number): Omit<StoredEntry, "key"> {
  const flags = roleFlagsOf(valueWriter(envelope, 0, envelope.length));
  return { ...decodeValue(envelope, version), ...flags };
}
