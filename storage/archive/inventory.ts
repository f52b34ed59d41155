/**
 * The inventory of an archive: its timelines, their backups, and the versions that each can restore.
 *
 * It is based on listings and manifests, so it notices missing objects. Only `verify.ts` notices corrupt tables.
 *
 * @module
 */
import { segmentOfObject } from "./damage_notices.ts";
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
import { ArchiveError, type ObjectDamage, type ObjectStore } from "./object_store.ts";
import { gapsOf, restorableSpansOf, type Span } from "./restorable_spans.ts";
import {
  isBaseBackup,
  newestEndOf,
  parseSegmentName,
  type Segment,
  segmentName,
} from "./segment.ts";
import {
  abortMarkerName,
  lastDiscardIn,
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
  /** True if it was finished, even if it has been damaged since. */
  readonly isComplete: boolean;
  /** True once every byte has been read back. */
  readonly isVerified: boolean;
  /** The reason why the backup cannot be used, if any. */
  readonly flaw: string | undefined;
}

/** A segment that exists, but that the store or the keys do not let this reader open. */
export interface InaccessibleSegment {
  readonly segment: Segment;
  readonly reason: string;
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
  /** The inaccessible segments of the history. The spans include them, so that no restore settles for an older state. */
  readonly inaccessible: readonly InaccessibleSegment[];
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
  /** Objects that are known to be corrupt or missing. Their segments do not count. */
  readonly damagedObjects?: readonly ObjectDamage[];
  /** A listing of `prefix` that the caller has already. */
  readonly listing?: ArchiveListing;
  /** The backups whose manifests are read; all by default. The others are assumed to be intact. */
  readonly examined?: readonly Segment[];
}

/** Some timelines, with all objects that their histories need. */
export interface ArchiveListing extends SegmentListing {
  readonly names: ReadonlySet<string>;
  /** The storage class of each segment that has an object in cold storage, by `segmentName`. */
  readonly coldClasses: ReadonlyMap<string, string>;
  /** The history of each folder. Long-term backups come first, so that the last entry is the newest timeline. */
  readonly histories: ReadonlyMap<string, History>;
}

/** The number of manifests that are read at once. */
const readCountMax = 16;

/** Returns the long-term backups and then the timelines, each oldest first. @throws {ArchiveError} */
export async function readInventory(
  store: ObjectStore,
  options: InventoryOptions = {},
): Promise<readonly TimelineInventory[]> {
  const { prefix = "", manifests = new Map(), examined } = options;
  const listing = options.listing ?? await listArchive(store, prefix);
  const { corrupt, refused } = await updateManifests(store, listing, {
    prefix,
    manifests,
    examined,
  });
  for (const [name, coldClass] of listing.coldClasses) {
    refused.set(name, `${name} is in the storage class ${coldClass}`);
  }
  const inaccessible = refused.size === 0
    ? []
    : listing.segments.filter((segment) => refused.has(segmentName(segment)));
  const unusable = new Set((options.damagedObjects ?? []).flatMap(({ name }) => {
    const segment = segmentOfObject(name);
    return segment === undefined ? [] : segmentName(segment);
  }));
  const isUsable = (segment: Segment): boolean =>
    unusable.size === 0 || !unusable.has(segmentName(segment));
  const backups = describeBackups(listing, { manifests, corrupt }).map((backup) =>
    isUsable(backup.segment) ? backup : { ...backup, flaw: backup.flaw ?? "it is corrupt" }
  );
  const log = listing.segments.filter(({ job }) => job === undefined);
  const usable = backups.filter(({ flaw }) => flaw === undefined)
    .map(({ segment }) => segment).concat(log.filter(isUsable));
  const inventory = [...listing.histories].map(([folder, history]) => {
    const ownLog = segmentsOfHistory(history.slice(-1), log);
    const sizes = ownLog.map((segment) => listing.sizes.get(segmentName(segment)) ?? 0);
    return {
      folder,
      history,
      aborted: history.flatMap(({ parent }) => parent ?? [])
        .filter((one) => listing.names.has(abortMarkerName(one.timeline, one.switchoverId))),
      restorableSpans: restorableSpansOf(segmentsOfHistory(history, usable)),
      inaccessible: segmentsOfHistory(history, inaccessible)
        .map((segment) => ({ segment, reason: refused.get(segmentName(segment)) ?? "" })),
      backups: backups.filter(({ segment }) => segment.folder === folder),
      logEnd: newestEndOf(ownLog),
      logSizeBytes: sizes.reduce((total, size) => total + size, 0),
    };
  });
  if (store.observer && inventory.some((timeline) => hasLoss(timeline, listing))) {
    store.observer.onChange();
  }
  return inventory;
}

/** Tells whether a timeline has log that cannot be restored, or a backup that cannot be used. */
function hasLoss(
  { folder, history, restorableSpans, inaccessible, backups }: TimelineInventory,
  { segments, names }: ArchiveListing,
): boolean {
  if (backups.some(({ isComplete, flaw }) => isComplete && flaw !== undefined)) return true;
  if (longTermNameOf(folder) !== undefined) return false;
  const log = segmentsOfHistory(history, segments).filter(({ job }) => job === undefined);
  const discarded = lastDiscardIn(names);
  const start = restorableSpans.at(0)?.from ?? Infinity;
  // One segment may precede the first backup.
  return inaccessible.length > 0 ||
    log.filter(({ from, to }) => from > discarded && to < start).length > 1 ||
    gapsOf(log, restorableSpans).some(({ from }) => from >= discarded);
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
  const coldClasses = new Map<string, string>();
  for (const { name, coldClass } of objects) {
    const parsed = coldClass && parseSegmentName(name);
    if (parsed) coldClasses.set(segmentName(parsed.segment), coldClass);
  }
  const names = new Set(objects.map(({ name }) => name));
  return { ...listingOf(objects), names, histories, coldClasses };
}

/** Reads the manifests that are not cached yet, and evicts those of deleted backups. Returns the failures. */
async function updateManifests(
  store: ObjectStore,
  { segments }: ArchiveListing,
  { prefix, manifests, examined = segments }: InventoryOptions & {
    readonly prefix: string;
    readonly manifests: ManifestCache;
  },
): Promise<{ readonly corrupt: ReadonlySet<string>; readonly refused: Map<string, string> }> {
  const folders = new Set(segments.filter(({ job }) => job !== undefined).map(segmentName));
  for (const folder of manifests.keys()) if (!folders.has(folder)) manifests.delete(folder);
  const wanted = new Set(examined.filter(({ job }) => job !== undefined).map(segmentName));
  const corrupt = new Set<string>();
  const refused = new Map<string, string>();
  const keyErrors: ArchiveError[] = [];
  await inParallel(wanted.difference(manifests), readCountMax, async (folder) => {
    try {
      manifests.set(folder, await fetchManifest(folder, store));
    } catch (error) {
      if (!(error instanceof ArchiveError) || error.code === "store_unavailable") throw error;
      const lacksKey = error.code === "key_missing";
      // The key of an ancestor may have been retired. Its descendant then needs a backup of its own.
      if (error.code === "object_damaged" || (lacksKey && !folder.startsWith(prefix))) {
        corrupt.add(folder);
        return;
      }
      refused.set(folder, error.message);
      if (lacksKey) keyErrors.push(error);
    }
  });
  // If the keys open nothing at all, they are the wrong ones.
  if (manifests.size === 0 && keyErrors.length > 0) throw keyErrors[0];
  return { corrupt, refused };
}

function describeBackups(
  { names, sizes }: ArchiveListing,
  { manifests, corrupt }: {
    readonly manifests: ManifestCache;
    readonly corrupt: ReadonlySet<string>;
  },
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
      isComplete: names.has(`${folder}manifest.json`) || names.has(`${folder}verified`),
      isVerified: names.has(`${folder}verified`),
      flaw: corrupt.has(folder)
        ? "its manifest is corrupt"
        : flawOf(manifest, (file) => names.has(folder + file)),
    };
  });
}

function flawOf(manifest: Backup | undefined, has: (file: string) => boolean): string | undefined {
  if (!has("manifest.json")) return "incomplete: it is still running, or was interrupted";
  if (manifest === undefined) return undefined;
  const missing = manifest.tables.filter(({ name }) => !has(name));
  if (missing.length === 0) return undefined;
  return `${missing.length} of its ${manifest.tables.length} tables are missing`;
}
