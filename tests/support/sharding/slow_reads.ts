/**
 * Delays the asynchronous reads of a disk, and counts the synchronous ones.
 *
 * @module
 */
import type { Disk } from "../../../storage/env/mod.ts";

export class SlowReads {
  syncCount = 0;
  asyncCount = 0;
  /** The most reads that were in flight together. */
  parallelCount = 0;
  delay: () => Promise<void>;
  #inFlightCount = 0;

  constructor(delay: () => Promise<void>) {
    this.delay = delay;
  }

  /** Covers the files with a suffix that a disk opens from now on. */
  cover(disk: Disk, suffix: string): void {
    const open = disk.open.bind(disk);
    disk.open = (path, ...rest) => {
      const file = open(path, ...rest);
      if (!path.endsWith(suffix)) return file;
      const readSync = file.readSync.bind(file);
      file.readSync = (target, position) => {
        this.syncCount++;
        return readSync(target, position);
      };
      file.read = async (target, position) => {
        this.asyncCount++;
        this.parallelCount = Math.max(this.parallelCount, ++this.#inFlightCount);
        await this.delay().finally(() => this.#inFlightCount--);
        return readSync(target, position);
      };
      return file;
    };
  }

  reset(): void {
    this.syncCount = this.asyncCount = this.parallelCount = 0;
  }
}
