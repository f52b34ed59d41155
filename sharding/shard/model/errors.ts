/**
 * Errors of the sharding room: one code for each reaction of a client.
 *
 * @module
 */
import { CodedError } from "../../../storage/env/mod.ts";

/**
 * The stable codes. With all but `outcome_unknown` nothing was or will be applied.
 *
 *  - `no_leader`: nobody leads the shard; waiting may help.
 *  - `overloaded`: too much waits already; waiting helps.
 *  - `contended`: transactions held one of its keys until its time ran out; waiting helps.
 *  - `disk_full`: writes need room; reads go on.
 *  - `request_too_large`: too large to be served at once; smaller parts may work.
 *  - `invalid_request`: a key, a version or an operand is out of range.
 *  - `deadline_exceeded`: its time ran out before it took effect.
 *  - `outcome_unknown`: it may or may not have been applied, now or later.
 *  - `version_vacuumed`: this version is not kept any more; `oldestVersion` is the oldest that is.
 *  - `version_abandoned`: a restore has given this version up.
 *  - `version_to_come`: this version lies ahead of the clock.
 *  - `standby`: the cluster follows an archive: it takes no writes, or has no data yet; waiting helps.
 *  - `read_only`: a switchover has fenced the cluster; its successor takes the writes.
 *  - `retry_scope_changed`: the request names another retry scope, and has no record here.
 *  - `upgrading`: a member runs an older version, and would stop at this operation; waiting helps.
 *  - `repairing`: bytes on the disk are damaged, and being fetched from another member; waiting helps.
 *  - `storage_failed`: bytes on the disk are damaged, or the disk fails; an operator is needed.
 *  - `not_archiver`: another node works for this archive, or none does.
 *  - `no_shard`: it is about the trees of this node, which holds none of the placed shards.
 *  - `stopped`: the node is closing.
 */
export const shardErrorCodes = [
  "no_leader",
  "overloaded",
  "contended",
  "disk_full",
  "request_too_large",
  "invalid_request",
  "deadline_exceeded",
  "outcome_unknown",
  "version_vacuumed",
  "version_abandoned",
  "version_to_come",
  "standby",
  "read_only",
  "retry_scope_changed",
  "upgrading",
  "repairing",
  "storage_failed",
  "not_archiver",
  "no_shard",
  "stopped",
] as const;

/** One of them. */
export type ShardErrorCode = typeof shardErrorCodes[number];

/** The world's failure, as sharding reports it. */
export class ShardError extends CodedError<ShardErrorCode> {
  override readonly name = "ShardError";
  /** The oldest version that could have been read, of `version_vacuumed`. */
  readonly oldestVersion: number | undefined;

  constructor(
    code: ShardErrorCode,
    message: string,
    options?: ErrorOptions & { readonly oldestVersion?: number },
  ) {
    super(code, message, options);
    this.oldestVersion = options?.oldestVersion;
  }
}
