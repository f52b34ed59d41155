/**
 * The clock of one node of a simulated cluster: it may run fast or slow, its wall time may jump, and the
 * process may be stopped for a while, as by SIGSTOP: what falls due then happens when it goes on. Or the whole
 * machine is suspended: then the monotonic clock and the timers stand still too.
 *
 * @module
 */
import type { Clock, Timer } from "../../../storage/env/mod.ts";
import type { Scheduler } from "../time/scheduler.ts";
import { wallStartMicros } from "../time/sim_clock.ts";

/** A timer may fire so much early by its own clock, as fractions are rounded. */
const roundingMs = 0.001;

/** A {@linkcode Clock} of its own rate. */
export class MemberClock implements Clock {
  readonly #scheduler: Scheduler;
  /** When the monotonic clock was 0, had it always run. */
  #startMs: number;
  /** Since when the machine is suspended. */
  #suspendedAtMs: number | undefined;
  /** Speed of the clock; 1 is exact. */
  readonly rate: number;
  #jumpMicros: number;
  #isStopped = false;
  #isPaused = false;
  #waiting: (() => void)[] = [];
  /** Draws for how long other work of the process runs when it gets a turn. */
  readonly #yieldMs: () => number;

  constructor(
    scheduler: Scheduler,
    options: {
      readonly rate: number;
      readonly jumpMicros: number;
      readonly yieldMs?: () => number;
    },
  ) {
    this.#scheduler = scheduler;
    this.#startMs = scheduler.nowMs;
    this.rate = options.rate;
    this.#jumpMicros = options.jumpMicros;
    this.#yieldMs = options.yieldMs ?? (() => 0);
  }

  /** Set while the process is stopped. */
  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** The true time, without the jumps of the wall clock. */
  get steadyMicros(): number {
    return wallStartMicros + Math.floor(this.#scheduler.nowMs * 1_000);
  }

  wallMicros(): number {
    return this.steadyMicros + this.#jumpMicros;
  }

  monotonicMs(): number {
    return ((this.#suspendedAtMs ?? this.#scheduler.nowMs) - this.#startMs) * this.rate;
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => this.setTimer(delayMs, resolve));
  }

  setTimer(delayMs: number, fire: () => void): Timer {
    const dueMs = this.monotonicMs() + Math.max(0, delayMs);
    let isCancelled = false;
    let timer: Timer;
    const arm = () => {
      // Time has to pass, or who waits for a deadline may wait again and again in one moment.
      const leastMs = delayMs > 0 ? roundingMs : 0;
      const leftMs = Math.max(leastMs, dueMs - this.monotonicMs()) / this.rate;
      timer = this.#scheduler.after(leftMs, () => this.whenRunning(review));
    };
    const review = () => {
      if (isCancelled) return;
      // The machine was suspended meanwhile.
      if (this.monotonicMs() < dueMs - roundingMs) arm();
      else fire();
    };
    arm();
    return {
      cancel: () => {
        isCancelled = true;
        timer.cancel();
      },
    };
  }

  defer(run: () => void): void {
    this.setTimer(0, run);
  }

  yield(): Promise<void> {
    return this.sleep(this.#yieldMs());
  }

  /** Runs something now, or once the process goes on; never once it is gone. */
  readonly whenRunning = (run: () => void): void => {
    if (this.#isStopped) return;
    if (this.#isPaused) this.#waiting.push(run);
    else run();
  };

  /** Moves the wall clock, either way. */
  jump(byMs: number): void {
    this.#jumpMicros += Math.round(byMs * 1_000);
  }

  /** Stops the process for a while. */
  pause(): void {
    this.#isPaused = true;
  }

  /**
   * Suspends the machine for a while. The wall clock is right when it goes on, as after a laptop's sleep. Of a
   * virtual machine it may have stood still too: for that, `jump` back before `resume`.
   */
  suspend(): void {
    this.#isPaused = true;
    this.#suspendedAtMs ??= this.#scheduler.nowMs;
  }

  /** Lets it go on: what has fallen due happens, each in a turn of its own. */
  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    if (this.#suspendedAtMs !== undefined) {
      this.#startMs += this.#scheduler.nowMs - this.#suspendedAtMs;
      this.#suspendedAtMs = undefined;
    }
    for (const run of this.#waiting.splice(0)) {
      this.#scheduler.after(0, () => this.whenRunning(run));
    }
  }

  /** The process is gone. */
  stop(): void {
    this.#isStopped = true;
    this.#waiting = [];
  }
}
