/**
 * Runs a command for as long as a lock or a lease is held, and stops it before that can expire.
 *
 * @module
 */
import type { Duration, Holding } from "../../../client/mod.ts";
import { parseDurationMs } from "../../wire/durations.ts";
import { signalChild, Watchdog } from "./watchdog.ts";

/** How a command has ended. */
export interface Outcome {
  readonly code: number;
  /** True if it was stopped, because of a loss or an interruption. */
  readonly wasStopped: boolean;
}

/** The longest time between SIGTERM and SIGKILL. */
const graceMsMax = 5_000;
const pollMs = 50;

/** Returns the `grace` that the lock or lease of a supervised command must have. */
export function graceOf(ttl: Duration): Duration {
  return `${graceMsOf(ttl)}ms`;
}

/** Runs a command until it exits. After a stop, this also waits for its descendants. */
export async function runSupervised(
  [program, ...args]: readonly string[],
  held: Holding,
  { ttl, env }: { readonly ttl: Duration; readonly env: Readonly<Record<string, string>> },
): Promise<Outcome> {
  const graceMs = graceMsOf(ttl);
  let watchdog = Watchdog.start(graceMs);
  let child: Deno.ChildProcess;
  try {
    child = new Deno.Command(program, { args, env: { ...env, ...watchdog?.env } }).spawn();
  } catch (error) {
    await watchdog?.close();
    throw error;
  }
  watchdog?.watch(child.pid);
  let wasStopped = false;
  // If somebody kills the watchdog, at least the command itself can still be stopped.
  void watchdog?.exited.then((hasStopped) => {
    wasStopped ||= hasStopped;
    watchdog = undefined;
  });
  let killsAt = Infinity;
  const stop = () => {
    if (killsAt < Infinity) return;
    killsAt = performance.now() + graceMsMax;
    if (watchdog) watchdog.stop(graceMsMax);
    else signalChild(child, "SIGTERM");
  };
  const onAbort = () => {
    wasStopped = true;
    stop();
  };
  let lastRemainingMs = -1;
  const poll = () => {
    if (held.signal.aborted) onAbort();
    const { remainingMs } = held;
    if (killsAt === Infinity) {
      const isRenewed = remainingMs > lastRemainingMs && remainingMs < Infinity;
      if (isRenewed) watchdog?.stopIn(remainingMs - graceMs);
      lastRemainingMs = remainingMs;
    } else if (remainingMs === 0 || performance.now() >= killsAt) {
      if (watchdog) watchdog.hurry();
      else signalChild(child, "SIGKILL");
    }
  };
  held.signal.addEventListener("abort", onAbort);
  const timer = setInterval(poll, pollMs);
  try {
    poll();
    const { code, signal } = await child.status;
    // After a pause, the exit may be reported before any timer has run.
    if (held.signal.aborted) onAbort();
    // Ctrl-C can end the command before this process hears of it. Its children must not outlive the lock.
    if (signal !== null) stop();
    await watchdog?.close();
    return { code, wasStopped };
  } finally {
    held.signal.removeEventListener("abort", onAbort);
    clearInterval(timer);
  }
}

function graceMsOf(ttl: Duration): number {
  return Math.floor(Math.min(graceMsMax, (parseDurationMs(ttl) ?? 0) / 5));
}
