/**
 * Reads the backup policy from an archive, where no archiver holds it.
 *
 * @module
 */
import {
  getMetadata,
  ifReadable,
  listConfigurations,
  listTimelineRecords,
  type ObjectStore,
} from "../../../storage/mod.ts";
import type { BackupPolicy, Configuration } from "../../../sharding/backup/mod.ts";

/** Returns the last policy of a timeline, by default the newest. Undefined if it is unknown. @throws {ArchiveError} */
export async function readArchivedPolicy(
  store: ObjectStore,
  timeline?: string,
): Promise<BackupPolicy | undefined> {
  const name = timeline ?? (await listTimelineRecords(store)).at(0)?.name;
  if (name === undefined) return undefined;
  return (await readLastSnapshot(store, name))?.backupPolicy?.policy.inEffect;
}

/** Returns the last configuration snapshot of a timeline, if it is readable. @throws {ArchiveError} */
export async function readLastSnapshot(
  store: ObjectStore,
  timeline: string,
): Promise<Configuration | undefined> {
  const last = (await listConfigurations(store, `${timeline}/`)).at(-1);
  return last && await ifReadable(getMetadata<Configuration>(store, last.name));
}
