/**
 * Tells background jobs whether their thread serves requests. A thread is identified by its clock.
 *
 * The length of an event loop turn cannot tell: a client that sends one request at a time keeps the turns short, but
 * would wait for a slice of the job in each of them.
 *
 * @module
 */
import type { Clock } from "./clock.ts";

type ThreadClock = Pick<Clock, "monotonicMs">;

/** Well below the interval at which the CLI polls the progress of a job. */
const quietMs = 50;
/** The threads that had a request since a job last asked. This spares requests a read of the clock. */
const requested = new WeakSet<ThreadClock>();
const quietFromMs = new WeakMap<ThreadClock, number>();

/** Records work that a client may be waiting for. */
export function noteRequest(clock: ThreadClock): void {
  requested.add(clock);
}

/** Returns true if the thread has had no request lately. */
export function isThreadQuiet(clock: ThreadClock, nowMs: number): boolean {
  if (requested.delete(clock)) quietFromMs.set(clock, nowMs + quietMs);
  return nowMs >= (quietFromMs.get(clock) ?? -Infinity);
}
