/**
 * Operations on whole files of a {@linkcode Disk}.
 *
 * @module
 */
import { type Disk, DiskError, type DiskFile } from "./disk.ts";
import { ignoring } from "./errors.ts";

/** Opens a file for a synchronous read, and closes it. @throws {DiskError} */
export function withFile<Result>(
  disk: Disk,
  path: string,
  read: (file: DiskFile) => Result,
): Result {
  const file = disk.open(path, "read");
  try {
    return read(file);
  } finally {
    file.close();
  }
}

/** Returns the bytes of a file, or its first ones. @throws {DiskError} */
export function readFile(disk: Disk, path: string, sizeBytesMax = Infinity): Uint8Array {
  return withFile(disk, path, (file) => {
    const bytes = new Uint8Array(Math.min(file.sizeBytes(), sizeBytesMax));
    return bytes.subarray(0, file.readSync(bytes, 0));
  });
}

/** Removes a file that does no harm if it stays, and ignores a failure of the disk. */
export function removeQuietly(disk: Disk, path: string): void {
  ignoring(DiskError, () => disk.remove(path));
}
