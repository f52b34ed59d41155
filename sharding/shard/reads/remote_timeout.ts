/**
 * Distinguishes a remote read that ran out of time from an unavailable shard.
 *
 * @module
 */
import { ShardError } from "../model/errors.ts";
import { answerMsMax, isUncertain } from "../model/failures.ts";
import type { ReadContext } from "./dispatcher.ts";

/**
 * Waits for a range read on other nodes. A lost connection fails a call early, so a call that is still
 * unanswered at the deadline fails with `deadline_exceeded` instead of `no_leader`.
 */
export function withRemoteTimeout<Result>(
  read: Promise<Result>,
  { clock, deadlineMs }: Pick<ReadContext, "clock" | "deadlineMs">,
): Promise<Result> {
  return read.catch((cause) => {
    if (!isUncertain(cause) || clock.monotonicMs() < deadlineMs - answerMsMax) throw cause;
    const message = "Cannot read: a shard on another node did not finish before the deadline";
    throw new ShardError("deadline_exceeded", message, { cause });
  });
}
