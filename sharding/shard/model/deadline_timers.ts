/**
 * Timers for deadlines that are rarely reached.
 *
 * A timer of the runtime costs about as much as a block read. Deadlines within the same interval therefore share
 * one, and get their own only if they are still pending when that interval begins.
 *
 * @module
 */
import type { Clock, Timer } from "../../../storage/env/mod.ts";

const intervalMs = 100;
/** Longer delays overflow the runtime's timers. */
const delayMsMax = 2 ** 31 - 1;

interface Interval {
  readonly startMs: number;
  readonly timer: Timer;
  /** Each arms the timer of one deadline. */
  readonly pending: Set<() => void>;
}

/** Consecutive requests mostly have the same timeout, so only the latest interval is shared. */
const latest = new WeakMap<Clock, Interval>();

/** Calls `fire` at a monotonic time, unless it is cancelled. */
export function atDeadline(clock: Clock, deadlineMs: number, fire: () => void): Timer {
  const { timer, pending } = intervalOf(clock, Math.floor(deadlineMs / intervalMs) * intervalMs);
  let own: Timer | undefined;
  const arm = () => own = timerAt(clock, deadlineMs, fire);
  pending.add(arm);
  return {
    cancel() {
      own?.cancel();
      if (pending.delete(arm) && pending.size === 0) timer.cancel();
    },
  };
}

/**
 * Waits for work that may outlast the caller's deadline, because others share it. The work continues.
 *
 * @throws The result of `failure` at the deadline.
 */
export function untilDeadline<Result>(
  work: Promise<Result>,
  { clock, deadlineMs, failure }: {
    readonly clock: Clock;
    readonly deadlineMs: number;
    failure(): unknown;
  },
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const timer = atDeadline(clock, deadlineMs, () => reject(failure()));
    work.then((result) => {
      timer.cancel();
      resolve(result);
    }, (error) => {
      timer.cancel();
      reject(error);
    });
  });
}

function intervalOf(clock: Clock, startMs: number): Interval {
  const known = latest.get(clock);
  if (known?.startMs === startMs && known.pending.size > 0) return known;
  const pending = new Set<() => void>();
  const timer = timerAt(clock, startMs, () => {
    for (const arm of pending) arm();
    pending.clear();
  });
  const interval = { startMs, timer, pending };
  latest.set(clock, interval);
  return interval;
}

function timerAt(clock: Clock, atMs: number, fire: () => void): Timer {
  const delayMs = Math.max(0, Math.ceil(atMs - clock.monotonicMs()));
  return clock.setTimer(Math.min(delayMs, delayMsMax), fire);
}
