/**
 * Checks and cleans the directory that a restore writes into. Unrelated files in it stay, and a node's data is refused.
 *
 * @module
 */
import { type Disk, readFile } from "../../storage/env/mod.ts";
import {
  ArchiveError,
  folderLayouts,
  listIfReadable,
  ownFiles,
  removeFolderSync,
} from "../../storage/mod.ts";
import {
  groupsDirectory,
  logDirectory,
  threadsDirectory,
} from "../cluster/directory/data_folder.ts";
import { identityName, restoreMarkName } from "../cluster/directory/identity.ts";

/** The folder in the target for tables that were fetched. */
export const restoreScratchName = "RESTORE.scratch";

/** Files of an earlier node that would change how the restored one starts. */
const nodeStatePattern = /^(?:DAMAGED|GATHERING|NODE\.damaged-\d+)$/;
const markPattern = /^\d{8}T\d{6}\.\d{6} of /;

/**
 * Tells whether a restore into a folder was interrupted.
 *
 * @throws {ArchiveError} `invalid_archive` if a restore would overwrite something else.
 */
export function isRestoring(disk: Disk, directory: string): boolean {
  if (!disk.exists(directory)) return false;
  const occupied = (found: string) =>
    new ArchiveError("invalid_archive", `Cannot restore into ${directory}: ${found}`);
  const entries = disk.list(directory);
  if (entries.some(({ name }) => name === identityName)) {
    throw occupied("it already contains a node's data");
  }
  const mark = entries.find(({ name }) => name === restoreMarkName);
  if (mark?.isDirectory === false && isMark(disk, `${directory}/${mark.name}`)) return true;
  if (mark !== undefined) throw occupied(`the name ${mark.name} is reserved for the restore`);
  const [leftover] = [
    ...pathsIn(disk, directory, nodeStatePattern),
    ...pathsIn(disk, threadsDirectory(directory), /^\d+$/),
    ...dataFoldersIn(disk, directory).flatMap(ownFiles),
  ];
  if (leftover !== undefined) throw occupied(`${leftover} is part of the data of a node`);
  return false;
}

/** Removes the log and the trees of an interrupted restore. */
export function removeUnfinished(disk: Disk, directory: string): void {
  for (const folder of dataFoldersIn(disk, directory)) removeFolderSync(folder);
}

function dataFoldersIn(disk: Disk, directory: string): readonly Parameters<typeof ownFiles>[0][] {
  return [
    { disk, directory: logDirectory(directory), layout: folderLayouts.log },
    { disk, directory: groupsDirectory(directory), layout: folderLayouts.groups },
  ];
}

function pathsIn(disk: Disk, directory: string, pattern: RegExp): readonly string[] {
  const entries = listIfReadable(disk, directory) ?? [];
  return entries.filter(({ name }) => pattern.test(name)).map(({ name }) => `${directory}/${name}`);
}

function isMark(disk: Disk, path: string): boolean {
  return markPattern.test(new TextDecoder().decode(readFile(disk, path, 32)));
}
