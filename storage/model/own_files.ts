/**
 * The names of the files that Ankylo creates in a data folder, and the removal of exactly those.
 *
 * An entry belongs to Ankylo if its name, its type and its location match a layout. Any other entry is foreign:
 * it is never opened, entered or deleted, and a folder that contains one is kept.
 *
 * @module
 */
import {
  type Clock,
  type Disk,
  type DiskEntry,
  DiskError,
  ignoring,
  type RemoveOptions,
} from "../env/mod.ts";
import { asStorageError, attempt } from "./errors.ts";

/** The regular files and the subfolders that Ankylo creates in one kind of folder. */
export interface FolderLayout {
  readonly files?: RegExp;
  readonly folders?: readonly (readonly [name: RegExp, layout: FolderLayout])[];
}

/** A decimal number that is padded to six digits. */
const fileNumber = String.raw`(?:\d{6}|[1-9]\d{6,14})`;
const table = String.raw`${fileNumber}\.sst`;
const nodeFiles = String
  .raw`LOCK|DAMAGED|(?:NODE(?:\.damaged-[1-9]\d*)?|CLAIM|CLOCK|NAMING|REMOVED|RESTORE|GATHERING)(?:\.new)?`;

const log: FolderLayout = { files: /^[0-9a-f]{16}\.log(?:\.tmp)?$/ };
const group: FolderLayout = {
  files: anyOf(
    table,
    `MANIFEST-${fileNumber}`,
    String.raw`incoming-${fileNumber}\.part`,
    String.raw`CURRENT(?:\.tmp)?|STATE(?:\.new)?`,
  ),
};
const groups: FolderLayout = { folders: [[/^000[0-9a-f]{13}$/, group]] };
/** A scratch folder holds tables, or a whole data folder that is restored as a test. */
const scratch: FolderLayout = {
  files: anyOf(table, nodeFiles),
  get folders() {
    return [
      [/^log$/, log],
      [/^groups$/, groups],
      [/^(?:drill|restore|RESTORE\.scratch)$/, scratch],
    ] as const;
  },
};
const keptBackup: FolderLayout = {
  files: anyOf(
    String.raw`\d+-${table}(?:\.[0-9a-f]{8})?`,
    String.raw`manifest\.json(?:-\w+-\d+\.part)?`,
  ),
};
const keptBackups: FolderLayout = { folders: [[/^[\dT.]+-0-[a-z0-9]+$/, keptBackup]] };
const keptTables: FolderLayout = {
  folders: [[/^backup$/, keptBackups], [/-[0-9a-f]{8}$/, { folders: [[/^backup$/, keptBackups]] }]],
};
const archive: FolderLayout = { folders: [[/^backup$/, keptTables], [/^scratch$/, scratch]] };
const archives: FolderLayout = {
  folders: [[/^(?:jobs|export)$/, scratch], [/^[0-9a-f]{8}$/, archive]],
};
/** The folders of a data folder that are emptied before their next use. */
const temporary: FolderLayout = {
  folders: [
    [/^standby$/, scratch],
    [/^archives$/, {
      folders: [[/^jobs$/, scratch], [/^[0-9a-f]{8}$/, { folders: [[/^scratch$/, scratch]] }]],
    }],
  ],
};
const trash: FolderLayout = { files: /^[1-9]\d{0,14}\.leftover$/ };
const thread: FolderLayout = {
  files: anyOf(nodeFiles),
  folders: [
    [/^log(?:\.damaged-[1-9]\d*)?$/, log],
    [/^groups(?:\.damaged-[1-9]\d*)?$/, groups],
    [/^archives$/, archives],
    [/^standby$/, scratch],
    [/^trash$/, trash],
  ],
};

/** The layouts of the folders below a data folder. A new kind of file must be added here, or it is never removed. */
export const folderLayouts: Readonly<
  Record<
    | "log"
    | "group"
    | "groups"
    | "scratch"
    | "keptTables"
    | "archive"
    | "archives"
    | "thread"
    | "temporary"
    | "trash",
    FolderLayout
  >
> = { log, group, groups, scratch, keptTables, archive, archives, thread, temporary, trash };

/** A folder to clean up. Without a layout it is a scratch folder. */
export interface OwnFolder {
  readonly disk: Disk;
  readonly directory: string;
  readonly layout?: FolderLayout;
}

/** Lists Ankylo's entries in a folder, which may be missing. @throws {DiskError} */
export function ownEntries({ disk, directory, layout = scratch }: OwnFolder): DiskEntry[] {
  return (disk.exists(directory) ? disk.list(directory) : []).filter((entry) =>
    isOwn(entry, layout)
  );
}

/** Returns the paths of Ankylo's files in and below a folder. @throws {DiskError} */
export function ownFiles(folder: OwnFolder): string[] {
  return [...walk(folder)].filter(({ isDirectory }) => !isDirectory).map(({ path }) => path);
}

/** Removes Ankylo's files in and below a folder, and the folders that become empty. @throws {DiskError} */
export function removeFolderSync(folder: OwnFolder): void {
  for (const found of walk(folder)) remove(folder.disk, found);
}

/**
 * As `removeFolderSync`, but off the thread where the disk can: a large file takes milliseconds. After a crash, the
 * files that are left may be truncated.
 *
 * @param options `isGradual` must be false if a file may still be open.
 * @throws {StorageError}
 */
export async function removeFolder(
  folder: OwnFolder & { readonly clock: Clock },
  { isGradual = true }: RemoveOptions = {},
): Promise<void> {
  for (const found of attempt(() => [...walk(folder)])) {
    if (found.isDirectory || folder.disk.removeAsync === undefined) {
      attempt(() => remove(folder.disk, found));
    } else await removeFile(folder.disk, found.path, { isGradual });
    if (!found.isDirectory) await folder.clock.yield();
  }
}

/** Removes a file off the thread where the disk can. A crash may bring it back truncated. @throws {StorageError} */
export function removeGradually(disk: Disk, path: string): Promise<void> {
  return removeFile(disk, path, { isGradual: true });
}

async function removeFile(disk: Disk, path: string, options: RemoveOptions): Promise<void> {
  if (disk.removeAsync === undefined) return attempt(() => disk.remove(path));
  await disk.removeAsync(path, options).catch((error) => {
    throw asStorageError(error);
  });
}

/** Lists a folder. Returns `undefined` if it is missing, unreadable or not a folder. @throws {DiskError} `io` */
export function listIfReadable(disk: Disk, directory: string): DiskEntry[] | undefined {
  const list = () => disk.exists(directory) ? disk.list(directory) : undefined;
  return ignoring(DiskError, list, "denied", "not_found");
}

interface Found {
  readonly path: string;
  readonly isDirectory: boolean;
}

/** Yields each folder after its contents. */
function* walk({ disk, directory, layout = scratch }: OwnFolder): Generator<Found> {
  for (const entry of listIfReadable(disk, directory) ?? []) {
    if (!isOwn(entry, layout)) continue;
    const path = `${directory}/${entry.name}`;
    if (entry.isDirectory) yield* walk({ disk, directory: path, layout: layoutOf(entry, layout) });
    else yield { path, isDirectory: false };
  }
  yield { path: directory, isDirectory: true };
}

function remove(disk: Disk, { path, isDirectory }: Found): void {
  if (!isDirectory) disk.remove(path);
  else if (listIfReadable(disk, path)?.length === 0) disk.removeDirectory(path);
}

function isOwn(entry: DiskEntry, layout: FolderLayout): boolean {
  if (entry.isDirectory) return layoutOf(entry, layout) !== undefined;
  return entry.isSpecial !== true && layout.files?.test(entry.name) === true;
}

function layoutOf({ name }: DiskEntry, parent: FolderLayout): FolderLayout | undefined {
  return parent.folders?.find(([pattern]) => pattern.test(name))?.[1];
}

function anyOf(...patterns: readonly string[]): RegExp {
  return new RegExp(`^(?:${patterns.join("|")})$`);
}
