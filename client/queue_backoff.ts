/**
 * How a worker backs off while the database refuses its jobs' requests.
 *
 * @module
 */
import { AnkyloError } from "./errors.ts";
import { host } from "./host.ts";
import { now } from "./time.ts";

const pauseMsMin = 500;
const pauseMsMax = 10_000;
const causeDepthMax = 8;

/** Returns whether an error, or one of its causes, reports a full quota or disk, overload or an outage. */
export function isRefusal(error: unknown, depth: number = 0): boolean {
  if (!(error instanceof Error) || depth > causeDepthMax) return false;
  // A handler that blocks the event loop misses its renewals too, so only the cause tells.
  if (error instanceof AnkyloError && error.problem?.code !== "not_renewed") {
    return ["quota_exceeded", "unavailable", "unknown"].includes(error.code);
  }
  return isRefusal(error.cause, depth + 1);
}

/** The pause of one worker's takes. It doubles until a job succeeds. */
export class Backoff {
  #pauseMs = 0;
  #endsAt = -Infinity;

  get remainingMs(): number {
    return Math.max(0, this.#endsAt - now());
  }

  /** Starts a pause, unless one is running. Returns the delay for the job that was refused. */
  refuse(): number {
    if (this.remainingMs === 0) {
      this.#pauseMs = Math.min(pauseMsMax, Math.max(pauseMsMin, 2 * this.#pauseMs));
      this.#endsAt = now() + this.#pauseMs * (1 + host.random()) / 2;
    }
    return this.#pauseMs;
  }

  reset(): void {
    this.#pauseMs = 0;
    this.#endsAt = -Infinity;
  }
}
