/**
 * Recovery of a tree from its folder:
 *
 *  1. `CURRENT` names the manifest, and its edits add up to the tree. Without `CURRENT` the tree is
 *     empty; sstables in the folder are an error then.
 *  2. Every live table is opened: footer, index and filter are checked. Damage there costs the keys of the
 *     table; a missing or shortened file is an error.
 *  3. A fresh manifest is written and put in force, so that nothing rests on bytes that only the page
 *     cache holds.
 *  4. Tables and parts of snapshots that the manifest does not name are removed or moved to the
 *     trash: a crash left them. Other unknown files are left alone and logged.
 *
 * Entries applied after the last flush are not here: the group's log applies them again.
 *
 * @module
 */
import { appliedNothing, type AppliedState } from "../mvcc/applied_state.ts";
import { type Disk, withFile } from "../env/mod.ts";
import { attempt, checkKeyOf, StorageError, syncNames } from "../model/errors.ts";
import {
  currentFileName,
  currentTemporaryFileName,
  Manifest,
  manifestNumberOf,
  readManifest,
} from "./manifest.ts";
import { readFooter, tableFileName } from "../sstable/table_footer.ts";
import { EditFold } from "./version_edit.ts";
import { isIncomingName } from "./snapshot_parts.ts";
import { removeFile, TreeFiles, type TreeFilesConfig } from "./tree_files.ts";
import { folderLayouts, ownEntries } from "../model/own_files.ts";

/**
 * Opens the files of a tree; makes the folder if there is none.
 *
 * @throws {StorageError} `corruption`, `unsupported_format`, `disk_full`, `io`, `sync_failed`.
 */
export async function recoverTree(config: TreeFilesConfig): Promise<TreeFiles> {
  const { disk, directory } = config;
  const found = readManifest({ disk, directory });
  if (found === undefined) await makeFolder(config);
  const names = attempt(() => disk.list(directory)).map(({ name }) => name);
  const own = new Set(
    attempt(() => ownEntries({ disk, directory, layout: folderLayouts.group })).map(({ name }) =>
      name
    ),
  );
  const fold = found?.fold ?? new EditFold();
  const lastTableNumber = Math.max(0, ...names.map((name) => tableNumberOf(name) ?? 0));
  if (found === undefined && own.values().some((name) => tableNumberOf(name) !== undefined)) {
    const message = `Cannot open ${directory}: it has sstables but no CURRENT`;
    throw new StorageError("corruption", message);
  }
  // Above the orphans too, although they are removed: a crash may bring back the name of one.
  fold.nextTableNumber = Math.max(fold.nextTableNumber, lastTableNumber + 1);
  const manifestNumbers = names.map((name) => manifestNumberOf(name) ?? 0);
  const manifest = new Manifest({
    disk,
    directory,
    lastNumber: Math.max(found?.number ?? 0, ...manifestNumbers),
  });
  const files = await TreeFiles.open(config, { manifest, fold });
  if (config.isReadOnly === true) return files;
  sweep(config, { names, own, files }, new Set(fold.tables().map(({ meta }) => meta.number)));
  return files;
}

/**
 * Returns the state of a tree that is not open, as of its last flush.
 *
 * @throws {StorageError} `corruption`, `unsupported_format`, `io`.
 */
export function readAppliedState(tree: { disk: Disk; directory: string }): AppliedState {
  return readManifest(tree)?.fold.applied ?? appliedNothing;
}

/**
 * Checks that the disk has the keys of a tree that is not open. It writes nothing, and leaves damage to
 * the open.
 *
 * @throws {StorageError} `key_missing`.
 */
export function checkTreeKeys({ disk, directory }: { disk: Disk; directory: string }): void {
  for (const { meta } of checkKeyOf(() => readManifest({ disk, directory }))?.fold.tables() ?? []) {
    const path = `${directory}/${tableFileName(meta.number)}`;
    checkKeyOf(() => withFile(disk, path, (file) => readFooter(file, meta, disk.keys)));
  }
}

async function makeFolder({ disk, directory }: TreeFilesConfig): Promise<void> {
  attempt(() => disk.createDirectory(directory));
  const slash = directory.lastIndexOf("/");
  if (slash > 0) await syncNames(disk, directory.slice(0, slash));
}

/** Returns the number in a table's name, or undefined for another name. */
export function tableNumberOf(name: string): number | undefined {
  const match = /^(\d{6,15})\.sst$/.exec(name);
  return match === null ? undefined : Number(match[1]);
}

/** Removes orphans. Old manifests were removed when the fresh one came into force. */
function sweep(
  config: TreeFilesConfig,
  { names, own, files }: {
    readonly names: readonly string[];
    readonly own: ReadonlySet<string>;
    readonly files: TreeFiles;
  },
  live: ReadonlySet<number>,
): void {
  const { directory, logger } = config;
  for (const name of names) {
    const number = tableNumberOf(name);
    const isOrphan = isIncomingName(name) || (number !== undefined && !live.has(number));
    if (isOrphan && own.has(name)) {
      const path = `${directory}/${name}`;
      const isRemoved = config.trash?.take(path) || removeFile(config, { path, what: "orphan" });
      if (isRemoved) logger.log("info", "orphan_removed", { directory, name });
      else if (number !== undefined) {
        files.removeLater(number, `Cannot remove ${directory}/${name}`);
      }
      continue;
    }
    const isKnown = number !== undefined || name === currentFileName ||
      name === currentTemporaryFileName || manifestNumberOf(name) !== undefined;
    if (!isKnown) logger.log("warn", "unknown_file", { directory, name });
  }
}
