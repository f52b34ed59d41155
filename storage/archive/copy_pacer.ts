/**
 * Throttles the copying of large files, so that a backup leaves the disk and the thread to client requests.
 *
 * @module
 */
import { IoPacer } from "../merge/compaction.ts";
import { type Clock, Slices } from "../env/mod.ts";

const copySlices = { threadShare: 0.1, mayUseIdleTime: true };

/** Limits a copy to a rate, and to a tenth of the thread's time while the thread is busy. */
export class CopyPacer {
  readonly #slices: Slices;
  readonly #limit: IoPacer;

  /** @param bytesPerSecond 0 for no limit. */
  constructor(clock: Clock, bytesPerSecond = 0) {
    this.#slices = new Slices(clock, copySlices);
    this.#limit = new IoPacer(clock, bytesPerSecond);
  }

  /** Waits after a step that read some bytes. */
  async pause(sizeBytes: number): Promise<void> {
    await this.#slices.pause();
    await this.#limit.pause(sizeBytes);
    this.#slices.restart();
  }
}
