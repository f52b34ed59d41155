/**
 * Serves the requests about the leases of one shard, and runs a reaper while this node leads it.
 *
 * A renewal writes nothing. It restarts a timer, and is acknowledged once the leadership is confirmed as for a
 * linearizable read. Any later leader then starts its own timer after the renewal was sent.
 *
 * @module
 */
import { ConsensusError } from "../../../consensus/mod.ts";
import { type JobState, type Timer, withTimeLimit } from "../../../storage/env/mod.ts";
import type { LeaseRequest, LeaseResult } from "../api/leases.ts";
import { grantRefusal, onLease } from "../commands/lease_mutation.ts";
import { isWriteFenced, readOnlyError } from "../model/write_fence.ts";
import { ShardError } from "../model/errors.ts";
import { resharding } from "../model/failures.ts";
import {
  isEtcdLease,
  leaseIdOf,
  leaseLimits,
  type LeaseWrite,
  mayUseLease,
} from "../model/lease.ts";
import { hasCeded } from "../replica/leadership.ts";
import { type CallKind, jsonKind } from "../rpc/group_calls.ts";
import { attachedKeys } from "./members.ts";
import { type LedLease, Reaper, type ReaperConfig } from "./reaper.ts";
import { tickMs } from "./timers.ts";
import { Handover, type HandoverConfig } from "./handover.ts";

/** Dependencies of a {@linkcode LeaseKeeper}. */
export type LeaseKeeperConfig = ReaperConfig & HandoverConfig & {
  /** The cluster version. */
  readonly mark: { readonly version: number };
};

/** The call to the leader of a lease's shard. */
export const leaseCall: CallKind<LeaseRequest, LeaseResult> = {
  ...jsonKind<LeaseRequest, LeaseResult>("client_lease"),
  isGathered: true,
};

/** The leases of one shard on this node. */
export class LeaseKeeper {
  readonly #config: LeaseKeeperConfig;
  readonly #handover: Handover;
  #reaper: Reaper | undefined;
  #servingTimer: Timer | undefined;
  #isStopped = false;

  constructor(config: LeaseKeeperConfig) {
    this.#config = config;
    this.#handover = new Handover(config);
    config.calls.handle(leaseCall, config.group, (request, { deadlineMs }) => {
      return this.#serve(request, deadlineMs);
    });
  }

  get job(): JobState | undefined {
    return this.#reaper?.job;
  }

  /** The leases that this node is responsible for, and those of them whose keys are to be deleted. */
  get gauges(): { readonly activeCount: number; readonly endingCount: number } {
    const endingCount = this.#reaper?.endingCount ?? 0;
    return { activeCount: (this.#reaper?.leases.size ?? 0) - endingCount, endingCount };
  }

  /** Takes the writes of records in an applied entry. */
  applied(writes: readonly LeaseWrite[] | undefined): void {
    const reaper = this.review();
    if (writes !== undefined) reaper?.applied(writes);
  }

  /** Starts or stops the reaper after a change of the leadership or the shard. Returns it. */
  review(): Reaper | undefined {
    const { group, replica, clock } = this.#config;
    const mayLead = group.isLeader && !this.#isStopped && !replica.isFollowing &&
      !hasCeded(replica) && !isWriteFenced(replica.lifecycle);
    const isActive = mayLead && replica.isServing;
    if (isActive && this.#reaper?.term === group.term) return this.#reaper;
    this.#handover.noteLeader();
    if (this.#reaper !== undefined) {
      this.#reaper.stop();
      this.#handover.retire(this.#reaper);
    }
    this.#reaper = isActive ? new Reaper(this.#config) : undefined;
    if (this.#reaper !== undefined) void this.#handover.adopt(this.#reaper);
    // The target of a split begins to serve without an entry of its own.
    if (mayLead && !isActive && replica.lifecycle.isWhole) {
      this.#servingTimer ??= clock.setTimer(tickMs, () => {
        this.#servingTimer = undefined;
        this.review();
      });
    }
    return this.#reaper;
  }

  /** Stops for good. */
  stop(): void {
    this.#isStopped = true;
    this.#servingTimer?.cancel();
    this.review();
    this.#handover.retire(undefined);
  }

  async #serve(request: LeaseRequest, deadlineMs: number): Promise<LeaseResult> {
    const { op, lease: id, token } = request;
    const reaper = this.review();
    if (reaper === undefined) {
      const { lifecycle } = this.#config.replica;
      throw isWriteFenced(lifecycle) ? readOnlyError(lifecycle.writeFence) : resharding();
    }
    const loading = reaper.whenLoaded();
    if (loading !== undefined) await loading;
    if (op === "grant") return await this.#grant(request, reaper, deadlineMs);
    // A renewal counts from its arrival, even if the confirmation is slow or fails.
    if (op === "renew") this.#restart(reaper.leases.get(id), token);
    await this.#confirm(reaper, deadlineMs);
    const lease = reaper.leases.get(id);
    if (lease === undefined || (lease.record.isClosed && op !== "revoke" && op !== "sweep")) {
      return { outcome: "lease_not_found" };
    }
    const { ttlMs, owner } = lease.record;
    // The keys of a lease from before authentication were attached without any check of permissions.
    const isOwn = op === "revoke" && token !== ""
      ? owner === token
      : mayUseLease(lease.record, token);
    if (!isOwn && (op === "renew" || request.isAdmin !== true)) {
      return { outcome: "lease_not_owned" };
    }
    const done = { outcome: "done", id, ttlMs, owner } as const;
    if (op === "revoke") {
      await this.#revoke(lease, reaper, deadlineMs);
      return { ...done, version: this.#config.replica.lastVersion };
    }
    // A close that is not committed may be lost with this leader. The caller asks again.
    if (lease.end !== undefined) throw askAgain();
    if (op === "sweep") return { ...done, keys: await reaper.sweep(lease) };
    if (op === "renew") {
      this.#config.counts.renewedCount++;
      return done;
    }
    const keys = await attachedKeys(id, { ...this.#config, deadlineMs });
    if (lease.end !== undefined || this.#reaper !== reaper) throw askAgain();
    const remainingMs = Math.floor(lease.deadlineMs - this.#config.clock.monotonicMs());
    const version = this.#config.replica.lastVersion;
    return { ...done, keys, version, remainingMs: Math.min(ttlMs, Math.max(0, remainingMs)) };
  }

  /** A timer that starts later than this call is at its full TTL anyway. */
  #restart(lease: LedLease | undefined, token: string): void {
    if (lease === undefined || !mayUseLease(lease.record, token)) return;
    lease.deadlineMs = this.#config.clock.monotonicMs() + lease.record.ttlMs;
    lease.isRenewed = true;
  }

  /** Waits until everything committed is applied, under the leadership of a reaper. */
  async #confirm(reaper: Reaper, deadlineMs: number): Promise<void> {
    const { group } = this.#config;
    if (!group.holdsLease()) await group.confirmRead({ deadlineMs });
    if (this.review() !== reaper) throw askAgain();
  }

  async #grant(
    { lease, token, ttlMs, tenant = "", isShared, request }: Extract<LeaseRequest, { op: "grant" }>,
    reaper: Reaper,
    deadlineMs: number,
  ): Promise<LeaseResult> {
    const { database, counts, mark } = this.#config;
    const limit = { countMax: leaseLimits.leaseCountMax, isShared: isShared === true };
    // This saves an entry. Only the log can decide among concurrent grants.
    const use = { usedCount: reaper.leases.size, ownCount: reaper.countOf(tenant) };
    const refusal = grantRefusal(limit, use);
    if (refusal !== undefined) return { outcome: refusal };
    const isChosen = isEtcdLease(lease);
    const action = isChosen ? "grant_id" : "grant";
    const mutations = [
      onLease({ action, lease, token, ttlMs, tenant, ...mark.version >= 20 && { limit } }),
    ];
    const result = await database.run(
      { kind: "transaction", checks: [], mutations, reads: [] },
      {
        deadlineMs,
        request: {
          id: Uint8Array.fromHex(request.id),
          fingerprint: Uint8Array.fromHex(request.fingerprint),
        },
      },
    );
    if (result.outcome === "refused") {
      const { reason } = result;
      const isFull = reason === "too_many_leases" || reason === "share_exceeded";
      return { outcome: isFull ? reason : "lease_exists" };
    }
    if (result.outcome !== "committed") return { outcome: "request_mismatch" };
    // The result may be that of an earlier attempt, and the holder counts from this one.
    const id = isChosen ? lease : leaseIdOf(lease, result.version);
    this.#restart(reaper.leases.get(id), token);
    await this.#confirm(reaper, deadlineMs);
    const granted = reaper.leases.get(id);
    if (granted === undefined || granted.record.isClosed) return { outcome: "lease_not_found" };
    if (granted.end !== undefined) throw askAgain();
    counts.grantedCount++;
    return { outcome: "done", id, ttlMs, owner: token, version: result.version };
  }

  async #revoke(lease: LedLease, reaper: Reaper, deadlineMs: number): Promise<void> {
    const { clock } = this.#config;
    const limitMs = Math.max(1, deadlineMs - clock.monotonicMs());
    await withTimeLimit(reaper.revoke(lease), { clock, limitMs });
    if (reaper.leases.get(lease.id) !== lease) return;
    throw new ShardError("outcome_unknown", "The keys of the lease are not deleted yet");
  }
}

function askAgain(): ConsensusError {
  return new ConsensusError("not_leader", "Cannot serve the lease: its state is changing");
}
