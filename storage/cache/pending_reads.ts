/**
 * Lets synchronous cursors and generators wait for the disk.
 *
 * An asynchronous task passes its {@linkcode PendingReads} to the cursors that it opens. Instead of blocking, they
 * add a read to it and pause. The layers in between only forward the pause.
 *
 * @module
 */
import type { BlockPins } from "./block_pins.ts";

/** The disk reads that a task should await before it resumes its cursors. Resuming earlier only wastes time. */
export class PendingReads {
  /** Also receives the blocks that cursors load, for a caller that will read them again. */
  pins: Pick<BlockPins, "add"> | undefined;
  #pending: Promise<unknown> | undefined;

  get isPending(): boolean {
    return this.#pending !== undefined;
  }

  /** @param read Must not reject. */
  add(read: Promise<unknown>): void {
    this.#pending = this.#pending === undefined ? read : Promise.all([this.#pending, read]);
  }

  /** Waits for the reads added since the previous call, if any. */
  wait(): Promise<unknown> | undefined {
    const pending = this.#pending;
    this.#pending = undefined;
    return pending;
  }
}
