/**
 * Errors of the consensus room.
 *
 * @module
 */
import { CodedError } from "../storage/env/mod.ts";

/**
 * Stable codes of a `ConsensusError`. After one of the first seven, the proposal was not applied and never
 * will be:
 *
 *  - `not_leader`: another node leads the group.
 *  - `overloaded`: too many proposals wait.
 *  - `disk_full`: the log has no room. Reads go on, and writes do once there is room.
 *  - `machine_failed`: the state machine takes no writes, as its disk fails or its bytes are damaged. Reads
 *    of sound bytes go on.
 *  - `proposal_too_large`: the proposal fits no entry.
 *  - `deadline_exceeded`: the deadline passed before the proposal reached the log.
 *  - `proposal_dropped`: another entry took its place in the log.
 *  - `unreachable`: another node did not get the request.
 *  - `refused`: another node refused the connection or the request.
 *  - `outcome_unknown`: the proposal reached the log, and may or may not be applied.
 *  - `stopped`: the group or the log was closed before.
 *  - `corruption`: bytes that were durable in the log are not as written.
 *  - `lost_entries`: the log lacks entries that this member has acknowledged.
 *  - `unsupported_format`: a newer version has written the log.
 */
export type ConsensusErrorCode =
  | "not_leader"
  | "overloaded"
  | "disk_full"
  | "machine_failed"
  | "proposal_too_large"
  | "deadline_exceeded"
  | "proposal_dropped"
  | "unreachable"
  | "refused"
  | "outcome_unknown"
  | "stopped"
  | "corruption"
  | "lost_entries"
  | "unsupported_format";

/** A failure of the disk, the network or another node, with a stable code. */
export class ConsensusError extends CodedError<ConsensusErrorCode> {
  override readonly name = "ConsensusError";
}

/** Returns the error for a proposal that may still commit. */
export function outcomeUnknown(cause: unknown): ConsensusError {
  const message = `The outcome of the proposal is unknown: ${String(cause)}`;
  return new ConsensusError("outcome_unknown", message, { cause });
}
