/**
 * Turns for requests that read many values: batches, transactions, pages, and reads of Deno KV.
 *
 * Nobody knows the size of the values before they are read, and a request that also writes cannot be refused then. So
 * each counts as the most that it may read, against the share of its tenant. Most read far less, so one beyond the
 * share is not refused: it waits for the earlier ones of its tenant.
 *
 * Invariant: a tenant that waits has a turn in this thread. So it never waits for another tenant or another thread,
 * and may pass its share by one request in each thread.
 *
 * @module
 */
import type { Timer } from "../../storage/env/mod.ts";
import type { AppContext } from "../context.ts";
import { RequestError } from "../errors.ts";
import type { Shares } from "./shares.ts";

/** A request that needs a turn. */
export interface Reader {
  readonly tenant: string;
  /** The most that it may read. */
  readonly sizeBytes: number;
  readonly deadlineMs: number;
}

interface Waiter {
  readonly sizeBytes: number;
  readonly timer: Timer;
  begin(): void;
}

/** The requests of one tenant in this thread. */
interface Line {
  turnCount: number;
  /** The oldest comes first. Each has a place among the requests in work, which bounds them. */
  readonly waiters: Set<Waiter>;
}

/** Gives turns. */
export class ReadTurns {
  readonly #context: Pick<AppContext, "clock" | "onFatal">;
  readonly #memory: Shares;
  readonly #lines = new Map<string, Line>();

  /** @param memory Bytes that all requests with a turn may read. */
  constructor(context: Pick<AppContext, "clock" | "onFatal">, memory: Shares) {
    this.#context = context;
    this.#memory = memory;
  }

  /** Does work in its turn. @throws {RequestError} `overloaded` if that does not come before the deadline. */
  async run<Result>(reader: Reader, work: () => Promise<Result>): Promise<Result> {
    const { tenant, sizeBytes } = reader;
    const { clock, onFatal } = this.#context;
    const line = this.#lines.get(tenant) ?? { turnCount: 0, waiters: new Set() };
    this.#lines.set(tenant, line);
    if (line.waiters.size > 0 || !this.#take(line, reader)) await this.#wait(line, reader);
    try {
      return await work();
    } finally {
      // Not at once: the answer is made and counted first, and other requests are served.
      clock.yield().then(() => this.#give(line, { tenant, sizeBytes })).catch(onFatal);
    }
  }

  #take(line: Line, { tenant, sizeBytes }: Omit<Reader, "deadlineMs">): boolean {
    if (line.turnCount > 0 && !this.#memory.hasRoom(tenant, sizeBytes)) return false;
    line.turnCount++;
    this.#memory.take(tenant, sizeBytes);
    return true;
  }

  #wait({ waiters }: Line, { sizeBytes, deadlineMs }: Reader): Promise<void> {
    const { clock } = this.#context;
    return new Promise((begin, reject) => {
      const timer = clock.setTimer(Math.max(0, deadlineMs - clock.monotonicMs()), () => {
        waiters.delete(waiter);
        reject(new RequestError("overloaded", "Cannot read in time: too many reads are in work"));
      });
      const waiter = { sizeBytes, timer, begin };
      waiters.add(waiter);
    });
  }

  #give(line: Line, { tenant, sizeBytes }: Omit<Reader, "deadlineMs">): void {
    line.turnCount--;
    this.#memory.give(tenant, sizeBytes);
    for (const waiter of line.waiters) {
      if (!this.#take(line, { tenant, sizeBytes: waiter.sizeBytes })) break;
      line.waiters.delete(waiter);
      waiter.timer.cancel();
      waiter.begin();
    }
    if (line.turnCount === 0) this.#lines.delete(tenant);
  }
}
