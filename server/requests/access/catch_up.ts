/**
 * Brings a node's copy of the tokens up to date before it refuses a secret that may have just been issued.
 *
 * Issuing waits only a second for each member, so a paused or isolated node can miss a token. Concurrent requests share
 * one call to the leader, which bounds the work that unknown secrets can cause.
 *
 * @module
 */
import type { WorkerContext } from "../context/context.ts";
import { RequestError } from "../../formats/errors.ts";

const waitMsMax = 1_000;
const waiterCountMax = 1_024;

/** The catch-ups of one thread. */
export class TokenCatchUp {
  readonly #context: Pick<WorkerContext, "cluster" | "clock">;
  /** When the last successful one began, on the monotonic clock. */
  #startMs = -Infinity;
  #running: Promise<void> | undefined;
  #waiterCount = 0;

  constructor(context: Pick<WorkerContext, "cluster" | "clock">) {
    this.#context = context;
  }

  /**
   * Returns a wait, unless the copy has all tokens that were issued before a time. Ask again after it.
   *
   * @throws {RequestError} `overloaded`. The wait rejects with `no_leader`.
   */
  since(arrivalMs: number): Promise<void> | undefined {
    if (this.#startMs >= arrivalMs) return undefined;
    if (this.#waiterCount >= waiterCountMax) {
      throw new RequestError("overloaded", "Too many requests have an unknown token; retry later");
    }
    this.#waiterCount++;
    return this.#running ??= this.#run().finally(() => {
      this.#running = undefined;
      this.#waiterCount = 0;
    });
  }

  async #run(): Promise<void> {
    const { cluster, clock } = this.#context;
    const startMs = clock.monotonicMs();
    try {
      await cluster.refreshAccess({ deadlineMs: startMs + waitMsMax });
    } catch {
      throw new RequestError(
        "no_leader",
        "Cannot authenticate: the node does not know this token, and cannot reach a leader to check it",
      );
    }
    this.#startMs = startMs;
  }
}
