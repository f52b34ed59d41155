/**
 * The names of the archive objects that hold a cluster's configuration.
 *
 * ```
 * <timeline>/config/<version>.json   settings, quotas, token digests and backup policy from that version on
 * revoked/<token id>                 empty; shared by all timelines, and never deleted
 * ```
 *
 * @module
 */
import type { ObjectStore, StoredObject } from "./object_store.ts";
import { parseVersionName, versionName } from "./segment.ts";

/** A configuration snapshot, as listed. */
export interface ListedConfiguration extends StoredObject {
  readonly version: number;
}

const snapshotPattern = /\/config\/(\d{8}T\d{6}\.\d{6})\.json$/;
const revocationPattern = /^revoked\/([0-9a-f]{16})$/;

/** Returns the name of a snapshot. @param folder Of a timeline, a long-term backup or a pending log. */
export function configurationName(folder: string, version: number): string {
  return `${folder}config/${versionName(version)}.json`;
}

/** Returns the snapshots among listed objects. */
export function configurationsIn(objects: readonly StoredObject[]): ListedConfiguration[] {
  return objects.flatMap((object) => {
    const match = snapshotPattern.exec(object.name);
    return match === null ? [] : { ...object, version: parseVersionName(match[1]) };
  });
}

/** Lists the snapshots of a folder, oldest first. @throws {ArchiveError} */
export async function listConfigurations(
  store: ObjectStore,
  folder: string,
): Promise<ListedConfiguration[]> {
  return configurationsIn(await store.list(`${folder}config/`))
    .filter(({ name, version }) => name === configurationName(folder, version));
}

/** Records that a token was revoked. @throws {ArchiveError} */
export function putRevocation(store: ObjectStore, id: string): Promise<void> {
  return store.put(`revoked/${id}`, new Uint8Array(0));
}

/** Returns the ids of the tokens that were revoked in any timeline. @throws {ArchiveError} */
export async function listRevocations(store: ObjectStore): Promise<Set<string>> {
  const objects = await store.list("revoked/");
  return new Set(objects.flatMap(({ name }) => revocationPattern.exec(name)?.[1] ?? []));
}
