/**
 * Bounds what the long jobs of a thread do together in one turn of its event loop.
 *
 * A slice bounds one job. Fifty jobs with a slice each would still delay the heartbeats for fifty slices.
 *
 * @module
 */
import type { Clock } from "./clock.ts";

/** The time for jobs that resume, and separately for the first slices of new ones. Neither can starve the other. */
const turnMsMax = 25;
/** A shorter time needs no check whether the turn has ended, which costs a deferred call. */
const unmarkedMs = 5;

/** Its `yield` must let timers run. */
type Loop = Pick<Clock, "monotonicMs" | "defer" | "yield">;

/** The budget of one thread. */
export class TurnBudget {
  readonly #loop: Loop;
  readonly #started: TurnTimer;
  readonly #resumed: TurnTimer;
  /** The jobs that wait to resume, oldest first. */
  readonly #paused = new Set<() => void>();

  constructor(loop: Loop) {
    this.#loop = loop;
    this.#started = new TurnTimer(loop);
    this.#resumed = new TurnTimer(loop);
  }

  /** Tells whether a job that has not paused yet should do so now. */
  isSpent(nowMs: number): boolean {
    return this.#started.isOver(nowMs);
  }

  /** Resolves after all earlier pauses, in a turn that has time left. */
  pause(): Promise<void> {
    return new Promise((resume, reject) => {
      this.#paused.add(resume);
      this.#resumeOldest().catch(reject);
    });
  }

  async #resumeOldest(): Promise<void> {
    do await this.#loop.yield(); while (this.#resumed.isOver(this.#loop.monotonicMs()));
    const [resume] = this.#paused;
    this.#paused.delete(resume);
    resume();
  }
}

/** Measures a turn from the first time that it is asked. */
class TurnTimer {
  readonly #loop: Loop;
  #startMs = -Infinity;
  #isInTurn = false;

  constructor(loop: Loop) {
    this.#loop = loop;
  }

  isOver(nowMs: number): boolean {
    if (this.#isInTurn) return nowMs - this.#startMs >= turnMsMax;
    if (nowMs - this.#startMs < unmarkedMs) return false;
    this.#isInTurn = true;
    this.#startMs = nowMs;
    this.#loop.defer(() => this.#isInTurn = false);
    return false;
  }
}
