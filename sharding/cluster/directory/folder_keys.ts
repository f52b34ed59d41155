/**
 * The keys of a data folder, before anything else in it is opened.
 *
 * Invariants:
 *
 *  1. A folder that needs a key which is not given is left as it is. That is no damage.
 *  2. `NODE` has the format of encryption before any other file is encrypted.
 *
 * @module
 */
import { checkLogKeys, ConsensusError } from "../../../consensus/mod.ts";
import {
  checkTreeKeys,
  folderLayouts,
  removeFolderSync,
  StorageError,
  type Trash,
} from "../../../storage/mod.ts";
import {
  type DataFolder,
  groupDirectory,
  groupIdsIn,
  logDirectory,
  metaGroupId,
} from "./data_folder.ts";
import { isPlainFolder, readIdentity, writeIdentity } from "./identity.ts";
import { readMetaFile } from "./meta_machine.ts";

/** Folders that are emptied only when they are used again. A killed process leaves tables there. */
const scratchNames = ["archives/jobs", "standby"];

/**
 * Checks that the disk has all keys that a locked folder needs. Changes nothing.
 *
 * @throws {StorageError | ConsensusError} `key_missing`. @throws {DiskError}
 */
export function checkFolderKeys({ disk, dataDirectory }: DataFolder): void {
  if (unlessUnreadable(() => isPlainFolder(disk, dataDirectory)) === true) return;
  unlessUnreadable(() => readMetaFile(disk, groupDirectory(dataDirectory, metaGroupId)));
  const directory = logDirectory(dataDirectory);
  if (disk.exists(directory)) unlessUnreadable(() => checkLogKeys({ disk, directory }));
  for (const groupId of groupIdsIn(disk, dataDirectory)) {
    const directory = groupDirectory(dataDirectory, groupId);
    unlessUnreadable(() => checkTreeKeys({ disk, directory }));
  }
}

/** Checks the keys, and prepares a locked folder for encrypted files. @throws As {@linkcode checkFolderKeys}. */
export async function openFolderKeys(folder: DataFolder, trash?: Trash): Promise<void> {
  const { disk, dataDirectory } = folder;
  checkFolderKeys(folder);
  trash?.takeFrom({ disk, directory: dataDirectory, layout: folderLayouts.temporary });
  if (disk.keys === undefined) return;
  const identity = unlessUnreadable(() => readIdentity(disk, dataDirectory));
  if (identity === undefined) return;
  if (isPlainFolder(disk, dataDirectory)) {
    // A backup that was broken off would keep plain tables until the next one, which begins anew.
    const archives = {
      disk,
      directory: `${dataDirectory}/archives`,
      layout: folderLayouts.archives,
    };
    trash?.takeFrom(archives);
    removeFolderSync(archives);
    await writeIdentity(disk, dataDirectory, identity);
  }
  for (const name of scratchNames) {
    removeFolderSync({ disk, directory: `${dataDirectory}/${name}` });
  }
}

/** Leaves damage and later formats to those who open the files. */
function unlessUnreadable<Read>(read: () => Read): Read | undefined {
  try {
    return read();
  } catch (error) {
    const isKnown = error instanceof StorageError || error instanceof ConsensusError;
    if (isKnown && ["corruption", "unsupported_format"].includes(error.code)) return undefined;
    throw error;
  }
}
