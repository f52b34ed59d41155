/**
 * The layout of a node's data folder, and its lock.
 *
 * ```
 * LOCK                     held by the one process that may write
 * NODE                     the identity (identity.ts)
 * log/                     the node's log, shared by all groups (consensus)
 * groups/<16 hex digits>/  the tree of one group's replica (storage)
 * audit/                   the trail of the audit (server); it outlasts damage and a restore
 * threads/<number>/        the same once more, for each further thread (machines.ts)
 * trash/                   leftover files that are being deleted (storage)
 * CLOCK                    the steps of the wall clocks, if there were any (server)
 * NAMING                   the key for token IDs, until the cluster has recorded it (server)
 * GATHERING                a note that recover-quorum has not ended (thread_folders.ts)
 * DAMAGED                  a note that the log lacks acknowledged entries (damaged_data.ts)
 * *.damaged-<number>       damaged data, put aside (damaged_data.ts)
 * ```
 *
 * Group 1 is the meta group, with one file in its folder (`meta_machine.ts`). Group n + 1 holds shard n.
 *
 * @module
 */
import {
  type Clock,
  type Disk,
  DiskError,
  type DiskLock,
  ignoring,
  type Logger,
} from "../../../storage/env/mod.ts";
import { folderLayouts, listIfReadable, StorageError } from "../../../storage/mod.ts";
import { heldShards, type NodeIdentity } from "./identity.ts";
import type { ShardLayout } from "../state/shard_layout.ts";
import { dataGroupId, idsOf, shardIdOf } from "../state/shards_state.ts";

/** A data folder. */
export interface DataFolder {
  readonly disk: Disk;
  readonly dataDirectory: string;
}

/** A data folder, with the clock and the logger of the process that has it open. */
export interface HostedFolder extends DataFolder {
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The group of members and settings. On disk since format 1: never renumber. */
export const metaGroupId = 1;
export { dataGroupId };

/**
 * Returns the groups of the shards whose trees a node has, in order. A router has only the first tree, without
 * data.
 */
export function dataGroupIds(
  identity: ShardLayout & Pick<NodeIdentity, "role" | "shards">,
): readonly number[] {
  const { serving, coming } = heldShards(identity);
  return identity.role === "router" ? [dataGroupId] : idsOf([...serving, ...coming]);
}

/** Returns the groups of the shards that have a folder. One with only foreign files does not count. */
export function groupIdsIn(disk: Disk, dataDirectory: string): readonly number[] {
  const directory = groupsDirectory(dataDirectory);
  return (disk.exists(directory) ? disk.list(directory) : [])
    .filter(({ name }) => /^000[0-9a-f]{13}$/.test(name))
    .filter(({ name, isDirectory }) => {
      const entries = listIfReadable(disk, `${directory}/${name}`);
      return entries?.length === 0
        ? isDirectory
        : entries?.some((entry) => folderLayouts.group.files?.test(entry.name));
    })
    .map(({ name }) => parseInt(name, 16))
    .filter((groupId) => groupId >= dataGroupId)
    .sort((left, right) => left - right);
}

/** Returns the folder that has the data folders of further threads. */
export function threadsDirectory(dataDirectory: string): string {
  return `${dataDirectory}/threads`;
}

export function logDirectory(dataDirectory: string): string {
  return `${dataDirectory}/log`;
}

export function trashDirectory(dataDirectory: string): string {
  return `${dataDirectory}/trash`;
}

export const auditName = "audit";

/** Returns the folder of the audit. */
export function auditDirectory(dataDirectory: string): string {
  return `${dataDirectory}/${auditName}`;
}

export function groupsDirectory(dataDirectory: string): string {
  return `${dataDirectory}/groups`;
}

export function groupDirectory(dataDirectory: string, groupId: number): string {
  return `${groupsDirectory(dataDirectory)}/${groupName(groupId)}`;
}

export function groupName(groupId: number): string {
  return groupId.toString(16).padStart(16, "0");
}

/** Returns the name of a group for people: `meta`, and `data` or `shard 2`. */
export function groupTitle(
  groupId: number,
  { shardCount }: Pick<NodeIdentity, "shardCount">,
): string {
  if (groupId === metaGroupId) return "meta";
  return shardCount === 1 && groupId === dataGroupId ? "data" : `shard ${shardIdOf(groupId)}`;
}

/**
 * Creates the folder if it is missing, and takes its lock.
 *
 * @throws {StorageError} `io` if another process has it open or the disk fails; `disk_full`.
 */
export async function lockDataFolder(
  options: { disk: Disk; logger: Logger; dataDirectory: string },
): Promise<DiskLock> {
  const { disk, logger, dataDirectory } = options;
  // A killed process may have left the folder with a name that is not durable.
  if (!disk.exists(`${dataDirectory}/NODE`)) {
    const isNew = !disk.exists(dataDirectory);
    disk.createDirectory(dataDirectory);
    const isSynced = await syncParent(disk, dataDirectory);
    if (isNew && !isSynced) {
      const advice = "run sync once: this process lacks permission to sync the parent directory";
      logger.log("info", "data_folder_created", { directory: dataDirectory, advice });
    }
  }
  try {
    return disk.lock(`${dataDirectory}/LOCK`);
  } catch (error) {
    if (!(error instanceof DiskError) || error.code !== "locked") throw error;
    const message = `Cannot open ${dataDirectory}: another process has it open, or this one has ` +
      "opened it twice; stop that server first, or use another data directory";
    throw new StorageError("io", message, { cause: error });
  }
}

/** Creates the folders of log and groups, with durable names. @param groupIds Those of the shards. */
export async function makeFolders(
  disk: Disk,
  dataDirectory: string,
  groupIds: readonly number[],
): Promise<void> {
  disk.createDirectory(logDirectory(dataDirectory));
  for (const groupId of [metaGroupId, ...groupIds]) {
    disk.createDirectory(groupDirectory(dataDirectory, groupId));
  }
  await disk.syncDirectory(groupsDirectory(dataDirectory));
  await disk.syncDirectory(dataDirectory);
}

/** Syncs the folder above. @returns `false` without permission for it. */
async function syncParent(disk: Disk, directory: string): Promise<boolean> {
  const slash = directory.lastIndexOf("/");
  const parent = slash > 0 ? directory.slice(0, slash) : slash === 0 ? "/" : ".";
  if (ignoring(DiskError, () => disk.list(parent), "denied") === undefined) return false;
  await disk.syncDirectory(parent);
  return true;
}
