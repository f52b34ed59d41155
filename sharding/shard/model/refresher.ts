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
  #isRunning = false;

  /**
   * Runs a read that stores its own result: at once if its blocks are in memory, otherwise after loading them. Does
   * nothing while an earlier read waits. After a storage error, the previous result remains.
   */
  refresh(read: () => void): void {
    if (this.#isRunning) return;
    const running = readWithoutBlocking(() => {
      try {
        read();
      } catch (error) {
        if (!(toShardError(error) instanceof ShardError)) throw error;
      }
    });
    if (!(running instanceof Promise)) return;
    this.#isRunning = true;
    void running.finally(() => this.#isRunning = false);
  }
}
