/**
 * The inventory of an archive: its timelines, their backups, and the versions that each can restore.
 *
 * It is based on listings and manifests, so it notices missing objects. Only `verify.ts` notices corrupt tables.
 *
 * @module
 */
import { fetchManifest } from "./fetched_segment.ts";
import {
  type History,
  listingOf,
  readHistory,
  type SegmentListing,
  segmentsOfHistory,
} from "./history.ts";
import { inParallel } from "./in_parallel.ts";
import type { Backup } from "./manifest.ts";
import type { ObjectStore } from "./object_store.ts";
import { restorableSpansOf, type Span } from "./restorable_spans.ts";
import {
  isBaseBackup,
  newestEndOf,
  parseSegmentName,
  type Segment,
  segmentName,
} from "./segment.ts";
import {
  abortMarkerName,
  isUnreadable,
  listTimelineRecords,
  longTermNameOf,
  timelineOf,
  type TimelineParent,
} from "./timeline.ts";

/** A backup, which may be unfinished or corrupt. */
export interface ListedBackup {
  readonly segment: Segment;
  /** The last component of its folder's name. */
  readonly name: string;
  readonly kind: Backup["kind"];
  readonly sizeBytes: number;
  /** Undefined without a readable manifest. */
  readonly tookMs: number | undefined;
  /** True once every byte has been read back. */
  readonly isVerified: boolean;
  /** The reason why the backup cannot be used, if any. */
  readonly flaw: string | undefined;
}

/** A timeline or a long-term backup. */
export interface TimelineInventory {
  /** With a trailing "/". */
  readonly folder: string;
  readonly history: History;
  /** The switchovers in the history that were aborted by force, so that the old primary accepted writes again. */
  readonly aborted: readonly TimelineParent[];
  /** The versions that the whole history can restore, oldest first. */
  readonly restorableSpans: readonly Span[];
  /** The backups in this folder, oldest first. */
  readonly backups: readonly ListedBackup[];
  /** The end of the log in this folder, or 0. After a gap, it lies beyond the restorable spans. */
  readonly logEnd: number;
  readonly logSizeBytes: number;
}

/** Manifests by the folder of their backup. They never change. */
export type ManifestCache = Map<string, Backup>;

/** Options of {@linkcode readInventory}. */
export interface InventoryOptions {
  /** Returns only the folders that begin with this prefix. */
  readonly prefix?: string;
  /** Receives the manifests. A caller that passes the same map again saves their download. */
  readonly manifests?: ManifestCache;
  /** The names of backups that are known to be corrupt. */
  readonly damaged?: ReadonlySet<string>;
}

/** Some timelines, with all objects that their histories need. */
export interface ArchiveListing extends SegmentListing {
  readonly names: ReadonlySet<string>;
  /** The history of each folder. Long-term backups come first, so that the last entry is the newest timeline. */
  readonly histories: ReadonlyMap<string, History>;
}

/** The number of manifests that are read at once. */
const readCountMax = 16;

/** Returns the long-term backups and then the timelines, each oldest first. @throws {ArchiveError} */
export async function readInventory(
  store: ObjectStore,
  { prefix = "", manifests = new Map(), damaged }: InventoryOptions = {},
): Promise<readonly TimelineInventory[]> {
  const listing = await listArchive(store, prefix);
  await updateManifests(store, listing, { prefix, manifests });
  const backups = describeBackups(listing, manifests);
  const log = listing.segments.filter(({ job }) => job === undefined);
  const usable = backups.filter(({ flaw, name }) => flaw === undefined && !damaged?.has(name))
    .map(({ segment }) => segment).concat(log);
  return [...listing.histories].map(([folder, history]) => {
    const ownLog = segmentsOfHistory(history.slice(-1), log);
    const sizes = ownLog.map((segment) => listing.sizes.get(segmentName(segment)) ?? 0);
    return {
      folder,
      history,
      aborted: history.flatMap(({ parent }) => parent ?? [])
        .filter((one) => listing.names.has(abortMarkerName(one.timeline, one.switchoverId))),
      restorableSpans: restorableSpansOf(segmentsOfHistory(history, usable)),
      backups: backups.filter(({ segment }) => segment.folder === folder),
      logEnd: newestEndOf(ownLog),
      logSizeBytes: sizes.reduce((total, size) => total + size, 0),
    };
  });
}

/** Lists the timelines and long-term backups under a prefix, and their ancestors' objects. @throws {ArchiveError} */
export async function listArchive(store: ObjectStore, prefix = ""): Promise<ArchiveListing> {
  let objects = await store.list(prefix);
  const records = await listTimelineRecords(store, { since: timelineOf(prefix), isLenient: true });
  // A promoted standby has its parent's history even before it has archived a segment.
  const promoted = records.filter(({ beganAt, parent }) => beganAt === parent?.version);
  const folders = new Set([
    ...promoted.map(({ name }) => `${name}/`).filter((folder) => folder.startsWith(prefix)),
    ...objects.flatMap(({ name }) => /^(.+\/)(?:log|backup|point)\/./.exec(name)?.[1] ?? []),
  ].sort());
  const isLongTerm = (folder: string): boolean => longTermNameOf(folder) !== undefined;
  const ordered = [...folders]
    .sort((left, right) => Number(isLongTerm(right)) - Number(isLongTerm(left)));
  const histories = new Map<string, History>();
  for (const folder of ordered) {
    histories.set(folder, await readHistory(store, folder, { records }));
  }
  const listed = [prefix];
  for (const folder of [...histories.values()].flat().map((part) => part.folder).sort()) {
    if (listed.some((outer) => folder.startsWith(outer))) continue;
    objects = objects.concat(await store.list(folder));
    listed.push(folder);
  }
  return { ...listingOf(objects), names: new Set(objects.map(({ name }) => name)), histories };
}

/** Reads the manifests that are not cached yet, and evicts those of deleted backups. */
async function updateManifests(
  store: ObjectStore,
  { segments }: ArchiveListing,
  { prefix, manifests }: { readonly prefix: string; readonly manifests: ManifestCache },
): Promise<void> {
  const folders = new Set(segments.filter(({ job }) => job !== undefined).map(segmentName));
  for (const folder of manifests.keys()) if (!folders.has(folder)) manifests.delete(folder);
  await inParallel(folders.difference(manifests), readCountMax, async (folder) => {
    try {
      manifests.set(folder, await fetchManifest(folder, store));
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      // The key of an ancestor may have been retired, which must not make its descendants unusable.
      if (error.code === "key_missing" && folder.startsWith(prefix)) throw error;
    }
  });
}

function describeBackups(
  { names, sizes }: ArchiveListing,
  manifests: ManifestCache,
): ListedBackup[] {
  // Unlike `segments`, `sizes` also has the backups without a manifest.
  return [...sizes].flatMap(([folder, sizeBytes]) => {
    const segment = parseSegmentName(`${folder}manifest.json`)?.segment;
    if (segment === undefined) return [];
    const manifest = manifests.get(folder);
    return {
      segment,
      name: folder.split("/").at(-2) ?? folder,
      kind: manifest?.kind ?? (isBaseBackup(segment) ? "full" : "incremental"),
      sizeBytes,
      tookMs: manifest?.tookMs,
      isVerified: names.has(`${folder}verified`),
      flaw: flawOf(manifest, (file) => names.has(folder + file)),
    };
  });
}

function flawOf(manifest: Backup | undefined, has: (file: string) => boolean): string | undefined {
  if (!has("manifest.json")) return "incomplete: it is still running, or was interrupted";
  if (manifest === undefined) return "its manifest is corrupt";
  const missing = manifest.tables.filter(({ name }) => !has(name));
  if (missing.length === 0) return undefined;
  return `${missing.length} of its ${manifest.tables.length} tables are missing`;
}
