/**
 * Writes lost files again, from their open descriptors or from memory.
 *
 * @module
 */
import { type Disk, DiskError } from "../../../storage/env/mod.ts";
import type { GuardedDisk } from "./guarded_disk.ts";
import type { GuardedFile } from "./guarded_files.ts";

const pieceSizeBytes = 262_144;

/**
 * Gives a file its name back, durably and only once it is complete. Never replaces another file.
 *
 * @param options.isWanted Returns false once the source is closed.
 * @throws {DiskError}
 */
export async function rewriteFile(
  disk: Disk,
  { path, root, source, isWanted }: {
    readonly path: string;
    /** The data directory, which exists. */
    readonly root: string;
    readonly source: NonNullable<GuardedFile["source"]>;
    isWanted(): boolean;
  },
): Promise<void> {
  disk.createDirectory(parentOf(path));
  const temporary = `${path}.rewritten`;
  const file = disk.open(temporary, "create");
  try {
    try {
      const buffer = new Uint8Array(Math.min(pieceSizeBytes, source.sizeBytes));
      for (let at = 0; at < source.sizeBytes; at += buffer.length) {
        const piece = buffer.subarray(0, Math.min(buffer.length, source.sizeBytes - at));
        if (!isWanted() || source.file.readSync(piece, at) < piece.length) {
          throw new DiskError("io", `Cannot rewrite ${path}: its content is gone`);
        }
        await file.write(piece, at);
      }
      await file.sync();
    } finally {
      file.close();
    }
    if (!isWanted() || disk.exists(path)) {
      throw new DiskError("already_exists", `Cannot rewrite ${path}: it has changed meanwhile`);
    }
    disk.rename(temporary, path);
  } catch (error) {
    if (disk.exists(temporary)) disk.remove(temporary);
    throw error;
  }
  for (let inner = path; inner.length > root.length; inner = parentOf(inner)) {
    await disk.syncDirectory(parentOf(inner));
  }
}

/**
 * Writes all files of a node into a new data directory below `rescued/`. The node must have stopped storing, so
 * that they belong together.
 *
 * @param options.root The data directory of the machine: the process may have no permission to write elsewhere.
 * @returns The copy of `directory`, which is `root` or that of a thread below it.
 * @throws {DiskError}
 */
export async function rescueFiles(
  disk: Disk,
  { guarded, root, directory }: {
    readonly guarded: Pick<GuardedDisk, "files" | "segments" | "nameOf">;
    readonly root: string;
    readonly directory: string;
  },
): Promise<string> {
  // A directory without NODE is not mistaken for a complete one.
  const isLast = (path: string) => Number(guarded.nameOf(path) === "NODE");
  const files = [...guarded.files].filter(([, { kind }]) => kind !== "lock")
    .sort(([left], [right]) => isLast(left) - isLast(right));
  let sizeBytes = 0;
  for (const [path, { source }] of files) {
    if (source === undefined || guarded.segments.get(path)?.isIntact() === false) {
      throw new DiskError("io", `Cannot copy ${path}: its content is gone`);
    }
    sizeBytes += source.sizeBytes;
  }
  disk.createDirectory(root);
  if ((disk.freeSpaceBytes(root) ?? Infinity) < 1.1 * sizeBytes) {
    throw new DiskError("disk_full", `Cannot copy ${directory}: ${sizeBytes} bytes are needed`);
  }
  const thread = directory.slice(root.length);
  let target = `${root}/rescued${thread}`;
  for (let number = 2; disk.exists(`${target}/log`); number++) {
    target = `${root}/rescued-${number}${thread}`;
  }
  for (const [path, file] of files) {
    const isWanted = () => guarded.files.get(path) === file;
    // The output of a compaction that could not be installed.
    if (file.source === undefined || !isWanted()) continue;
    const copy = `${target}/${guarded.nameOf(path)}`;
    await rewriteFile(disk, { path: copy, root, source: file.source, isWanted }).catch((error) => {
      // The input of a finished compaction has lost its last reader.
      if (isWanted() || file.kind !== "table") throw error;
    });
  }
  return target;
}

function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}
