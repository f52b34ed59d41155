/**
 * Decides which queued calls are still worth sending.
 *
 * If calls arrive faster than they are served, the oldest one is always about to time out. Sent with that little time,
 * every request would fail, and the queue would not recover. So once a call has timed out, the others are sent only
 * while they have a margin left, until the queue is empty again.
 *
 * @module
 */
import { now } from "./time.ts";

/** The time limit of a queued call. */
export interface Deadline {
  readonly endsAt: number;
  /** How much earlier the call may end, if that lets a backlog shrink. */
  readonly marginMs: number;
}

/** Returns the margin of a call that begins now: a tenth of its timeout. */
export function marginMsOf(endsAt: number): number {
  return Math.max(0, (endsAt - now()) / 10);
}

/** The state of one queue since it was last empty. */
export class Backlog {
  /** The largest margin of a call that has timed out. A short timeout says little about calls with a long one. */
  #marginMs = 0;

  /** Returns whether a queued call must fail without being sent. */
  isTooLate(call: Deadline, time: number): boolean {
    if (call.endsAt - Math.min(call.marginMs, this.#marginMs) >= time) return false;
    this.ended(call, time);
    return true;
  }

  /** Records the end of a call, which has timed out if its deadline has passed. */
  ended({ endsAt, marginMs }: Deadline, time: number): void {
    if (endsAt <= time) this.#marginMs = Math.max(this.#marginMs, marginMs);
  }

  /** Records that no call is waiting. */
  clear(): void {
    this.#marginMs = 0;
  }
}
