/**
 * The way to the leases of all shards, from any node with data.
 *
 * @module
 */
import { leaseKeyOf } from "../../../storage/mod.ts";
import type { Command, CommandResult, WriteOptions } from "../api/database.ts";
import type { LeaseRequest, LeaseResult } from "../api/leases.ts";
import type { ServingGate } from "../api/serving_gate.ts";
import type { GroupCalls, GroupView } from "../rpc/group_calls.ts";
import type { CallEffect } from "../rpc/retry.ts";
import { isEtcdLease } from "../model/lease.ts";
import { refusalOfAttachments, secondIdentityOf, withAttachments } from "./attachment.ts";
import { leaseCall } from "./keeper.ts";

/** Dependencies of a {@linkcode LeaseGateway}. */
export interface LeaseGatewayConfig {
  readonly calls: Pick<GroupCalls, "retry" | "atLeaderOnce">;
  groupOf(key: string): GroupView;
  readonly serving: Pick<ServingGate, "confirm">;
}

/** Proposes a command that is ready for the log. */
type Propose = (command: Command, options: WriteOptions) => Promise<CommandResult>;

/** Sends requests to the leaders of leases, and runs the commands that involve them. */
export class LeaseGateway {
  readonly #config: LeaseGatewayConfig;

  constructor(config: LeaseGatewayConfig) {
    this.#config = config;
  }

  /** Runs a request. @throws {ShardError} */
  async call(question: LeaseRequest, deadlineMs: number): Promise<LeaseResult> {
    const { calls, groupOf, serving } = this.#config;
    const confirming = serving.confirm("unapplied", { deadlineMs });
    if (confirming !== undefined) await confirming;
    const key = leaseKeyOf(question.lease);
    const options = { deadlineMs, effect: effectOf(question) };
    const isUrgent = question.op === "renew";
    // A split may change the group between two attempts.
    const result = await calls.retry(
      () =>
        calls.atLeaderOnce({ kind: leaseCall, group: groupOf(key), question, isUrgent }, options),
      options,
    );
    // The request may have waited for a leader throughout a failover.
    await serving.confirm(options.effect === "read" ? "unapplied" : "applied", options);
    return result;
  }

  /** Runs a command that attaches keys or changes leases. */
  async write(given: Command, options: WriteOptions, propose: Propose): Promise<CommandResult> {
    const { deadlineMs, request } = options;
    const command = withAttachments(given, options.writer);
    const refusal = refusalOfAttachments(command);
    if (refusal !== undefined) return refusal;
    const result = await propose(command, options);
    if (result.outcome !== "refused" || result.reason !== "lease_full") return result;
    // The limit is on attached keys, but the lease may still count some that are gone.
    await this.#sweep(result.lease, deadlineMs);
    return await propose(command, { ...options, request: request && secondIdentityOf(request) });
  }

  /** Runs a declaration of links, which only keys that are still attached may prevent. */
  async link(command: Command, options: WriteOptions, propose: Propose): Promise<CommandResult> {
    for (;;) {
      const result = await propose(command, options);
      if (result.outcome !== "refused" || result.reason !== "leased") return result;
      const swept = await this.#sweep(result.lease, options.deadlineMs);
      if (swept.outcome === "done" && swept.keys?.includes(result.key) !== true) return result;
    }
  }

  #sweep(lease: string | undefined, deadlineMs: number): Promise<LeaseResult> {
    return this.call({ op: "sweep", lease: lease ?? "", token: "" }, deadlineMs);
  }
}

function effectOf({ op, lease }: LeaseRequest): CallEffect {
  // A repeat could revoke a later lease with the same ID.
  if (op === "revoke" && isEtcdLease(lease)) return "once";
  return op === "grant" || op === "revoke" ? "idempotent" : "read";
}
