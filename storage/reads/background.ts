/**
 * Background work of an engine: a lane runs one job after the other, as long as there is one.
 *
 * A tree has two, one for flushes and one for compactions, because a memtable must not wait for the
 * disk behind a merge that takes seconds. Failures of a job:
 *
 * | failure | what follows |
 * | --- | --- |
 * | `disk_full`, `io` | nothing was lost; the job is tried again, after a pause that doubles |
 * | `corruption` | the lane halts: the damage stays, and reads of all that is sound go on |
 * | `closed` | the lane halts: the engine is about to be closed |
 * | anything else | `sync_failed` or a bug: the engine fails |
 *
 * @module
 */
import type { Clock, JobState, Logger, Timer } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import type { Lifecycle } from "../model/lifecycle.ts";

const retryMsMin = 100;
const retryMsMax = 5_000;

/** Runs jobs one at a time. */
export class WorkLane {
  readonly #name: string;
  readonly #step: () => Promise<boolean>;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #lifecycle: Lifecycle;
  #running: Promise<void> | undefined;
  #isWoken = false;
  #isStopped = false;
  #isPaused = false;
  #failure: StorageError | undefined;
  #retryMs = retryMsMin;
  #retryTimer: Timer | undefined;
  #failedAtMs = 0;
  #stepCount = 0;

  /**
   * @param lane `name` is for log lines; `step` does one job and resolves to false if there is none.
   * @param tree `lifecycle` is notified after every job.
   */
  constructor(
    lane: { name: string; step: () => Promise<boolean> },
    tree: { clock: Clock; logger: Logger; lifecycle: Lifecycle },
  ) {
    this.#name = lane.name;
    this.#step = lane.step;
    this.#clock = tree.clock;
    this.#logger = tree.logger;
    this.#lifecycle = tree.lifecycle;
  }

  /** The failure of the last job, while it holds up the lane. */
  get failure(): StorageError | undefined {
    return this.#failure;
  }

  /** True while a job is running or about to. */
  get isBusy(): boolean {
    return this.#running !== undefined;
  }

  get job(): JobState {
    return { failure: this.#failure?.message, position: this.isBusy ? this.#stepCount : undefined };
  }

  /** Starts on a new job. A lane that waits after a failure goes on waiting. */
  wake(): void {
    this.#isWoken = true;
    if (this.#failure === undefined) this.#start();
  }

  /** Tries a failed job again now, unless it failed a moment ago or met corruption. */
  retry(): void {
    if (this.#failure === undefined || this.#failure.code === "corruption") return;
    if (this.#clock.monotonicMs() - this.#failedAtMs < retryMsMin) return;
    this.#start();
  }

  /** Begins no more jobs until `resume`; resolves when the running one has ended. */
  async pause(): Promise<void> {
    this.#isPaused = true;
    this.#retryTimer?.cancel();
    await this.#running;
  }

  /** Goes on. @param options.isCleared Whether the reason of the last failure is gone. */
  resume({ isCleared }: { isCleared: boolean }): void {
    this.#isPaused = false;
    if (isCleared) {
      this.#failure = undefined;
      this.#retryMs = retryMsMin;
    }
    if (this.#failure?.code !== "corruption") this.#start();
  }

  /** Begins no more jobs. */
  halt(): void {
    this.#isStopped = true;
    this.#retryTimer?.cancel();
  }

  /** Begins no more jobs; resolves when the running one has ended. */
  async stop(): Promise<void> {
    this.halt();
    await this.#running;
  }

  #start(): void {
    if (this.#running !== undefined || !this.#isGoing) return;
    this.#retryTimer?.cancel();
    this.#running = this.#run();
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    // The caller is in the middle of a request: let it finish first.
    await this.#clock.yield();
    try {
      do {
        this.#isWoken = false;
        while (this.#isGoing && await this.#step()) this.#succeeded();
      } while (this.#isWoken && this.#isGoing);
      if (!this.#isPaused) this.#succeeded();
    } catch (error) {
      this.#failed(error);
    }
    this.#running = undefined;
    this.#lifecycle.notify();
  }

  get #isGoing(): boolean {
    return !this.#isStopped && !this.#isPaused;
  }

  #succeeded(): void {
    this.#stepCount++;
    this.#failure = undefined;
    this.#retryMs = retryMsMin;
    this.#lifecycle.notify();
  }

  #failed(error: unknown): void {
    if (error instanceof StorageError && error.code === "closed") return this.halt();
    if (!(error instanceof StorageError) || !isBearable(error)) {
      this.halt();
      this.#lifecycle.fail(error);
      return;
    }
    // One line until the lane gets on, however often it tries.
    if (this.#failure?.code !== error.code) {
      const { code, message } = error;
      this.#logger.log("error", `${this.#name}_failed`, { code, message });
    }
    this.#failure = error;
    this.#failedAtMs = this.#clock.monotonicMs();
    if (error.code === "corruption" || !this.#isGoing) return;
    this.#retryTimer = this.#clock.setTimer(this.#retryMs, () => this.#start());
    this.#retryMs = Math.min(this.#retryMs * 2, retryMsMax);
  }
}

/** Tells whether nothing was lost, so that other work can go on. */
export function isBearable(error: StorageError): boolean {
  return error.code === "disk_full" || error.code === "io" || error.code === "corruption";
}
