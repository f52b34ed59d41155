/**
 * Reads the backup policy from an archive, for commands that run without a server.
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
  const last = (await listConfigurations(store, `${name}/`)).at(-1);
  const snapshot = last && await ifReadable(getMetadata<Configuration>(store, last.name));
  return snapshot?.backupPolicy?.policy.inEffect;
}
