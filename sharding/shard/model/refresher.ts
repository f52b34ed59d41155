/**
 * Updates a cached result of a read, for callers that cannot wait for a slow disk.
 *
 * @module
 */
import { readWithoutBlocking } from "../../../storage/mod.ts";
import { ShardError } from "./errors.ts";
import { toShardError } from "./failures.ts";

/** Runs one read at a time. */
export class Refresher {
  #running: Promise<void> | undefined;

  /**
   * Runs a read that stores its own result: at once if its blocks are in memory, otherwise after loading them. Does
   * nothing while an earlier read waits. After a storage error, the previous result remains.
   */
  refresh(read: () => void): void {
    if (this.#running !== undefined) return;
    const running = readWithoutBlocking(() => {
      try {
        read();
      } catch (error) {
        if (!(toShardError(error) instanceof ShardError)) throw error;
      }
    });
    if (!(running instanceof Promise)) return;
    this.#running = running.finally(() => this.#running = undefined);
  }
}
