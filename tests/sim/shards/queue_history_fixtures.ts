/**
 * Builds histories for the tests of the queue checkers. Versions and simulated times are given in seconds.
 *
 * @module
 */
import type { Cancellation, Commit, Delivery, Done, Job } from "./queue_history_types.ts";

/** As a version. */
export const second = 1_000_000;

/** A job with the ID `x` and three attempts, which is available from second 1. */
export function job(deliveries: Delivery[], more: Partial<Job> = {}): Job {
  const terms = { name: "a", jobIds: ["x"], attempts: 3, backoffMicros: second, notBefore: second };
  return { ...terms, enqueue: "committed", sentAtMs: 0, deliveries, deaths: [], ...more };
}

/** A lease of one second. */
export function lease(startSeconds: number, tries: number, more: Partial<Delivery> = {}): Delivery {
  const start = startSeconds * second;
  const times = { sentAtMs: startSeconds * 1_000, start, until: start + second };
  return { ...times, tries, mayBeRedriven: false, commits: [], ...more };
}

/** A write that is confirmed as soon as it commits. */
export function done(seconds: number): Done {
  return { version: seconds * second, doneAtMs: seconds * 1_000 };
}

/** A confirmed acknowledgement without an effect. */
export function acknowledged(seconds: number, isDeleted: boolean): Partial<Delivery> {
  return { acknowledgement: { result: { ...done(seconds), isDeleted } } };
}

/** A confirmed release without a delay. */
export function released(
  seconds: number,
  isDead: boolean,
  kind: "failed" | "dead" | "interrupted" = "failed",
): Partial<Delivery> {
  return { release: { kind, result: { ...done(seconds), due: seconds * second, isDead } } };
}

/** An acknowledgement with an effect. */
export function commit(outcome: Commit["outcome"], effectCount?: number): Commit {
  return { key: "effect", isStale: false, outcome, effectCount };
}

/** A confirmed cancellation of the ID `x`. */
export function cancelled(seconds: number): Cancellation {
  const { version, doneAtMs } = done(seconds);
  return { jobId: "x", sentAtMs: doneAtMs, doneAtMs, outcome: version };
}
