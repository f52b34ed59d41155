/**
 * Turns for requests that read many values: batches, transactions, pages, and reads of Deno KV.
 *
 * Nobody knows the size of the values before they are read, and a request that also writes cannot be refused then. So
 * each counts as the most that it may read, against the share of its tenant. Most read far less, so one beyond the
 * share is not refused: it waits for the earlier ones of its tenant.
 *
 * Invariant: a tenant that waits has a turn in this thread. So it never waits for another tenant or another thread,
 * and may pass its share by one request in each thread. That one is not counted: it would take the room of others.
 *
 * @module
 */
import type { Timer } from "../../storage/env/mod.ts";
import type { AppContext } from "../http/context.ts";
import { RequestError } from "../wire/errors.ts";
import type { Shares } from "./shares.ts";

/** Time that a request keeps for its work, or half of a short one. A write that begins later may end in doubt. */
const workMs = 1_000;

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
  begin(takenBytes: number): void;
}

/** The requests of one tenant in this thread. */
interface Line {
  readonly tenant: string;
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

  /** Does work in its turn. @throws {RequestError} `overloaded` if that does not come in time. */
  async run<Result>(reader: Reader, work: () => Promise<Result>): Promise<Result> {
    const { tenant, sizeBytes } = reader;
    const { clock, onFatal } = this.#context;
    const line = this.#lines.get(tenant) ?? { tenant, turnCount: 0, waiters: new Set() };
    this.#lines.set(tenant, line);
    const takenBytes = (line.waiters.size === 0 ? this.#take(line, sizeBytes) : undefined) ??
      await this.#wait(line, reader);
    try {
      return await work();
    } finally {
      // Not at once: the answer is made and counted first, and other requests are served.
      clock.yield().then(() => this.#give(line, takenBytes)).catch(onFatal);
    }
  }

  /** Takes a turn. Returns the bytes that it counts as; `undefined` if there is none. */
  #take(line: Line, sizeBytes: number): number | undefined {
    const takenBytes = this.#memory.hasRoom(line.tenant, sizeBytes) ? sizeBytes : 0;
    if (takenBytes === 0 && line.turnCount > 0) return undefined;
    line.turnCount++;
    this.#memory.take(line.tenant, takenBytes);
    return takenBytes;
  }

  #wait(line: Line, { sizeBytes, deadlineMs }: Reader): Promise<number> {
    const { clock } = this.#context;
    const leftMs = deadlineMs - clock.monotonicMs();
    return new Promise((begin, reject) => {
      const timer = clock.setTimer(Math.max(0, leftMs / 2, leftMs - workMs), () => {
        line.waiters.delete(waiter);
        reject(
          new RequestError("overloaded", "Read timed out in the queue: too many reads are running"),
        );
        this.#wake(line);
      });
      const waiter = { sizeBytes, timer, begin };
      line.waiters.add(waiter);
    });
  }

  #give(line: Line, takenBytes: number): void {
    line.turnCount--;
    this.#memory.give(line.tenant, takenBytes);
    this.#wake(line);
    if (line.turnCount === 0) this.#lines.delete(line.tenant);
  }

  #wake(line: Line): void {
    for (const waiter of line.waiters) {
      const takenBytes = this.#take(line, waiter.sizeBytes);
      if (takenBytes === undefined) return;
      line.waiters.delete(waiter);
      waiter.timer.cancel();
      waiter.begin(takenBytes);
    }
  }
}
