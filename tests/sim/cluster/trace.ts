/**
 * All that happens in a simulated cluster, in order: a line each, and one hash over them.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { Scheduler } from "../time/scheduler.ts";

/** Takes all that happens, a line each. */
export type TellLine = (line: string) => void;

/** Hashes what happens, and tells it where somebody wants to know. */
export class Trace {
  readonly #scheduler: Scheduler;
  readonly #tell: TellLine | undefined;
  crc = 0;

  constructor(scheduler: Scheduler, tell: TellLine | undefined) {
    this.#scheduler = scheduler;
    this.#tell = tell;
  }

  readonly note = (who: string, what: string, fields: unknown = {}): void => {
    const line = `${this.#scheduler.nowMs.toFixed(1)} ${who} ${what} ${JSON.stringify(fields)}`;
    this.crc = crc32(line, this.crc);
    this.#tell?.(line);
  };
}
