/**
 * Passes the deadlines of leases on when the leadership of a healthy shard moves, as balancing makes it do.
 *
 * Without it, each move would give abandoned leases another full TTL. It is only an optimization: after any failure,
 * the new leader keeps its fresh timers.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import type { Clock, Timer } from "../../../storage/env/mod.ts";
import type { DataGroup } from "../replica/leadership.ts";
import { type GroupCalls, jsonKind } from "../rpc/group_calls.ts";
import type { Reaper } from "./reaper.ts";

/** Dependencies of a {@linkcode Handover}. */
export interface HandoverConfig {
  readonly nodeId: NodeId;
  readonly group: DataGroup;
  readonly calls: GroupCalls;
  readonly clock: Clock;
}

type Remaining = readonly [id: string, remainingMs: number];

/** Asks for the deadlines of the leader of a term. */
const handoverCall = jsonKind<number, Remaining[]>("client_lease_handover", { isForMembers: true });

/** A leader that has not had a quorum for longer has been through an outage. It checks once a second. */
const healthyMsMax = 1_500;
const callMsMax = 1_000;
/** Time for the renewals that the move has delayed. */
const graceMs = 500;
const leaseCountMax = 20_000;

/** Both sides of the handover, for one shard on this node. */
export class Handover {
  readonly #config: HandoverConfig;
  #formerLeaderId: NodeId | undefined;
  #retired: Reaper | undefined;
  #timer: Timer | undefined;

  constructor(config: HandoverConfig) {
    this.#config = config;
    config.calls.handle(handoverCall, config.group, (term) => Promise.resolve(this.#answer(term)));
  }

  /** Notes which other node leads. */
  noteLeader(): void {
    const { nodeId, group: { leaderId } } = this.#config;
    if (leaderId !== nodeId && leaderId !== undefined) this.#formerLeaderId = leaderId;
  }

  /** Keeps the deadlines of a stopped reaper for a moment. Without one, forgets them. */
  retire(reaper: Reaper | undefined): void {
    this.#timer?.cancel();
    this.#retired = reaper?.leases.size ? reaper : undefined;
    if (this.#retired === undefined) return;
    this.#timer = this.#config.clock.setTimer(healthyMsMax, () => this.#retired = undefined);
  }

  /** Gives a new reaper the deadlines of the previous leader, if that answers at once. Rejects only for a bug. */
  async adopt(reaper: Reaper): Promise<void> {
    const { calls, group, clock } = this.#config;
    const nodeId = this.#formerLeaderId;
    this.#formerLeaderId = undefined;
    if (nodeId === undefined) return;
    const deadlineMs = clock.monotonicMs() + callMsMax;
    try {
      await reaper.whenLoaded();
      if (reaper.leases.size === 0) return;
      const call = { kind: handoverCall, group, question: reaper.term - 1 };
      const leases = await calls.atNode(nodeId, call, { deadlineMs });
      const nowMs = clock.monotonicMs();
      if (nowMs > deadlineMs) return;
      for (const [id, leftMs] of leases) reaper.shorten(id, nowMs + Math.max(leftMs, graceMs));
    } catch {
      // Without the remaining times, the leases only last longer.
    }
  }

  #answer(term: number): Remaining[] {
    const { group, clock } = this.#config;
    const reaper = this.#retired;
    const nowMs = clock.monotonicMs();
    // In the same term, this node could start another reaper and renew again.
    if (reaper?.term !== term || group.term <= term) return [];
    if (nowMs - reaper.confirmedAtMs > healthyMsMax) return [];
    return [...reaper.leases.values()]
      .sort((left, right) => left.deadlineMs - right.deadlineMs).slice(0, leaseCountMax)
      .map(({ id, deadlineMs }) => [id, Math.ceil(deadlineMs - nowMs)]);
  }
}
