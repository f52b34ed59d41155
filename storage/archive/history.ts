/**
 * The history of a timeline: its own segments, and those of its ancestors up to the versions at which it branched off.
 *
 * ```
 * A  base ── log ──┬─ log (abandoned by a failover)
 * B                └─ log ── base ── log ──┐
 * C                                        └─ log
 * ```
 *
 * A promotion preserves versions, and the new log begins at the branch version. Once the ancestors' segments are cut
 * there, `findRoute` can treat a history like a single timeline. Only promotions join timelines in this way: a restore
 * may omit keys or renew TTLs, and after a loss of commits no common version is known.
 *
 * @module
 */
import { listConfigurations, type ListedConfiguration } from "./configuration_objects.ts";
import { getMetadata } from "./metadata_object.ts";
import type { ObjectStore, StoredObject } from "./object_store.ts";
import { parsePendingSegment, pendingBase } from "./pending_log.ts";
import { parseSegmentName, type Segment, segmentName, versionName } from "./segment.ts";
import {
  getTimelineRecord,
  ifReadable,
  type ListedTimeline,
  longTermNameOf,
  timelineOf,
  type TimelineParent,
} from "./timeline.ts";

/** The contribution of one timeline to a history. */
export interface HistoryPart {
  /** The folder with its segments, with a trailing "/". */
  readonly folder: string;
  /** The last version that belongs to the history. `Infinity` in the last part. */
  readonly through: number;
  /** The pending log that replaces the end of the timeline's log. */
  readonly pendingLog?: string;
  /** The promotion with which the timeline began. */
  readonly parent?: TimelineParent;
}

/** A timeline and its ancestors, oldest first. */
export type History = readonly HistoryPart[];

/** Log segments, and backups that have a manifest. */
export interface SegmentListing {
  readonly segments: readonly Segment[];
  /** The total size of each segment's objects, by `segmentName`. */
  readonly sizes: ReadonlyMap<string, number>;
}

/** Options of {@linkcode readHistory}. */
export interface HistoryOptions {
  /** The pending log of the last part. */
  readonly pendingLog?: string;
  /** Records that the caller has read already. */
  readonly records?: readonly ListedTimeline[];
}

/**
 * Follows the parents of a timeline, until a record is missing or unreadable. It sends no LIST request.
 *
 * @param path A timeline or a long-term backup (`TIMELINE/kept/NAME`), with or without a trailing "/".
 * @throws {ArchiveError}
 */
export async function readHistory(
  store: ObjectStore,
  path: string,
  { pendingLog, records = [] }: HistoryOptions = {},
): Promise<History> {
  const keptName = longTermNameOf(path);
  const suffix = keptName === undefined ? "/" : `/kept/${keptName}/`;
  let part: HistoryPart = { folder: timelineOf(path) + suffix, through: Infinity, pendingLog };
  // A long-term backup outlives the timeline records, so its restore point has a copy of the parents.
  const parents = keptName === undefined
    ? await readParents(store, timelineOf(path), records)
    : (await ifReadable(
      getMetadata<{ parents?: TimelineParent[] }>(store, `${part.folder}point/${keptName}`),
    ))?.parents;
  const descendants: HistoryPart[] = [];
  for (const parent of parents ?? []) {
    descendants.unshift({ ...part, parent });
    // A delayed standby can be promoted before it has reached the beginning of the timeline that it follows.
    const through = Math.min(part.through, parent.version);
    part = { folder: parent.timeline + suffix, through, pendingLog: parent.pendingLog };
  }
  return [part, ...descendants];
}

/** Selects the segments that belong to a history, and cuts the log segments that extend beyond a branch. */
export function segmentsOfHistory(history: History, segments: readonly Segment[]): Segment[] {
  const parts = new Map(history.map((part) => [part.folder, part]));
  return segments.flatMap((segment) => {
    const part = parts.get(segment.folder);
    const limit = part === undefined ? 0 : lastVersionFrom(part, segment.pendingLog);
    if (segment.to <= limit) return segment;
    // A backup cannot be cut, because it has only the last write of each key.
    return segment.job === undefined && segment.from < limit ? { ...segment, cutAt: limit } : [];
  });
}

/** Lists the segments of a history that end above a version. @throws {ArchiveError} */
export async function listHistory(
  store: ObjectStore,
  history: History,
  { above = 0 }: { readonly above?: number } = {},
): Promise<SegmentListing> {
  const listings: (readonly StoredObject[])[] = [];
  for (const { folder, pendingLog } of history.filter(({ through }) => through > above)) {
    const prefixes = [`${folder}backup/`, `${folder}log/`];
    if (pendingLog !== undefined) prefixes.push(`${folder}pending/${pendingLog}/`);
    for (const prefix of prefixes) {
      // A segment's name begins with its last version, and "~" sorts after the rest of the name.
      const after = above === 0 ? undefined : `${prefix}${versionName(above)}~`;
      listings.push(await store.list(prefix, { after }));
    }
  }
  const { segments, sizes } = listingOf(listings.flat());
  return { segments: segmentsOfHistory(history, segments), sizes };
}

/** Lists the segments of one timeline, without those of its ancestors. @throws {ArchiveError} */
export function listSegments(
  store: ObjectStore,
  folder: string,
  options?: { readonly above?: number },
): Promise<SegmentListing> {
  return listHistory(store, [{ folder, through: Infinity }], options);
}

/** Lists a timeline's own log segments that end after a version, with a single request. @throws {ArchiveError} */
export async function listLogAfter(
  { store, folder }: { readonly store: ObjectStore; readonly folder: string },
  version: number,
): Promise<SegmentListing> {
  const prefix = `${folder}log/`;
  const after = prefix + versionName(version + 1);
  return listingOf((await store.list(prefix, { after })).filter(({ name }) => name > after));
}

/** Finds the segments among some objects, including those of pending logs. */
export function listingOf(objects: readonly StoredObject[]): SegmentListing {
  const segments: Segment[] = [];
  const sizes = new Map<string, number>();
  for (const { name, sizeBytes } of objects) {
    const { segment = parsePendingSegment(name), part } = parseSegmentName(name) ?? {};
    if (segment === undefined) continue;
    if (part === undefined || part === "manifest.json") segments.push(segment);
    const key = part === undefined ? name : segmentName(segment);
    sizes.set(key, (sizes.get(key) ?? 0) + sizeBytes);
  }
  return { segments, sizes };
}

/**
 * Lists the configuration snapshots of a history, oldest first. It goes back only as far as the timeline that has the
 * snapshot in effect at `version`.
 *
 * @throws {ArchiveError}
 */
export async function listHistoryConfigurations(
  store: ObjectStore,
  history: History,
  version: number,
): Promise<readonly ListedConfiguration[]> {
  let snapshots: readonly ListedConfiguration[] = [];
  for (const part of history.toReversed()) {
    for (const log of part.pendingLog === undefined ? [undefined] : [part.pendingLog, undefined]) {
      const folder = log === undefined ? part.folder : `${part.folder}pending/${log}/`;
      const listed = await listConfigurations(store, folder);
      const limit = lastVersionFrom(part, log);
      snapshots = [...listed.filter((snapshot) => snapshot.version <= limit), ...snapshots];
      if (snapshots.some((snapshot) => snapshot.version <= version)) return snapshots;
    }
  }
  return snapshots;
}

/** Returns the last version that a part takes from one of its timeline's pending logs, or else from the timeline. */
function lastVersionFrom(part: HistoryPart, pendingLog: string | undefined): number {
  if (pendingLog !== undefined) return pendingLog === part.pendingLog ? part.through : 0;
  if (part.pendingLog === undefined) return part.through;
  return Math.min(part.through, pendingBase(part.pendingLog));
}

/** Returns the promotions that led to a timeline, newest first. */
async function readParents(
  store: ObjectStore,
  timeline: string,
  records: readonly ListedTimeline[],
): Promise<readonly TimelineParent[]> {
  const parents: TimelineParent[] = [];
  const visited = new Set<string>();
  for (let name = timeline;;) {
    visited.add(name);
    const record = records.find((one) => one.name === name) ?? await getTimelineRecord(store, name);
    if (record?.parent === undefined || visited.has(record.parent.timeline)) return parents;
    parents.push(record.parent);
    name = record.parent.timeline;
  }
}
