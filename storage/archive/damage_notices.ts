/**
 * How a reader of an archive tells its archiver what it has found, without a connection to the cluster.
 *
 * A _damage notice_ names a corrupt or missing object. It stays until the object is repaired or deleted, so the
 * archiver of a later timeline finds it too. A _survey request_ makes the archiver of one timeline list the archive.
 * Both are only hints: the archiver reads the objects itself. They lie under `standby/`, where every standby may write.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { ignore } from "../env/mod.ts";
import { getMetadata, putMetadata } from "./metadata_object.ts";
import { ArchiveError, type ObjectDamage, type ObjectStore } from "./object_store.ts";
import { parsePendingSegment } from "./pending_log.ts";
import { parseSegmentName, type Segment, segmentName } from "./segment.ts";
import { ifReadable, isUnreadable, timelineOf } from "./timeline.ts";

/** The number of damaged objects that are tracked one by one. */
export const damagedCountMax = 64;

const noticeFolder = "standby/damaged/";
const ignoreRefusal = ignore(ArchiveError, "store_refused");

/** Writes a notice. @throws {ArchiveError} */
export function putDamageNotice(store: ObjectStore, { name, reason }: ObjectDamage): Promise<void> {
  return putMetadata(store, noticeName(name), { name, reason });
}

/** Deletes the notice about an object, if there is one. @throws {ArchiveError} */
export function deleteDamageNotice(store: ObjectStore, name: string): Promise<void> {
  return store.delete(noticeName(name));
}

/** Reads the notices, except those that another user has made inaccessible. @param known Damage whose notices need no download. @throws {ArchiveError} */
export async function readDamageNotices(
  store: ObjectStore,
  known: readonly ObjectDamage[] = [],
): Promise<ObjectDamage[]> {
  const notices: ObjectDamage[] = [];
  for (const { name } of await store.list(noticeFolder).catch(ignoreRefusal) ?? []) {
    const notice = known.find((one) => noticeName(one.name) === name) ??
      await ifReadable(getMetadata<Partial<ObjectDamage>>(store, name)).catch(ignoreRefusal);
    if (typeof notice?.name !== "string" || noticeName(notice.name) !== name) continue;
    notices.push({ name: notice.name, reason: String(notice.reason) });
  }
  return notices;
}

/** Returns the log segment or backup that an object belongs to; undefined for a metadata object. */
export function segmentOfObject(name: string): Segment | undefined {
  return parseSegmentName(name)?.segment ?? parsePendingSegment(name);
}

/** Returns the timeline that an object, or a record of it or of its takeover, belongs to. */
export function timelineOfObject(name: string): string {
  return /^past\/(.+)\.json$/.exec(name)?.[1] ??
    /^(?:past|promoted)\/(\d{8}T\d{6}-[0-9a-f]{8})-/.exec(name)?.[1] ?? timelineOf(name);
}

/** Selects the objects to track: one of each segment before any second one, and newer ones, which expire last, first. */
export function trackedDamage(found: Iterable<ObjectDamage>): ObjectDamage[] {
  const bySegment = Map.groupBy(found, ({ name }) => {
    const segment = segmentOfObject(name);
    return segment ? segmentName(segment) : name;
  });
  const versionOf = ({ name }: ObjectDamage): number =>
    segmentOfObject(name)?.to ?? Number.MAX_SAFE_INTEGER;
  return [...bySegment.values()].flatMap((group) => group.map((one, rank) => ({ one, rank })))
    .sort((left, right) => left.rank - right.rank || versionOf(right.one) - versionOf(left.one))
    .slice(0, damagedCountMax).map(({ one }) => one);
}

/** Asks the archiver of a timeline to list the archive. @throws {ArchiveError} */
export function requestSurvey(store: ObjectStore, timeline: string): Promise<void> {
  return store.put(requestName(timeline), new Uint8Array());
}

/** Tells whether a request is open. It costs one GET, and no LIST. @throws {ArchiveError} */
export async function isSurveyRequested(store: ObjectStore, timeline: string): Promise<boolean> {
  try {
    return await store.get(requestName(timeline)) !== undefined;
  } catch (error) {
    // Its writer may have used another key.
    if (isUnreadable(error)) return true;
    throw error;
  }
}

/** Removes a request, which tells its writer that it was served. @throws {ArchiveError} */
export function deleteSurveyRequest(store: ObjectStore, timeline: string): Promise<void> {
  return store.delete(requestName(timeline));
}

function noticeName(name: string): string {
  return `${noticeFolder}${crc32(name).toString(16).padStart(8, "0")}.json`;
}

function requestName(timeline: string): string {
  return `standby/survey-${timeline}`;
}
