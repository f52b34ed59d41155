/**
 * What a background job reveals about itself. It keeps no times: a monitor samples the state and measures how long
 * it lasts.
 *
 * @module
 */
import { errorText } from "./errors.ts";

/** The state of a background job at one instant. An idle, healthy job has neither field. */
export interface JobState {
  /** Why the last attempt failed, until one succeeds or the work is no longer needed. */
  readonly failure?: string;
  /** Set if retries cannot overcome the failure, as with a denied permission. It is then reported at once. */
  readonly needsOperator?: boolean;
  /** Set while the job has work. It changes with progress, so a constant value means a stall. */
  readonly position?: string | number;
}

/** Keeps the {@linkcode JobState} of a job that runs one attempt at a time. */
export class JobTracker implements JobState {
  failure: string | undefined;
  #stepCount = 0;
  #isRunning = false;

  get position(): number | undefined {
    return this.#isRunning ? this.#stepCount : undefined;
  }

  /** Notes that an attempt has begun or made progress. */
  advance(): void {
    this.#isRunning = true;
    this.#stepCount++;
  }

  /** Notes that an attempt has succeeded, or that there is no work. */
  succeed(): void {
    this.#isRunning = false;
    this.failure = undefined;
  }

  fail(error: unknown): void {
    this.#isRunning = false;
    this.failure = errorText(error);
  }

  /** Tracks one attempt, and passes its outcome on. */
  async track<Result>(attempt: Promise<Result>): Promise<Result> {
    this.advance();
    try {
      const result = await attempt;
      this.succeed();
      return result;
    } catch (error) {
      this.fail(error);
      throw error;
    }
  }
}
