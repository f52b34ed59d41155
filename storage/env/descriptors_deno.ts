/**
 * File descriptors of the process. Files, connections and threads need them, and strangers can take
 * them all with connections. Not only files fail then: the runtime itself ends the process, for example
 * when it starts a thread.
 *
 * So some are held back. A file that finds no other gets one of them. When the listener of the API sees
 * that connections have taken the rest, all are given free, and it drops its connections.
 *
 * @module
 */
import * as fs from "node:fs";

/** Descriptors that a new thread may need. */
const threadCount = 16;

/** Descriptors that are held back from connections. */
export class DescriptorReserve {
  readonly #countMax: number;
  readonly #held: number[] = [];

  constructor(countMax = 64) {
    this.#countMax = countMax;
  }

  /**
   * Holds back what is missing.
   *
   * @param path A file or folder that exists while the process runs.
   * @returns `false` if connections have left too few.
   */
  fill(path: string): boolean {
    try {
      while (this.#held.length < this.#countMax) this.#held.push(fs.openSync(path, "r"));
      // One more must be free: otherwise somebody is about to find none.
      fs.closeSync(fs.openSync(path, "r"));
      return true;
    } catch (error) {
      return !isShortage(error);
    }
  }

  /**
   * Gives one free. A file that is opened in the same turn gets it, and connections get none.
   *
   * @returns `false` if there was none.
   */
  giveOne(): boolean {
    const descriptor = this.#held.pop();
    if (descriptor !== undefined) fs.closeSync(descriptor);
    return descriptor !== undefined;
  }

  /** A lower bound of the open descriptors beside these, because each new one gets the lowest free number. */
  get othersCount(): number {
    return Math.max(0, Math.max(...this.#held) + 1 - this.#held.length);
  }

  /** Gives all free. @returns `false` if there were none. */
  release(): boolean {
    const released = this.#held.splice(0);
    for (const descriptor of released) fs.closeSync(descriptor);
    return released.length > 0;
  }
}

/** Tells whether a thread can start now. @param path A file that can be opened. */
export function hasRoomForThread(path: string): boolean {
  const trial = new DescriptorReserve(threadCount);
  const hasRoom = trial.fill(path);
  trial.release();
  return hasRoom;
}

/** Tells whether a call has failed because no descriptor was free. */
export function isShortage(error: unknown): boolean {
  const code = (error as { code?: string }).code;
  return code === "EMFILE" || code === "ENFILE";
}
