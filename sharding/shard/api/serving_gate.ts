/**
 * The interface through which a database asks whether its node may serve a request.
 * `server/node/serving_gate.ts` implements it.
 *
 * @module
 */
import type { Deadline } from "../../../storage/env/mod.ts";
import type { ShardError } from "../model/errors.ts";
import type { RetryScope } from "../model/request_memory.ts";
import type { RequestKind } from "./role_table.ts";
import { primaryRole, type RoleSource, type ServingRole } from "./serving_role.ts";

/** Decides whether a node may serve writes, leases and reads. */
export interface ServingGate extends RoleSource {
  /** The role in the meta state alone. It is cheaper than `role`, and suffices for writes, which shards also fence. */
  readonly recordedRole: ServingRole;
  /** The scope in which the cluster executes writes. Undefined while it executes none. */
  readonly retryScope: RetryScope | undefined;
  /** The version at which this standby ceased to be the primary, if it was one. */
  readonly demotionVersion: number | undefined;
  /** When the cluster may last have got idempotency records of protocol 19, once it has version 20. */
  readonly legacyRecordsAtMicros?: number;
  /** True until the node knows which versions a restore or a promotion has discarded. */
  readonly isRestoreUnknown: boolean;
  /** Returns the error for a kind of request that the recorded role refuses. */
  refusal(kind: RequestKind): ShardError | undefined;
  /**
   * Confirms that the node has found no promoted standby. Returns a promise only if it must wait for a check of the
   * archives, or fail.
   *
   * @param stage `applied` if the request has already changed data, and otherwise `unapplied`.
   * @throws {ShardError} `outcome_unknown` if it was applied, and otherwise `read_only`, `no_leader` or `stopped`.
   */
  confirm(stage: "unapplied" | "applied", options: Deadline): Promise<void> | undefined;
}

/** The gate of an internal database, which serves no clients and refuses nothing. */
export const alwaysServing: ServingGate = {
  role: primaryRole,
  recordedRole: primaryRole,
  retryScope: undefined,
  demotionVersion: undefined,
  isRestoreUnknown: false,
  refusal: () => undefined,
  confirm: () => undefined,
  confirmRole: () => Promise.resolve(primaryRole),
};
