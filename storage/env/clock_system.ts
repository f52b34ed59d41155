/**
 * The Clock over the clocks and timers of the host.
 *
 * The host's monotonic clock stands still while the machine is suspended. Then the wall clock has moved further,
 * and so has the uptime, which nobody sets: by both together this clock recognizes a suspension of two seconds
 * or more, and counts it. It looks whenever it is asked for any time: what follows a suspension must not be
 * taken for fresh, not even for a moment.
 *
 * @module
 */
import type { Clock, Timer } from "./clock.ts";
import { TurnBudget } from "./turn_budget.ts";

/** The clocks of the host, in milliseconds. */
export interface HostClocks {
  /** Wall time since the Unix epoch. */
  wallMs(): number;
  /** Time since `originMs`, without suspensions. */
  runningMs(): number;
  readonly originMs: number;
  /** Time since the machine was booted, with suspensions; undefined if the process may not know. */
  uptimeMs(): number | undefined;
}

/** Wall time and uptime, as far as they have moved further than the running time. */
interface Ahead {
  readonly wallMs: number;
  readonly uptimeMs: number;
}

const suspensionMsMin = 2_000;
/** The uptime comes in whole seconds. */
const uptimeErrorMs = 1_500;

/** Wall time and monotonic time of a process: one for all its {@linkcode SystemClock}s. */
export class HostTime {
  readonly #host: HostClocks;
  #ahead: Ahead;
  #suspendedMs = 0;
  /** The last running time that was asked for, and the wall time then. */
  #runningMs = 0;
  #wallMs = -Infinity;

  constructor(host: HostClocks) {
    this.#host = host;
    this.#ahead = this.#look(host.wallMs() - host.runningMs());
  }

  wallMicros(): number {
    const { originMs } = this.#host;
    const wallMs = this.#host.wallMs();
    // Asking for the running time takes several times as long. Once in a millisecond is enough.
    const runningMs = wallMs === this.#wallMs ? this.#runningMs : this.#host.runningMs();
    const aheadMs = this.#aheadMs(runningMs, wallMs);
    // The wall clock counts milliseconds only, and the running time follows no change of it.
    const setByMs = aheadMs - originMs;
    const micros = Math.floor((originMs + runningMs) * 1_000);
    return Math.abs(setByMs) < 2 ? micros : micros + Math.round(setByMs * 1_000);
  }

  monotonicMs(): number {
    const runningMs = this.#host.runningMs();
    this.#aheadMs(runningMs);
    return runningMs + this.#suspendedMs;
  }

  /** Returns how far the wall clock is ahead of the running time, and looks for a suspension. */
  #aheadMs(runningMs: number, wallMs = this.#host.wallMs()): number {
    this.#runningMs = runningMs;
    this.#wallMs = wallMs;
    const aheadMs = wallMs - runningMs;
    if (Math.abs(aheadMs - this.#ahead.wallMs) >= suspensionMsMin) this.#jumped(aheadMs);
    return aheadMs;
  }

  /** Counts the time by which the wall clock has moved ahead, if the uptime has too. */
  #jumped(aheadMs: number): void {
    const before = this.#ahead;
    this.#ahead = this.#look(aheadMs);
    const jumpMs = aheadMs - before.wallMs;
    const isSuspension = Math.abs(this.#ahead.uptimeMs - before.uptimeMs - jumpMs) < uptimeErrorMs;
    if (jumpMs > 0 && isSuspension) this.#suspendedMs += jumpMs;
  }

  #look(wallMs: number): Ahead {
    const uptimeMs = this.#host.uptimeMs();
    return { wallMs, uptimeMs: uptimeMs === undefined ? 0 : uptimeMs - this.#host.runningMs() };
  }
}

const hostTime = new HostTime({
  wallMs: () => Date.now(),
  runningMs: () => performance.now(),
  originMs: performance.timeOrigin,
  uptimeMs: () => {
    const { state } = Deno.permissions.querySync({ name: "sys", kind: "osUptime" });
    return state === "granted" ? Deno.osUptime() * 1_000 : undefined;
  },
});

/** While immediates are pending, Deno polls its sockets only once in this many turns of the event loop. */
const turnsPerPoll = 61;
/** The least time between two waits for a poll, which cost about 0.2 ms each. It is one default slice. */
const pollIntervalMs = 2;
let polledAtMs = 0;
let nextPoll: Promise<void> | undefined;

/** Resolves after the runtime's next poll of its sockets, or after the wait for one that is in progress. */
export function nextSocketPoll(): Promise<void> {
  return nextPoll ??= awaitPoll();
}

/** Lets turns pass without the work of any job. A timer would leave the thread idle for 2 ms. */
async function awaitPoll(): Promise<void> {
  for (let turn = 0; turn < turnsPerPoll; turn++) await new Promise((next) => setImmediate(next));
  polledAtMs = performance.now();
  nextPoll = undefined;
}

/** The {@linkcode Clock} of the host. */
export class SystemClock implements Clock {
  /** Each ends one sleep in progress. */
  readonly #sleeps = new Set<() => void>();

  wallMicros(): number {
    return hostTime.wallMicros();
  }

  monotonicMs(): number {
    return hostTime.monotonicMs();
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        this.#sleeps.delete(end);
        clearTimeout(handle);
        resolve();
      };
      const handle = setTimeout(end, delayMs);
      this.#sleeps.add(end);
    });
  }

  endSleeps(): Promise<void> {
    for (const end of this.#sleeps) end();
    return this.yield();
  }

  setTimer(delayMs: number, fire: () => void): Timer {
    const handle = setTimeout(fire, delayMs);
    return { cancel: () => clearTimeout(handle) };
  }

  defer(run: () => void): void {
    setImmediate(run);
  }

  yield(): Promise<void> {
    return new Promise((resolve) => setImmediate(resolve));
  }
}

const pollingClock = new class extends SystemClock {
  override yield(): Promise<void> {
    if (performance.now() - polledAtMs < pollIntervalMs) return super.yield();
    // Each job resumes in its own callback. Otherwise all slices would begin at once, and the first job would use them up.
    return nextSocketPoll().then(() => super.yield());
  }
}();
const turnBudget = new TurnBudget(pollingClock);

/** The clock of a thread that serves sockets. The pauses of its long jobs admit network input. */
export class ServingClock extends SystemClock {
  override yield(): Promise<void> {
    return turnBudget.pause();
  }

  isTurnSpent(nowMs: number): boolean {
    return turnBudget.isSpent(nowMs);
  }
}
