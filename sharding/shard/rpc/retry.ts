/**
 * Retries of calls to other nodes: the one loop, and the one rule of what may be repeated.
 *
 * | an attempt                    | `read` | `idempotent` | `once` |
 * | ----------------------------- | ------ | ------------ | ------ |
 * | surely had no effect          | repeat | repeat       | repeat |
 * | may have had an effect        | repeat | repeat       | fail   |
 * | failed for any other reason   | fail   | fail         | fail   |
 *
 * Invariant: once an attempt may have had an effect, the failure is `outcome_unknown`, whatever the
 * last attempt came to.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import {
  isOutOfTime,
  isRetryable,
  isUncertain,
  noLeader,
  toShardError,
} from "../model/failures.ts";

/** Effect of a call: none, the same if it is repeated, or another one each time. */
export type CallEffect = "read" | "idempotent" | "once";

/** Options of {@linkcode retry}. */
export interface RetryOptions {
  readonly effect: CallEffect;
  /** On the monotonic clock. No attempt begins later, but for the first. */
  readonly deadlineMs: number;
  readonly clock: Clock;
  /** Called after each attempt that may have had an effect, or may still have one. */
  readonly onDoubt?: () => void;
  /** Tells whether the node is closing. Then nothing is repeated. */
  isClosing(): boolean;
}

const pauseMsMin = 5;
const pauseMsMax = 50;
/** A read of all shards retries in each one. Together they must leave the thread time to elect leaders. */
const pauseMsPerRead = 0.25;
const crowdedPauseMsMax = 1_000;
/** Reads that pause before a retry, by the clock of their node. */
const pausedReadCounts = new WeakMap<Clock, number>();

/**
 * Attempts a call until it succeeds, fails for good, or the deadline passes.
 *
 * @throws {ShardError} `no_leader` if nobody answered before the deadline; `outcome_unknown`;
 * the failure of the last attempt otherwise, as `toShardError` translates it.
 * @throws {StorageError} unchanged.
 */
export function retry<Answer>(
  attempt: () => Promise<Answer>,
  options: RetryOptions,
): Promise<Answer> {
  // One attempt is nearly always enough: its own promise is the answer, but for a failure.
  let answer: Promise<Answer>;
  try {
    answer = attempt();
  } catch (error) {
    return retryAfter(error, attempt, options);
  }
  return answer.catch((error) => retryAfter(error, attempt, options));
}

/** As `retry`, for a caller whose own first attempt has failed. */
export async function retryAfter<Answer>(
  failure: unknown,
  attempt: () => Promise<Answer>,
  options: RetryOptions,
): Promise<Answer> {
  const { effect, deadlineMs, clock } = options;
  const isOver = () => options.isClosing() || clock.monotonicMs() >= deadlineMs;
  let error = failure;
  let isDoubtful = false;
  for (let pauseMs = pauseMsMin;; pauseMs = Math.min(2 * pauseMs, pauseLimitMs(options))) {
    const isInDoubt = isUncertain(error);
    if (isInDoubt && effect !== "read") isDoubtful = true;
    if (isInDoubt) options.onDoubt?.();
    const isLate = effect !== "read" && isOutOfTime(error, deadlineMs - clock.monotonicMs());
    const mayRepeat = (isRetryable(error) && !isLate) || (isInDoubt && effect !== "once");
    if (mayRepeat && !isOver()) {
      countPausedRead(options, 1);
      // Less than a millisecond may round to no time at all.
      await clock.sleep(Math.min(pauseMs, Math.max(deadlineMs - clock.monotonicMs(), 1)));
      countPausedRead(options, -1);
    }
    if (!mayRepeat || isOver()) {
      if (isDoubtful) throw outcomeUnknown(error, clock.monotonicMs() >= deadlineMs);
      if (mayRepeat && options.isClosing()) {
        throw new ShardError("stopped", "Cannot serve the request: the node is shutting down", {
          cause: error,
        });
      }
      // The caller may have damage mended.
      if (error instanceof StorageError) throw error;
      const reported = toShardError(error);
      const isUnanswered = isInDoubt ||
        (reported instanceof ShardError && reported.code === "no_leader");
      throw isUnanswered ? noLeader(error) : reported;
    }
    try {
      return await attempt();
    } catch (next) {
      error = next;
    }
  }
}

function countPausedRead({ effect, clock }: RetryOptions, change: number): void {
  if (effect === "read") pausedReadCounts.set(clock, (pausedReadCounts.get(clock) ?? 0) + change);
}

function pauseLimitMs({ effect, clock }: RetryOptions): number {
  const count = effect === "read" ? pausedReadCounts.get(clock) ?? 0 : 0;
  return Math.max(pauseMsMax, Math.min(crowdedPauseMsMax, Math.ceil(pauseMsPerRead * count)));
}

function outcomeUnknown(cause: unknown, isLate: boolean): ShardError {
  const found = isLate
    ? "the leader did not respond before the deadline"
    : "the leader was lost while the request was in flight";
  const message = `The outcome is unknown: ${found}`;
  return new ShardError("outcome_unknown", message, { cause });
}
