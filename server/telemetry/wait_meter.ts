/**
 * Measures how long a thread has work but does not run: under a CPU limit, beside other programs, or in a blocking call.
 *
 * The runtime does not report this, and the kernel's figures need permissions that a node lacks. If a short timer fires
 * late, the thread was not idle since the previous one, so it waited for as long as it used no CPU.
 *
 * @module
 */
import { type Clock, PeriodicTask, type RunResult } from "../../storage/env/mod.ts";

/** Well below the 100 ms period of a CPU quota. */
const sampleMs = 10;
/** The timers of an idle thread are up to 2 ms late. */
const lateMsMin = 4;
const deficitSecondsMax = 0.1;

/** Samples only on request, so that an idle thread stays asleep. */
export class WaitMeter {
  readonly #clock: Clock;
  readonly #readCpuSeconds: () => number;
  readonly #task: PeriodicTask;
  #last: { readonly atMs: number; readonly cpuSeconds: number } | undefined;
  #endMs = -Infinity;
  /** CPU time advances in steps, so a sample can be negative. The errors cancel in the sum. */
  #sumSeconds = 0;
  #seconds = 0;

  constructor(clock: Clock, readCpuSeconds: () => number) {
    this.#clock = clock;
    this.#readCpuSeconds = readCpuSeconds;
    this.#task = new PeriodicTask({ clock, periodMs: sampleMs, run: () => this.#sample() });
  }

  /** The waiting time so far. It never falls. */
  get seconds(): number {
    return this.#seconds;
  }

  /** Samples from now on, for the given time. */
  sampleFor(durationMs: number): void {
    this.#endMs = this.#clock.monotonicMs() + durationMs;
    this.#task.start();
  }

  close(): void {
    this.#task.stop();
  }

  #sample(): RunResult {
    const now = { atMs: this.#clock.monotonicMs(), cpuSeconds: this.#readCpuSeconds() };
    const last = this.#last ?? now;
    if (now.atMs - last.atMs >= sampleMs + lateMsMin) {
      const waitSeconds = (now.atMs - last.atMs) / 1_000 - (now.cpuSeconds - last.cpuSeconds);
      // A deficit from long ago must not hide new waits.
      this.#sumSeconds = Math.max(
        this.#sumSeconds + waitSeconds,
        this.#seconds - deficitSecondsMax,
      );
      this.#seconds = Math.max(this.#seconds, this.#sumSeconds);
    }
    this.#last = now.atMs < this.#endMs ? now : undefined;
    if (this.#last === undefined) return "idle";
  }
}
