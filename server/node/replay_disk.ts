/**
 * The disk on which a closed data folder's log is replayed.
 *
 * @module
 */
import type { Disk, DiskFile, OpenMode, OpenOptions } from "../../storage/env/mod.ts";
import { CheckDisk } from "./check.ts";

/** Never changes a file of the disk below. New files go to a temporary directory, which the first one creates. */
export class ReplayDisk extends CheckDisk implements Disposable {
  readonly #disk: Disk;
  readonly #makeDirectory: () => string;
  /** The real path of each new file. */
  readonly #paths = new Map<string, string>();
  #directory: string | undefined;
  #fileCount = 0;

  constructor(disk: Disk, makeDirectory: () => string) {
    super(disk);
    this.#disk = disk;
    this.#makeDirectory = makeDirectory;
  }

  override open(path: string, mode: OpenMode, options?: OpenOptions): DiskFile {
    if (mode === "create") {
      this.#directory ??= this.#makeDirectory();
      this.#paths.getOrInsert(path, `${this.#directory}/${++this.#fileCount}.sst`);
    }
    const real = this.#paths.get(path);
    return real === undefined
      ? super.open(path, mode, options)
      : this.#disk.open(real, mode, options);
  }

  override exists(path: string): boolean {
    return super.exists(this.#paths.get(path) ?? path);
  }

  override remove(path: string): void {
    const real = this.#paths.get(path);
    if (real === undefined) return;
    this.#disk.remove(real);
    this.#paths.delete(path);
  }

  [Symbol.dispose](): void {
    if (this.#directory !== undefined) this.#disk.removeDirectory(this.#directory);
  }
}
