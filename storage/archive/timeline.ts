/**
 * The names in an archive that people and jobs look for: pasts, and restore points.
 *
 * ```
 * past/<past>.json        the facts about a past, whose pieces are in the folder <past>/
 * <past>/point/<name>     the version that a restore point means
 * ```
 *
 * Both are notes (`metadata_object.ts`). On disk since format 1.
 *
 * @module
 */
import { decodeMetadata, getIntactMetadata, getMetadata, putMetadata } from "./metadata_object.ts";
import { ArchiveError, type ObjectStore } from "./object_store.ts";
import { parseVersionName } from "./segment.ts";

/** One history of a cluster. It ends where the cluster has lost commits, and where it is restored. */
export interface TimelineRecord {
  /** Its folder, without "/". */
  readonly name: string;
  /** The version from which on it tells of the cluster. */
  readonly beganAt: number;
  readonly clusterId: string;
  /** Why it began, as one word of the archiver. */
  readonly reason: string;
  /** The past that the cluster had before. */
  readonly origin?: string;
  /** The timeline from which the cluster was restored, or which it followed. */
  readonly source?: string;
  /** Set if it began with a promotion. Absent in archives of releases before 0.4.0. */
  readonly parent?: TimelineParent;
  /** Its primary archives a segment as soon as it sees a standby promoted. Absent before release 0.4.0. */
  readonly answersPromotions?: boolean;
}

/** The point at which a promotion branched a timeline off another. */
export interface TimelineParent {
  readonly timeline: string;
  /** The branch version: the new timeline has the parent's writes up to it, and no later one. */
  readonly version: number;
  readonly cause: "switchover" | "failover";
  /** The time of the promotion, as a version of the promoted cluster. */
  readonly promotedAt: number;
  readonly switchoverId?: number;
}

/** A name for a version. */
export interface RestorePoint {
  readonly name: string;
  readonly version: number;
}

const pastFolder = "past/";

/** Tells of a past, before anything is written into it. */
export async function putTimelineRecord(
  store: ObjectStore,
  timeline: TimelineRecord,
): Promise<void> {
  await putMetadata(store, `${pastFolder}${timeline.name}.json`, timeline);
}

/** Tells whether an archive has a sound note on a past. */
export async function hasTimelineRecord(store: ObjectStore, name: string): Promise<boolean> {
  return typeof await readPast(store, name) === "object";
}

/**
 * Returns all pasts of an archive. The newest comes first: of those that have a moment, it counts.
 *
 * @param options.since Leaves out the timelines that began in an earlier second than the one of this name.
 * @param options.isLenient Treats a note that cannot be decrypted as a damaged one.
 */
export async function listTimelineRecords(
  store: ObjectStore,
  { since = "", isLenient = false }: { readonly since?: string; readonly isLenient?: boolean } = {},
): Promise<readonly Pick<TimelineRecord, "name" | "beganAt">[]> {
  const found: Pick<TimelineRecord, "name" | "beganAt">[] = [];
  for (const object of await store.list(pastFolder)) {
    const name = object.name.slice(pastFolder.length, -".json".length);
    if (name < since.split("-")[0]) continue;
    const timeline = await readPast(store, name).catch((error) => {
      if (isLenient && isUndecryptable(error)) return "damaged" as const;
      throw error;
    });
    if (timeline === undefined) continue;
    // Its pieces may be sound, and its name tells the second in which it began.
    const beganAt = parseVersionName(`${name.split("-")[0]}.999999`) || 0;
    found.push(timeline === "damaged" ? { name, beganAt } : timeline);
  }
  return found.sort((left, right) => right.beganAt - left.beganAt);
}

/** Forgets a past: from now on no restore looks into its folder. */
export async function deleteTimelineRecord(store: ObjectStore, name: string): Promise<void> {
  await store.delete(`${pastFolder}${name}.json`);
}

/**
 * Gives a version a name.
 *
 * @param folder Of the past, or of a moment that is kept; with a "/" at its end.
 * @throws {ArchiveError} `invalid_archive` for a wrong name, or one that means another version.
 */
export async function putRestorePoint(
  store: ObjectStore,
  folder: string,
  point: RestorePoint,
): Promise<void> {
  const { name, version } = point;
  checkName(name);
  const found = await getRestorePoint(store, folder, name);
  if (found?.version === version) return;
  if (found !== undefined) {
    throw new ArchiveError(
      "invalid_archive",
      `Cannot create the restore point ${name}: the name is taken`,
    );
  }
  await putMetadata(store, `${folder}point/${name}`, point);
}

/** Returns a restore point; undefined if there is none. @throws {ArchiveError} `object_damaged`. */
export function getRestorePoint(
  store: ObjectStore,
  folder: string,
  name: string,
): Promise<RestorePoint | undefined> {
  return getMetadata<RestorePoint>(store, `${folder}point/${name}`);
}

/** Forgets a restore point, also a damaged one. Returns false if there was none. */
export async function deleteRestorePoint(
  store: ObjectStore,
  folder: string,
  name: string,
): Promise<boolean> {
  const path = `${folder}point/${name}`;
  const isThere = (await store.list(`${folder}point/`)).some((object) => object.name === path);
  if (isThere) await store.delete(path);
  return isThere;
}

/** Returns the sound restore points in the folder of a past, in order of their names. */
export async function listRestorePoints(
  store: ObjectStore,
  folder: string,
): Promise<readonly RestorePoint[]> {
  const found: RestorePoint[] = [];
  for (const { name } of await store.list(`${folder}point/`)) {
    const point = await getIntactMetadata<RestorePoint>(store, name);
    if (point !== undefined) found.push(point);
  }
  return found;
}

/** Refuses what cannot be a part of an object's name. @throws {ArchiveError} `invalid_archive`. */
export function checkName(name: string): void {
  if (/^[A-Za-z0-9][A-Za-z0-9._-]{0,99}$/.test(name)) return;
  const allowed = "it must have 1 to 100 letters, digits, dots, dashes and underscores";
  throw new ArchiveError("invalid_archive", `Cannot use the name ${name}: ${allowed}`);
}

/** Reads the note on a past. One that the store cannot decrypt is an error: the key may be the wrong thing. */
async function readPast(
  store: ObjectStore,
  name: string,
): Promise<TimelineRecord | "damaged" | undefined> {
  const path = `${pastFolder}${name}.json`;
  const bytes = await store.get(path);
  try {
    return bytes && decodeMetadata<TimelineRecord>(path, bytes);
  } catch (error) {
    if (error instanceof ArchiveError) return "damaged";
    throw error;
  }
}

function isUndecryptable(error: unknown): boolean {
  return error instanceof ArchiveError &&
    (error.code === "key_missing" || error.code === "object_damaged");
}
