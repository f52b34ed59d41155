/**
 * The files of a folder, to see that a check changes none.
 *
 * @module
 */
import type { MemoryDisk } from "../../support/storage/memory_disk.ts";

/** Returns the bytes of all files below a folder, by their paths. */
export function filesOf(disk: MemoryDisk, directory: string): Map<string, Uint8Array> {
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
