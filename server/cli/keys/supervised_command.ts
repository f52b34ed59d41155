/**
 * Runs a command for as long as a lock or a lease is held, and stops it before that can expire.
 *
 * ```
 * interruption            ─▶ SIGTERM; renewals continue, so the command may take its time
 * loss, or second request ─▶ SIGTERM, then SIGKILL within `graceMsMax` and before the lock can expire
 * ```
 *
 * @module
 */
import type { Duration, Holding } from "../../../client/mod.ts";
import { parseDurationMs } from "../../formats/durations.ts";
import { withInheritedHangUp } from "../support/hang_up.ts";
import { signalChild, Watchdog } from "./watchdog.ts";

/** How a command has ended. */
export interface Outcome {
  readonly code: number;
  /** True if it was stopped because the lock or lease was lost. */
  readonly wasStopped: boolean;
}

/** Requests to end this process. */
export interface Interruption {
  /** Aborts on the first request. */
  readonly signal: AbortSignal;
  /** True once the user has declined to wait, by sending another signal. */
  readonly isRepeated: boolean;
}

/** Options of {@linkcode runSupervised}. */
export interface SupervisionOptions {
  readonly ttl: Duration;
  readonly env: Readonly<Record<string, string>>;
  /** Must not abort the signal of the lock or lease, which reports only its loss. */
  readonly interruption?: Interruption;
  /** Time between an interruption and SIGKILL. There is no limit by default. */
  readonly stopTimeout?: Duration;
  /** Called once if the command still runs some seconds after an interruption. Must not throw. */
  onSlowShutdown?(): void;
}

/** The longest time between SIGTERM and SIGKILL after a loss. */
const graceMsMax = 5_000;
const pollMs = 50;
/** The exit code of a command that SIGTERM has ended. */
const terminatedCode = 143;
/** Interval at which the processes of a command that shuts down are listed. */
const checkMs = 250;

/** Returns the `grace` that the lock or lease of a supervised command must have. */
export function graceOf(ttl: Duration): Duration {
  return `${graceMsOf(ttl)}ms`;
}

/** Runs a command until it exits. After a stop, this also waits for its descendants. */
export async function runSupervised(
  command: readonly string[],
  held: Holding,
  options: SupervisionOptions,
): Promise<Outcome> {
  options.interruption?.signal.throwIfAborted();
  const [program, ...args] = withInheritedHangUp(command);
  const watchdog = Watchdog.start(graceMsOf(options.ttl));
  try {
    await watchdog?.arm(held.remainingMs - graceMsOf(options.ttl));
    options.interruption?.signal.throwIfAborted();
    if (held.signal.aborted) return { code: terminatedCode, wasStopped: true };
    const env = { ...options.env, ...watchdog?.env };
    const child = new Deno.Command(program, { args, env }).spawn();
    return await new Supervisor(child, held, { ...options, watchdog }).run();
  } finally {
    await watchdog?.close();
  }
}

/** Supervises one running command. Times are those of `performance.now()`. */
class Supervisor {
  readonly #child: Deno.ChildProcess;
  readonly #held: Holding;
  readonly #options: SupervisionOptions;
  #watchdog: Watchdog | undefined;
  #state: "running" | "shutting down" | "stopping" = "running";
  #isInterrupted = false;
  #isLost = false;
  #lastRemainingMs = -1;
  #shutdownEndsAtMs = Infinity;
  #killsAtMs = Infinity;
  #checksAtMs = 0;
  #notifiesAtMs = Infinity;

  constructor(
    child: Deno.ChildProcess,
    held: Holding,
    options: SupervisionOptions & { readonly watchdog: Watchdog | undefined },
  ) {
    this.#child = child;
    this.#held = held;
    this.#options = options;
    this.#watchdog = options.watchdog;
  }

  async run(): Promise<Outcome> {
    this.#watchdog?.watch(this.#child.pid);
    // If somebody kills the watchdog, at least the command itself can still be stopped.
    const watched = this.#watchdog?.exited.then((hasStopped) => {
      this.#isLost ||= hasStopped;
      this.#watchdog = undefined;
    });
    const poll = (): void => this.#poll();
    this.#held.signal.addEventListener("abort", poll);
    const timer = setInterval(poll, pollMs);
    try {
      poll();
      const { code, signal } = await this.#child.status;
      // Its children must not outlive the lock. Ctrl-C can end the command before this process receives it, and
      // the interruption then replaces this limit.
      if (signal !== null && !this.#isInterrupted) this.#shutDown(graceMsMax);
      this.#checksAtMs = 0;
      // After a pause, the exit may be reported before any timer has run.
      poll();
      if (this.#state === "running") await this.#watchdog?.close();
      await watched;
      return { code, wasStopped: this.#isLost };
    } finally {
      this.#held.signal.removeEventListener("abort", poll);
      clearInterval(timer);
    }
  }

  #poll(): void {
    const { ttl, interruption, stopTimeout, onSlowShutdown } = this.#options;
    const nowMs = performance.now();
    if (this.#held.signal.aborted) {
      this.#isLost = true;
      this.#stop(graceMsMax);
    }
    if (interruption?.signal.aborted && !this.#isInterrupted) {
      this.#isInterrupted = true;
      this.#notifiesAtMs = nowMs + graceMsMax;
      this.#shutDown(parseDurationMs(stopTimeout ?? "") ?? Infinity);
    }
    if (interruption?.isRepeated) this.#stop(graceMsMax);
    if (nowMs >= this.#shutdownEndsAtMs) this.#stop(0);
    const { remainingMs } = this.#held;
    if (this.#state === "stopping") {
      if (remainingMs > 0 && nowMs < this.#killsAtMs) return;
      if (this.#watchdog) this.#watchdog.hurry();
      else signalChild(this.#child, "SIGKILL");
      return;
    }
    const isRenewed = remainingMs > this.#lastRemainingMs && remainingMs < Infinity;
    if (isRenewed) this.#watchdog?.stopIn(remainingMs - graceMsOf(ttl));
    this.#lastRemainingMs = remainingMs;
    if (this.#state === "shutting down" && nowMs >= this.#checksAtMs) {
      this.#checksAtMs = nowMs + checkMs;
      this.#watchdog?.check();
    }
    if (nowMs >= this.#notifiesAtMs) {
      this.#notifiesAtMs = Infinity;
      onSlowShutdown?.();
    }
  }

  /** Asks the command to exit. The time limit replaces an earlier one. */
  #shutDown(limitMs: number): void {
    this.#shutdownEndsAtMs = performance.now() + limitMs;
    if (this.#state !== "running") return;
    this.#state = "shutting down";
    if (this.#watchdog) this.#watchdog.terminate();
    else signalChild(this.#child, "SIGTERM");
  }

  /** Ends the command within a time limit, which can only be shortened. */
  #stop(limitMs: number): void {
    // The watchdog must read the order before it is hurried.
    this.#killsAtMs = Math.min(this.#killsAtMs, performance.now() + Math.max(limitMs, pollMs));
    if (this.#state === "stopping") return;
    this.#state = "stopping";
    // This replaces the watchdog's timer, and this process may not live to hurry it.
    if (this.#watchdog) this.#watchdog.stop(Math.min(limitMs, this.#held.remainingMs));
    else signalChild(this.#child, "SIGTERM");
  }
}

function graceMsOf(ttl: Duration): number {
  return Math.floor(Math.min(graceMsMax, (parseDurationMs(ttl) ?? 0) / 5));
}
