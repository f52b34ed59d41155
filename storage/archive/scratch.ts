/**
 * A folder for tables that are on their way into an archive or out of it. Nothing in it has to survive.
 *
 * A restore may fetch for hours. Its folder is kept: there a table of a backup has a number made of its name in
 * the archive, and stays until the folder is removed. So a restore that was broken off does not fetch it again.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { Disk } from "../env/mod.ts";
import { attempt } from "../model/errors.ts";
import { ownEntries, removeFolderSync } from "../model/own_files.ts";

/** A folder for tables on their way. */
export interface Scratch {
  readonly disk: Disk;
  readonly directory: string;
  /** Tables that are written here are not synced. */
  readonly isTemporary: true;
  /** Hands out numbers of tables that nobody else gets. Returns the first. */
  reserve(count: number): number;
  /** Returns the number of a table of a backup, by its name in the archive. */
  numberOf(name: string): number;
}

/** The first number that is made of a name. */
const namedNumberMin = 2 ** 32;

/**
 * Makes the folder, or empties it.
 *
 * @param options.isResumable Leaves the tables of backups that an earlier run has fetched.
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
      // Two names may have one checksum.
      if (!isResumable || named.has(number)) return reserve(1);
      named.add(number);
      return number;
    },
  };
}

/** Tells whether a table stays until its folder is removed. */
export function staysInScratch(number: number): boolean {
  return number >= namedNumberMin;
}
