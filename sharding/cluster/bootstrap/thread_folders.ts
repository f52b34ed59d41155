/**
 * The data folders of a machine's further threads: `threads/<number>` within that of the first one.
 *
 * Invariants:
 *
 *  1. No node starts without a folder that belongs to a member.
 *  2. A folder is deleted only if its member was removed, and it holds no shard.
 *  3. One with shards stays in its place until its thread has been told that no group needs its vote.
 *
 * @module
 */
import { type Disk, ignoring, type Logger } from "../../../storage/env/mod.ts";
import { folderLayouts, removeFolderSync, StorageError } from "../../../storage/mod.ts";
import {
  type DataFolder,
  groupDirectory,
  metaGroupId,
  threadsDirectory,
} from "../directory/data_folder.ts";
import {
  hasLogOrGroups,
  heldShards,
  type NodeIdentity,
  readIdentity,
  readRemoval,
} from "../directory/identity.ts";
import { machineCount } from "../state/machines.ts";
import { readMetaFile } from "../directory/meta_machine.ts";
import { membersIn } from "./returning_node.ts";

/** The data folder of a first thread. */
export type MachineFolder = DataFolder;

/** Returns the name of a thread's member. @param number From 1. */
export function threadName(machine: string, number: number): string {
  return number === 1 ? machine : `${machine}.${number}`;
}

/** Returns the data folder of a further thread. */
export function threadDirectory(dataDirectory: string, number: number): string {
  return `${threadsDirectory(dataDirectory)}/${number}`;
}

/** Returns the numbers of the further threads that have data, rising. */
export function threadsIn({ disk, dataDirectory }: MachineFolder): number[] {
  const directory = threadsDirectory(dataDirectory);
  return (disk.exists(directory) ? disk.list(directory) : [])
    .filter(({ name }) => /^[1-9]\d?$/.test(name)).map(({ name }) => Number(name))
    .filter((number) => hasData(disk, threadDirectory(dataDirectory, number)))
    .sort((left, right) => left - right);
}

/** Tells whether a folder knows of no other machine. */
export function isLoneMachine({ disk, dataDirectory }: MachineFolder): boolean {
  const members = membersIn(disk, dataDirectory);
  const known = members.length > 0 ? members : identityIn(disk, dataDirectory)?.founders ?? [];
  return machineCount(known) <= 1;
}

/** The file that is there while `recoverQuorum` gathers the shards of further threads. */
export const gatheringName = "GATHERING";

/** Refuses a folder that would go on with a part of its shards. @throws {StorageError} `io`. */
export function checkGathered({ disk, dataDirectory }: MachineFolder): void {
  if (!disk.exists(`${dataDirectory}/${gatheringName}`)) return;
  const found = "`ankylo recover-quorum` was interrupted in it; run it again";
  throw new StorageError("io", `Cannot open ${dataDirectory}: ${found}`);
}

/** Checks that a start with some threads leaves no member out. Changes nothing. @throws {StorageError} `io`. */
export function checkThreadCount(folder: MachineFolder, name: string, count: number): void {
  const { disk, dataDirectory } = folder;
  for (const number of threadsIn(folder).reverse()) {
    const directory = threadDirectory(dataDirectory, number);
    const identity = identityIn(disk, directory);
    const own = threadName(name, number);
    if (isRemoved(folder, directory, identity)) continue;
    if (identity !== undefined && identity.nodeName !== own) {
      const found =
        `it belongs to ${identity.nodeName}, and a node with data threads cannot be renamed`;
      throw new StorageError("io", `Cannot open ${directory}: ${found}`);
    }
    if (number <= count) continue;
    throw new StorageError(
      "io",
      `Cannot open ${dataDirectory} with --data-threads ${count}: ${own} is a member, and its data ` +
        `would be left out. Start with --data-threads ${number}; to do without it, then run ` +
        `\`ankylo drain ${own} --shards\` and \`ankylo remove ${own}\``,
    );
  }
}

/**
 * Clears the place of a thread that is no member, so that a new one can begin there. Needs the lock of the machine.
 *
 * @returns `true` if it has. @throws {StorageError} `io` for a folder of another cluster.
 */
export async function tidyThread(
  folder: MachineFolder & { readonly logger: Logger },
  number: number,
): Promise<boolean> {
  const { disk, dataDirectory, logger } = folder;
  const directory = threadDirectory(dataDirectory, number);
  const identity = identityIn(disk, directory);
  if (identity === undefined) return false;
  if (!isRemoved(folder, directory, identity)) {
    if (identity.clusterId === identityIn(disk, dataDirectory)?.clusterId) return false;
    const found = `it belongs to another cluster than ${dataDirectory}`;
    const advice = "restore the missing files of that directory, or move this one elsewhere";
    throw new StorageError("io", `Cannot open ${directory}: ${found}; ${advice}`);
  }
  // After a removal by force it may have the last copy.
  const hasShards = heldShards(identity).serving.length > 0;
  if (hasShards && readRemoval(disk, directory, identity) === undefined) return false;
  const gone = `${directory}.gone`;
  // A crash may have left one.
  removeFolderSync({ disk, directory: gone, layout: folderLayouts.thread });
  const keptAs = hasShards || disk.exists(gone)
    ? `${directory}.removed-${identity.nodeId}`
    : undefined;
  disk.rename(directory, keptAs ?? gone);
  await disk.syncDirectory(threadsDirectory(dataDirectory));
  removeFolderSync({ disk, directory: gone, layout: folderLayouts.thread });
  // Foreign files that remain stay under this name: after a crash, deleted files might reappear beside them.
  logger.log(hasShards ? "warn" : "info", "thread_folder_cleared", { directory, keptAs });
  return true;
}

function hasData(disk: Disk, directory: string): boolean {
  return disk.exists(`${directory}/NODE`) || hasLogOrGroups(disk, directory);
}

/** Tells whether the thread, or the first one, has heard of its removal. */
function isRemoved(
  { disk, dataDirectory }: MachineFolder,
  directory: string,
  identity: NodeIdentity | undefined,
): boolean {
  if (identity === undefined) return false;
  const first = readable(() => readMetaFile(disk, groupDirectory(dataDirectory, metaGroupId)));
  return readRemoval(disk, directory, identity) !== undefined ||
    (first?.state.clusterId === identity.clusterId &&
      first.state.removedIds.includes(identity.nodeId));
}

function identityIn(disk: Disk, directory: string): NodeIdentity | undefined {
  return readable(() => readIdentity(disk, directory));
}

/** Damage is the business of whoever opens the folder. */
function readable<Read>(read: () => Read): Read | undefined {
  return ignoring(StorageError, read);
}
