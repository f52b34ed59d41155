/**
 * Timeline records: who wrote a timeline, and what came before it.
 *
 * A timeline is the folder of segments that one primary has archived. A cluster begins a new one whenever its data
 * may differ from what the old one contains: after a promotion, a restore, a cloned disk or a loss of commits.
 *
 * Each record is the metadata object `past/<timeline>.json`, and is written before the timeline's first segment.
 *
 * @module
 */
import { decodeMetadata, deleteWithCopy, putMetadata } from "./metadata_object.ts";
import { ArchiveError, type ObjectStore } from "./object_store.ts";
import { parseVersionName, versionName } from "./segment.ts";

/** The description of a timeline. On disk. */
export interface TimelineRecord {
  /** The name of its folder, without "/". It starts with the time of its creation. */
  readonly name: string;
  /** The version at which its log begins. */
  readonly beganAt: number;
  readonly clusterId: string;
  /** Why the timeline began: `new`, `commits_lost` or `cloned`. */
  readonly reason: string;
  /** The previous timeline of the same disks. A forced recovery changes the cluster's ID. */
  readonly origin?: string;
  /** The timeline from which the cluster was restored, or which it followed. */
  readonly source?: string;
  /** Set if the timeline began with a promotion. Absent before release 0.4.0. */
  readonly parent?: TimelineParent;
  /** True if the primary archives a segment as soon as it sees a standby promoted. Absent before release 0.4.0. */
  readonly answersPromotions?: boolean;
}

/** The point at which a promotion branched a timeline off another. On disk. */
export interface TimelineParent {
  readonly timeline: string;
  /** The branch version: the new timeline has the parent's writes up to it, and no later one. */
  readonly version: number;
  readonly cause: "switchover" | "failover";
  /** The time of the promotion, as a version of the promoted cluster. */
  readonly promotedAt: number;
  readonly switchoverId?: number;
  /** The parent's pending log that the promotion replayed. Absent before release 0.5.0. */
  readonly pendingLog?: string;
}

/** A record. If it is unreadable, only what the timeline's name reveals is known. */
export type ListedTimeline = Partial<TimelineRecord> & Pick<TimelineRecord, "name" | "beganAt">;

/** Writes a record. @throws {ArchiveError} */
export async function putTimelineRecord(store: ObjectStore, record: TimelineRecord): Promise<void> {
  await putMetadata(store, recordName(record.name), record);
}

/** Tells whether a timeline has an intact record. @throws {ArchiveError} Also if it cannot be decrypted. */
export async function hasTimelineRecord(store: ObjectStore, name: string): Promise<boolean> {
  return (await getTimelineRecord(store, name, { isLenient: false }))?.clusterId !== undefined;
}

/**
 * Reads a record. A corrupt one is no error, because the timeline's segments may be intact.
 *
 * @param options.isLenient If false, a record that cannot be decrypted is an error: the key may be the wrong one.
 * @throws {ArchiveError}
 */
export async function getTimelineRecord(
  store: ObjectStore,
  name: string,
  { isLenient = true }: { readonly isLenient?: boolean } = {},
): Promise<ListedTimeline | undefined> {
  let bytes: Uint8Array | undefined;
  try {
    bytes = await store.get(recordName(name));
    return bytes && decodeMetadata<TimelineRecord>(recordName(name), bytes);
  } catch (error) {
    const isDecrypted = bytes !== undefined;
    if (!isUnreadable(error) || !(isDecrypted || isLenient || error.isObjectOffline)) throw error;
    // The latest possible beginning: the end of the second in its name.
    return { name, beganAt: creationSecondOf(name) + 999_999 || 0 };
  }
}

/**
 * Reads the records of all timelines, newest first.
 *
 * @param options.since Leaves out the timelines that were created in an earlier second than the one of this name.
 * @throws {ArchiveError} Unless `isLenient` is set, also for a record that cannot be decrypted.
 */
export async function listTimelineRecords(
  store: ObjectStore,
  { since = "", isLenient = false }: { readonly since?: string; readonly isLenient?: boolean } = {},
): Promise<readonly ListedTimeline[]> {
  const records: ListedTimeline[] = [];
  for (const name of await timelineNames(store)) {
    if (name < since.split("-")[0]) continue;
    const record = await getTimelineRecord(store, name, { isLenient });
    if (record !== undefined) records.push(record);
  }
  return records.sort((left, right) => startOf(right) - startOf(left));
}

/** Lists the names of the timelines, oldest first, without reading their records. @throws {ArchiveError} */
export async function timelineNames(store: ObjectStore): Promise<string[]> {
  const objects = await store.list("past/");
  return objects.flatMap(({ name }) => /^past\/(\w[\w.-]*)\.json$/.exec(name)?.[1] ?? []);
}

/** Deletes a record. @throws {ArchiveError} */
export async function deleteTimelineRecord(store: ObjectStore, name: string): Promise<void> {
  await deleteWithCopy(store, recordName(name));
}

/** Returns the name of the empty object which shows that a timeline's primary has aborted a switchover. */
export function abortMarkerName(timeline: string, switchoverId = 0): string {
  return `${timeline}/aborted/${switchoverId}`;
}

/** Returns the name of the empty object which shows that a timeline's backlog was discarded up to a version. */
export function discardMarkerName(folder: string, version: number): string {
  return `${folder}discarded/${versionName(version)}`;
}

/** Returns the version of the newest such marker among some names, or 0. */
export function lastDiscardIn(names: Iterable<string>): number {
  return Iterator.from(names).reduce((last, name) => {
    const version = /\/discarded\/([^/]+)$/.exec(name)?.[1];
    return version === undefined ? last : Math.max(last, parseVersionName(version));
  }, 0);
}

/** Returns the name of the empty object which shows that a gap is due to a discarded backlog alone. */
export function gapMarkerName(
  folder: string,
  gap: { readonly from: number; readonly to: number },
): string {
  return `${folder}gap/${versionName(gap.from)}-${versionName(gap.to)}`;
}

/** Returns the time at which a timeline came into use. The log of a promoted standby begins earlier, at the branch. */
export function startOf({ beganAt, parent }: ListedTimeline): number {
  return Math.max(beganAt, parent?.promotedAt ?? 0);
}

/** Returns the time in a timeline's name, as a version. */
export function creationSecondOf(name: string): number {
  return parseVersionName(`${name.split("-")[0]}.000000`);
}

/** Returns the name of the timeline that contains a folder or an object. */
export function timelineOf(path: string): string {
  return path.split("/")[0];
}

/** Tells whether a text has the form of a timeline's name. */
export function isTimelineName(text: string): boolean {
  return /^\d{8}T\d{6}-[0-9a-f]{8}$/.test(text);
}

/** Returns NAME for a path in `<timeline>/kept/NAME`, the folder of a long-term backup. */
export function longTermNameOf(path: string): string | undefined {
  return /^[^/]+\/kept\/([^/]+)/.exec(path)?.[1];
}

/** Tells whether an error means that an object is corrupt, is offline or cannot be decrypted. */
export function isUnreadable(error: unknown): error is ArchiveError {
  return error instanceof ArchiveError &&
    (error.code === "key_missing" || error.code === "object_damaged" || error.isObjectOffline);
}

/** Resolves with undefined if the object is corrupt, is offline or cannot be decrypted. */
export function ifReadable<Content>(read: Promise<Content>): Promise<Content | undefined> {
  return read.catch((error) => isUnreadable(error) ? undefined : Promise.reject(error));
}

function recordName(timeline: string): string {
  return `past/${timeline}.json`;
}
