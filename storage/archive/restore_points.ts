/**
 * Restore points: names for versions, to be used as recovery targets.
 *
 * Each is the metadata object `<timeline>/point/<name>`. A promoted standby inherits the restore points of its
 * history. A restore point does not keep its version from expiring; a long-term backup does.
 *
 * @module
 */
import { readHistory } from "./history.ts";
import { readCopyState } from "./metadata_copies.ts";
import { copyName, deleteWithCopy, getMetadata, putMetadata } from "./metadata_object.ts";
import { ArchiveError, ifIntact, type ObjectStore } from "./object_store.ts";
import { ifReadable } from "./timeline.ts";

/** A name for a version. On disk. */
export interface RestorePoint {
  readonly name: string;
  readonly version: number;
}

/**
 * Writes a restore point into the folder of a timeline or of a long-term backup. Repeating the call is harmless.
 *
 * @throws {ArchiveError} `invalid_archive` if the name is invalid, or stands for another version.
 */
export async function putRestorePoint(
  store: ObjectStore,
  folder: string,
  point: RestorePoint,
): Promise<void> {
  const { name, version } = point;
  checkPointName(name);
  const existing = await getRestorePoint(store, folder, name);
  if (existing === undefined) return await putMetadata(store, `${folder}point/${name}`, point);
  if (existing.version === version) return;
  const message = `Cannot create the restore point ${name}: the name is taken`;
  throw new ArchiveError("invalid_archive", message);
}

/** Reads a restore point from one folder. @throws {ArchiveError} `object_damaged` if it is corrupt. */
export function getRestorePoint(
  store: ObjectStore,
  folder: string,
  name: string,
): Promise<RestorePoint | undefined> {
  return getMetadata<RestorePoint>(store, `${folder}point/${name}`);
}

/** Reads the readable restore points in one folder, sorted by name. @throws {ArchiveError} */
export async function listRestorePoints(
  store: ObjectStore,
  folder: string,
): Promise<readonly RestorePoint[]> {
  const points: RestorePoint[] = [];
  for (const { name } of await store.list(`${folder}point/`)) {
    const point = await ifReadable(getMetadata<RestorePoint>(store, name));
    if (point !== undefined) points.push(point);
  }
  return points;
}

/** Reads the restore points of a timeline's history, sorted by name. Of two with one name, the newer counts. */
export async function listHistoryPoints(
  store: ObjectStore,
  timeline: string,
): Promise<readonly RestorePoint[]> {
  const byName = new Map<string, RestorePoint>();
  for (const { folder, through } of await readHistory(store, timeline)) {
    for (const point of await listRestorePoints(store, folder)) {
      if (point.version <= through) byName.set(point.name, point);
    }
  }
  return [...byName.values()].sort((left, right) => left.name < right.name ? -1 : 1);
}

/** Deletes a restore point from a timeline's history, even a corrupt one. Returns false if there was none. */
export async function deleteRestorePoint(
  store: ObjectStore,
  timeline: string,
  name: string,
): Promise<boolean> {
  let isDeleted = false;
  for (const { folder, through } of await readHistory(store, timeline)) {
    const path = `${folder}point/${name}`;
    const isListed = (await store.list(`${folder}point/`)).some((object) => object.name === path);
    if (!isListed && await readCopyState(store, copyName(path)) === "missing") continue;
    // A point beyond the branch version belongs to the old primary.
    const point = through < Infinity && await ifIntact(getMetadata<RestorePoint>(store, path));
    if (point && point.version > through) continue;
    await deleteWithCopy(store, path);
    isDeleted = true;
  }
  return isDeleted;
}

/** Refuses a name that cannot be part of an object's name. @throws {ArchiveError} `invalid_archive` */
export function checkPointName(name: string): void {
  if (/^[A-Za-z0-9][A-Za-z0-9._-]{0,99}$/.test(name)) return;
  const allowed = "it must have 1 to 100 letters, digits, dots, dashes and underscores";
  throw new ArchiveError("invalid_archive", `Cannot use the name ${name}: ${allowed}`);
}
