/**
 * Background work that repeats on a {@linkcode Clock}, and is therefore deterministic in simulation.
 *
 * The period is the delay from the end of one run to the start of the next, so runs never overlap and missed runs are
 * not made up. Synchronous work runs and is rescheduled inside the timer callback.
 *
 * The work handles its expected failures itself. An error that escapes is a bug, and surfaces as an uncaught exception
 * or an unhandled rejection.
 *
 * @module
 */
import type { Clock, Timer } from "./clock.ts";

/** A run returns `"idle"` to suspend the task until it is started again. */
export type RunResult = void | "idle";

/** Configuration of a {@linkcode PeriodicTask}. */
export interface PeriodicTaskConfig {
  readonly clock: Pick<Clock, "setTimer">;
  /** A function is called each time a run is scheduled. */
  readonly periodMs: number | (() => number);
  readonly run: () => RunResult | Promise<RunResult>;
  /** Stops the task when aborted. */
  readonly signal?: AbortSignal;
  /** Schedules the next run even after an error has escaped. By default the task becomes idle. */
  readonly continuesAfterError?: boolean;
}

/** Repeats work from `start` until `stop`. */
export class PeriodicTask {
  readonly #config: PeriodicTaskConfig;
  readonly #onAbort = (): void => this.stop();
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #state: "idle" | "scheduled" | "running" | "stopped" = "idle";
  /** `start` was called during the current run, which overrides a result of `"idle"`. */
  #isRestarted = false;

  constructor(config: PeriodicTaskConfig) {
    this.#config = config;
    if (config.signal?.aborted) this.stop();
    else config.signal?.addEventListener("abort", this.#onAbort);
  }

  /** Long runs check this between their steps. */
  get isStopped(): boolean {
    return this.#state === "stopped";
  }

  /** The asynchronous run in progress, if any. Await it after `stop` to drain the task. */
  get running(): Promise<void> | undefined {
    return this.#running;
  }

  /** Schedules a run after one period. A run that is already scheduled keeps its time. */
  start(): void {
    if (this.#state === "running") this.#isRestarted = true;
    if (this.#state !== "idle") return;
    const { periodMs } = this.#config;
    this.#schedule(typeof periodMs === "number" ? periodMs : periodMs());
  }

  /** Like `start`, but schedules the run without a delay, unless one is in progress. */
  startNow(): void {
    if (this.#state === "running") this.#isRestarted = true;
    else if (!this.isStopped) this.#schedule(0);
  }

  /** Cancels all future runs, permanently. Does not interrupt or wait for a run in progress. */
  stop(): void {
    this.#state = "stopped";
    this.#timer?.cancel();
    this.#config.signal?.removeEventListener("abort", this.#onAbort);
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel();
    this.#state = "scheduled";
    this.#timer = this.#config.clock.setTimer(delayMs, () => this.#run());
  }

  #run(): void {
    this.#timer = undefined;
    this.#state = "running";
    this.#isRestarted = false;
    let result: RunResult | Promise<RunResult>;
    try {
      result = this.#config.run();
    } catch (error) {
      this.#fail(error);
    }
    if (!(result instanceof Promise)) return this.#finish(result);
    this.#running = result.then((result) => this.#finish(result), (error) => this.#fail(error));
  }

  #fail(error: unknown): never {
    this.#finish(this.#config.continuesAfterError ? undefined : "idle");
    throw error;
  }

  #finish(result: RunResult): void {
    this.#running = undefined;
    if (this.isStopped) return;
    this.#state = "idle";
    if (result !== "idle" || this.#isRestarted) this.start();
  }
}
