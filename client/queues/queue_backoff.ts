/**
 * How a worker backs off while the whole cluster refuses its jobs' requests.
 *
 * @module
 */
import { host } from "../core/host.ts";
import { now } from "../core/time.ts";

const pauseMsMin = 500;
const pauseMsMax = 10_000;

/** The pause of one worker's takes. It doubles until a job succeeds. */
export class Backoff {
  #pauseMs = 0;
  #endsAt = -Infinity;

  get remainingMs(): number {
    return Math.max(0, this.#endsAt - now());
  }

  /** Starts a pause, unless one is running. */
  refuse(): void {
    if (this.remainingMs === 0) {
      this.#pauseMs = Math.min(pauseMsMax, Math.max(pauseMsMin, 2 * this.#pauseMs));
      this.#endsAt = now() + this.#pauseMs * (1 + host.random()) / 2;
    }
  }

  reset(): void {
    this.#pauseMs = 0;
    this.#endsAt = -Infinity;
  }
}
