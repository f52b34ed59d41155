/**
 * Translation of failures: from the rooms below to what a client can do about them, and between nodes.
 *
 * ```
 * a handler throws  ─ toCallError ─▶  code, message, details travel  ─ toShardError ─▶  the caller throws
 * ```
 *
 * @module
 */
import { ConsensusError, type ConsensusErrorCode, PeerCallError } from "../../../consensus/mod.ts";
import { DiskError, MalformedBytesError, UnknownFormatError } from "../../../storage/env/mod.ts";
import { StorageError, type StorageErrorCode } from "../../../storage/mod.ts";
import { ShardError, type ShardErrorCode, shardErrorCodes } from "./errors.ts";

const consensusCodes: Record<ConsensusErrorCode, ShardErrorCode> = {
  not_leader: "no_leader",
  proposal_dropped: "no_leader",
  unreachable: "no_leader",
  refused: "no_leader",
  overloaded: "overloaded",
  disk_full: "disk_full",
  machine_failed: "storage_failed",
  proposal_too_large: "request_too_large",
  deadline_exceeded: "deadline_exceeded",
  outcome_unknown: "outcome_unknown",
  stopped: "stopped",
  corruption: "storage_failed",
  lost_entries: "storage_failed",
  unsupported_format: "storage_failed",
};

const storageCodes: Record<StorageErrorCode, ShardErrorCode> = {
  key_missing: "storage_failed",
  corruption: "storage_failed",
  unsupported_format: "storage_failed",
  disk_full: "disk_full",
  io: "storage_failed",
  sync_failed: "storage_failed",
  version_vacuumed: "version_vacuumed",
  closed: "stopped",
};

/**
 * Time for an answer to travel. Who waits for locks gives up as long before the deadline: later, the caller on
 * another node could not tell what has happened.
 */
export const answerMsMax = 50;

/** Codes with which nothing was or will be done, and another attempt may do better. */
const retryableCodes: ReadonlySet<string> = new Set([
  "not_leader",
  "no_leader",
  "proposal_dropped",
  "unreachable",
  "not_implemented",
  "repairing",
  // Of another clock, or of an earlier question that was shared.
  "deadline_exceeded",
]);

/** Codes of a handler's own refusals. With them nothing was done. */
const refusalCodes: ReadonlySet<string> = new Set(["refused", "invalid"]);

/**
 * Returns a failure as a {@linkcode ShardError}.
 *
 * Two kinds are returned unchanged: refusals of a handler (`PeerCallError`), and errors that are bugs.
 */
export function toShardError(error: unknown): unknown {
  if (error instanceof ConsensusError) {
    // The log refuses appends after a loss of files as it does on a full disk, but space would not help.
    const isLoss = error.cause instanceof DiskError && error.cause.code === "lost";
    if (isLoss && error.code === "disk_full") {
      return new ShardError("storage_failed", error.message, { cause: error });
    }
    return new ShardError(consensusCodes[error.code], error.message, { cause: error });
  }
  if (error instanceof StorageError) {
    const { oldestVersion } = error;
    return new ShardError(storageCodes[error.code], error.message, { cause: error, oldestVersion });
  }
  if (error instanceof DiskError) {
    const code = error.code === "disk_full" ? "disk_full" : "storage_failed";
    return new ShardError(code, error.message, { cause: error });
  }
  if (error instanceof UnknownFormatError) {
    return new ShardError("storage_failed", error.message, { cause: error });
  }
  if (!(error instanceof PeerCallError) || refusalCodes.has(error.code)) return error;
  const { code, message, details: { oldestVersion } } = error;
  const known = shardErrorCodes.find((other) => other === code) ??
    // A code of a later version: it says nothing of the effect.
    (retryableCodes.has(code) ? "no_leader" : "outcome_unknown");
  return new ShardError(known, message, {
    cause: error,
    oldestVersion: typeof oldestVersion === "number" ? oldestVersion : undefined,
  });
}

/**
 * Returns the failure of a handler as it travels to the caller. Errors that are bugs are returned
 * unchanged.
 */
export function toCallError(error: unknown): unknown {
  if (error instanceof PeerCallError) return error;
  if (error instanceof MalformedBytesError && !(error instanceof UnknownFormatError)) {
    return new PeerCallError("invalid", error.message);
  }
  if (error instanceof ConsensusError && refusalCodes.has(error.code)) {
    return new PeerCallError(error.code, error.message);
  }
  const failure = toShardError(error);
  if (!(failure instanceof ShardError)) return error;
  const { code, message, oldestVersion } = failure;
  // Another node may lead, or will: the caller looks again.
  const isElsewhere = code === "no_leader" || code === "repairing" || code === "stopped";
  const details = oldestVersion === undefined ? {} : { oldestVersion };
  return new PeerCallError(isElsewhere ? "not_leader" : code, message, details);
}

/** Tells whether the log takes no entries for lack of space, or because files were lost. Reads must go on. */
export function isLogBlocked(error: unknown): boolean {
  const failure = toShardError(error);
  if (!(failure instanceof ShardError)) return false;
  const { code, cause } = failure;
  return code === "disk_full" || (cause instanceof ConsensusError && cause.code === "disk_full");
}

/** Tells whether a call has failed without any effect, and another attempt may do better. */
export function isRetryable(error: unknown): boolean {
  return hasCode(error) && retryableCodes.has(error.code);
}

/** Tells whether a write has given up just before its deadline, which would leave another attempt's outcome unknown. */
export function isOutOfTime(error: unknown, leftMs: number): boolean {
  // A timer may fire a fraction of a millisecond early.
  return hasCode(error) && error.code === "deadline_exceeded" && leftMs < answerMsMax + 1;
}

/** Tells whether a failed call may have had an effect. */
export function isUncertain(error: unknown): boolean {
  return hasCode(error) && error.code === "outcome_unknown";
}

export function hasCode(error: unknown): error is ConsensusError | PeerCallError | ShardError {
  return error instanceof ConsensusError || error instanceof PeerCallError ||
    error instanceof ShardError;
}

/** Checks the deadline of a read. @throws {ShardError} `deadline_exceeded`. */
export function checkDeadline(nowMs: number, deadlineMs: number): void {
  if (nowMs > deadlineMs) {
    throw new ShardError(
      "deadline_exceeded",
      `Cannot read: the deadline passed ${Math.round(nowMs - deadlineMs)} ms ago`,
    );
  }
}

/** Returns the failure of a request whose data is damaged here while another member has it. */
export function repairing(cause: unknown): ShardError {
  return new ShardError(
    "repairing",
    "Not ready: the node's data is corrupt, and is being fetched from another member",
    { cause },
  );
}

/** Returns the failure of a request that no leader has answered before its deadline. */
export function noLeader(cause?: unknown): ShardError {
  const message = "Cannot serve the request: no leader was found before the deadline";
  return new ShardError("no_leader", message, { cause });
}

/** Returns the failure of a read that leaves shared work at its deadline. @param allowedMs The time that it had. */
export function unanswered(allowedMs: number): ShardError {
  // So short a wait does not show that a leader is missing.
  return allowedMs < 2 * answerMsMax
    ? new ShardError("deadline_exceeded", "Cannot read: the deadline has passed")
    : noLeader();
}

/** Returns the failure of an attempt on a shard whose keys are about to be in others. The next one may find them. */
export function resharding(): ConsensusError {
  return new ConsensusError(
    "not_leader",
    "Cannot serve the request: the shard is being split, merged or moved",
  );
}
