/**
 * The scratch directory: temporary table files that are about to be uploaded, or have been downloaded.
 *
 * Table files are named by number, and the directory allocates those numbers. A restore may download for hours, so it
 * uses a _resumable_ directory. There the number of a backup's table is derived from its name in the archive, and the
 * file is preserved, so that the next attempt after an interruption finds it.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { Disk } from "../env/mod.ts";
import { attempt } from "../model/errors.ts";
import { ownEntries, removeFolderSync } from "../model/own_files.ts";

/** An open scratch directory. */
export interface Scratch {
  readonly disk: Disk;
  readonly directory: string;
  /** Tables that are written here are not synced. */
  readonly isTemporary: true;
  /** Allocates consecutive table numbers, and returns the first. */
  reserve(count: number): number;
  /** Allocates the number for the backup table that has this name in the archive. */
  numberOf(name: string): number;
}

/** Numbers derived from names start here, above all that `reserve` returns. */
const namedNumberMin = 2 ** 32;

/**
 * Creates a scratch directory, or empties it.
 *
 * @param options.isResumable Preserves the backup tables that an earlier attempt has downloaded.
 * @throws {StorageError} `disk_full`, `io`.
 */
export function openScratch(
  { disk, directory, isResumable = false }: {
    readonly disk: Disk;
    readonly directory: string;
    readonly isResumable?: boolean;
  },
): Scratch {
  attempt(() => {
    if (!isResumable) removeFolderSync({ disk, directory });
    disk.createDirectory(directory);
    for (const { name, isDirectory } of ownEntries({ disk, directory })) {
      if (isDirectory) continue;
      if (!staysInScratch(Number.parseInt(name))) disk.remove(`${directory}/${name}`);
    }
  });
  let next = 1;
  const reserve = (count: number) => {
    const first = next;
    next += count;
    return first;
  };
  const named = new Set<number>();
  return {
    disk,
    directory,
    isTemporary: true,
    reserve,
    numberOf(name) {
      const number = namedNumberMin + crc32(name);
      // After a hash collision, the second table gets an ordinary number, and is not preserved.
      if (!isResumable || named.has(number)) return reserve(1);
      named.add(number);
      return number;
    },
  };
}

/** Tells whether a table is preserved for a later attempt, until the whole directory is removed. */
export function staysInScratch(number: number): boolean {
  return number >= namedNumberMin;
}
