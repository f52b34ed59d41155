/**
 * The files of a folder, to see that a check changes none.
 *
 * @module
 */
import type { FolderReplayRequest } from "../../../server/node/index_check.ts";
import type { Disk } from "../../../storage/env/mod.ts";

/** Where an offline replay keeps its tables in tests. */
export const temporaryDirectory = "/replay";

/** Returns the bytes of all files below a folder, by their paths. */
export function filesOf(disk: Disk, directory: string): Map<string, Uint8Array> {
  const files = new Map<string, Uint8Array>();
  for (const { name, isDirectory } of disk.list(directory)) {
    const path = `${directory}/${name}`;
    if (isDirectory) {
      for (const [inner, bytes] of filesOf(disk, path)) files.set(inner, bytes);
    } else if (name !== "LOCK") {
      const file = disk.open(path, "read");
      const bytes = new Uint8Array(file.sizeBytes());
      file.readSync(bytes, 0);
      file.close();
      files.set(path, bytes);
    }
  }
  return files;
}

/** The part of a request for an offline replay that names its temporary directory. */
export function temporaryOn(disk: Disk): Pick<FolderReplayRequest, "makeTemporaryDirectory"> {
  return {
    makeTemporaryDirectory(): string {
      disk.createDirectory(temporaryDirectory);
      return temporaryDirectory;
    },
  };
}
