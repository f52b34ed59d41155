/**
 * The failures of a batch's operations.
 *
 * @module
 */
import { readsSizeBytesMax } from "../commands/transaction.ts";
import { ShardError } from "../model/errors.ts";
import { isUncertain } from "../model/failures.ts";

/** Returns the failure of an operation that an earlier attempt may have applied. */
export function inDoubt(cause: unknown): unknown {
  const message = "The outcome is unknown: the leader was lost while the request was in flight";
  return isUncertain(cause) ? cause : new ShardError("outcome_unknown", message, { cause });
}

/** Returns whether a write was refused for lack of space. */
export function isDiskFull(error: unknown): boolean {
  return error instanceof ShardError && error.code === "disk_full";
}

/** Returns the failure of a get for which the response has no space. */
export function responseFull(): ShardError {
  return new ShardError(
    "overloaded",
    "Cannot read the value: the response size limit is reached; request it again",
  );
}

/** Clients up to 0.4.0 would answer `overloaded` by sending the same batch until their deadline. */
export function readsTooLarge(): ShardError {
  return new ShardError(
    "request_too_large",
    `Cannot read: the gets of the batch exceed ${readsSizeBytesMax} bytes`,
  );
}
