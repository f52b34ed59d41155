/**
 * Searches the files of a node for a text.
 *
 * @module
 */
import { type Disk, DiskError } from "../../../storage/env/mod.ts";

/** Returns the paths of the files below a directory that contain a text. */
export function filesWith(text: string, disk: Disk, directory: string): string[] {
  return disk.list(directory).flatMap(({ name, isDirectory }) => {
    const path = `${directory}/${name}`;
    if (isDirectory) return filesWith(text, disk, path);
    try {
      const file = disk.open(path, "read");
      const bytes = new Uint8Array(file.sizeBytes());
      file.readSync(bytes, 0);
      file.close();
      return new TextDecoder("latin1").decode(bytes).includes(text) ? [path] : [];
    } catch (error) {
      // A real disk removes obsolete files on another thread.
      if (error instanceof DiskError && error.code === "not_found") return [];
      throw error;
    }
  });
}
