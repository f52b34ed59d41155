/**
 * Changes of the membership and of the leadership.
 *
 * A leader hands over by itself in two cases: before it closes, and when it cannot work though its messages
 * get through, because its machine takes nothing or its disk alone is slow. If the machine's data is
 * damaged, its owner decides: others may have damage as well, and only the owner can ask them.
 *
 * @module
 */
import { buggify } from "../../storage/env/mod.ts";
import type { StorageError } from "../../storage/log/mod.ts";
import { ConsensusError } from "../errors.ts";
import { slowSyncMs } from "../log/sync_latency.ts";
import {
  initialMembership,
  isSameList,
  isSameMembership,
  nextMembership,
  quorumValue,
  refusalOf,
} from "../raft/membership.ts";
import type { Membership, MembershipTarget, NodeId } from "../raft/types.ts";
import { MemberProbes } from "./member_probes.ts";
import type { GroupState } from "./state.ts";
import type { Waiter } from "./deadline_timer.ts";

/** A successor's disk must be this many times faster than that of a slow leader. */
const fasterFactor = 4;
/** Time for which it must stay faster. When all disks slow down, the members do not notice at the same time. */
const slowAloneMs = 1_000;

interface MembershipWaiter extends Waiter {
  readonly target: Membership;
  readonly term: number;
}

interface TransferWaiter extends Waiter {
  readonly target: NodeId;
}

/** Signs that a leader cannot work. */
export interface LeaderHealth {
  /** The error that keeps entries from being applied; undefined for none. */
  readonly applyFailure: StorageError | undefined;
  /** Start of the append in progress, on the monotonic clock; undefined for none. */
  readonly appendingSinceMs: number | undefined;
}

export class GroupChanges {
  readonly probes: MemberProbes;
  readonly #group: GroupState<unknown>;
  #membership: MembershipWaiter | undefined;
  #isConfirmingVoters = false;
  #transfer: TransferWaiter | undefined;
  #handedOverAtMs = -Infinity;
  #slowAlone: { readonly term: number; readonly sinceMs: number } | undefined;
  #stop: ConsensusError | undefined;

  constructor(group: GroupState<unknown>) {
    this.#group = group;
    this.probes = new MemberProbes(group);
  }

  /** See `RaftGroup.changeMembership`. */
  changeMembership(target: MembershipTarget, deadlineMs: number): Promise<void> {
    const { membership, isChanging } = this.#group.node;
    const refusal = this.#refusal();
    if (refusal !== undefined) return Promise.reject(refusal);
    if (this.#membership !== undefined || this.#isConfirmingVoters || isChanging) {
      return Promise.reject(refused("another change is in progress"));
    }
    const invalid = refusalOf(membership, target);
    if (invalid !== undefined) return Promise.reject(refused(invalid));
    // No quorum depends on learners.
    return isSameList(initialMembership(target).voters, membership.voters)
      ? this.#propose(target, deadlineMs)
      : this.#changeVoters(target, deadlineMs);
  }

  /** A membership takes effect when it is appended, and cannot be withdrawn, so its quorum must respond first. */
  async #changeVoters(target: MembershipTarget, deadlineMs: number): Promise<void> {
    const { node } = this.#group;
    const { term } = node;
    const joint = nextMembership(node.membership, target);
    const isEnough = (ids: readonly NodeId[]): boolean =>
      quorumValue(joint, (id) => Number(ids.includes(id))) === 1 &&
      joint.voters.some((id) => ids.includes(id) && !joint.witnesses.includes(id));
    this.#isConfirmingVoters = true;
    let responders: readonly NodeId[];
    try {
      responders = await this.probes.run({ deadlineMs, isEnough });
    } finally {
      this.#isConfirmingVoters = false;
    }
    const refusal = node.term === term ? this.#refusal() : notLeader();
    if (refusal !== undefined) throw refusal;
    if (isEnough(responders)) return await this.#propose(target, deadlineMs);
    const silent = [...new Set([...joint.voters, ...joint.votersOutgoing])]
      .filter((id) => !responders.includes(id));
    throw refused(`it would have no quorum, because node ${silent.join(", ")} did not respond`);
  }

  #propose(target: MembershipTarget, deadlineMs: number): Promise<void> {
    const { node, clock } = this.#group;
    const answer = node.changeMembership(target, clock.monotonicMs());
    if ("refused" in answer) return Promise.reject(refused(answer.refused));
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const { term } = answer;
    this.#membership = { target: initialMembership(target), term, deadlineMs, resolve, reject };
    this.#group.watchDeadlines();
    this.#group.run();
    return promise;
  }

  /** See `RaftGroup.transfer`. */
  transfer(target: NodeId, deadlineMs: number): Promise<void> {
    const { node, nodeId, clock } = this.#group;
    if (this.#stop !== undefined) return Promise.reject(this.#stop);
    // A leader that cannot apply the first entry of its term has all the more reason to go.
    if (node.role !== "leader") return Promise.reject(notLeader());
    if (target === nodeId) return Promise.resolve();
    if (this.#transfer !== undefined) {
      return Promise.reject(refused("another transfer is in progress"));
    }
    const answer = node.transfer(target, clock.monotonicMs());
    if (answer !== undefined) return Promise.reject(refused(answer.refused));
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#transfer = { target, deadlineMs, resolve, reject };
    this.#group.watchDeadlines();
    this.#group.run();
    return promise;
  }

  /** Hands over to the best voter, if one is ready. Never rejects. */
  async handOver(withinMs: number): Promise<void> {
    const { clock, logger, groupId } = this.#group;
    const [target] = this.successors();
    if (target === undefined || withinMs <= 0) return;
    try {
      await this.transfer(target, clock.monotonicMs() + withinMs);
    } catch (error) {
      logger.log("info", "hand_over_failed", { groupId, reason: String(error) });
    }
  }

  /** Hands over if this member leads and cannot work. Nobody waits for the outcome. */
  handOverIfStuck(nowMs: number, health: LeaderHealth): void {
    const { node, options, logger, groupId } = this.#group;
    if (node.role !== "leader" || node.transferTarget !== undefined) return;
    const faster = this.#fasterSuccessor(nowMs, nowMs - (health.appendingSinceMs ?? nowMs));
    const reason = faster === undefined ? this.#reasonToLeave(health) : "its disk syncs are slow";
    if (reason === undefined || nowMs < this.#handedOverAtMs + options.electionTimeoutMs) return;
    this.#handedOverAtMs = nowMs;
    const target = faster ?? this.successors().at(0);
    if (target === undefined) return;
    logger.log("warn", "hand_over", { groupId, target, reason });
    node.transfer(target, nowMs);
  }

  /** Answers the callers whose change is decided. */
  review(): void {
    if (this.#membership !== undefined) this.#reviewMembership(this.#membership);
    if (this.#transfer !== undefined) this.#reviewTransfer(this.#transfer);
  }

  /** Rejects the callers whose deadline has passed. Returns whether others wait. */
  expire(nowMs: number): boolean {
    this.review();
    if (this.#membership !== undefined && nowMs > this.#membership.deadlineMs) {
      this.#membership.reject(outcomeUnknown("its deadline has passed"));
      this.#membership = undefined;
    }
    if (this.#transfer !== undefined && nowMs > this.#transfer.deadlineMs) {
      this.#transfer.reject(
        new ConsensusError("deadline_exceeded", "Cannot transfer: the deadline has passed"),
      );
      this.#transfer = undefined;
    }
    return this.probes.review(nowMs) || this.#membership !== undefined ||
      this.#transfer !== undefined;
  }

  /** Rejects all callers, those to come too. */
  stop(error: ConsensusError): void {
    this.#stop = error;
    this.probes.stop(error);
    this.#membership?.reject(outcomeUnknown(error.message));
    this.#transfer?.reject(error);
    this.#membership = undefined;
    this.#transfer = undefined;
  }

  #reviewMembership(waiter: MembershipWaiter): void {
    const { node, machine } = this.#group;
    const isThere = isSameMembership(node.membership, waiter.target) &&
      machine.appliedIndex >= node.membershipIndex;
    if (isThere) waiter.resolve();
    else if (node.term === waiter.term && node.role === "leader") return;
    else waiter.reject(outcomeUnknown("the leadership was lost"));
    this.#membership = undefined;
  }

  #reviewTransfer(waiter: TransferWaiter): void {
    const { node } = this.#group;
    if (node.role === "leader") {
      if (node.transferTarget !== undefined) return;
      waiter.reject(refused(`node ${waiter.target} did not take over in time`));
    } else {
      if (node.leaderId === undefined) return;
      if (node.leaderId === waiter.target) waiter.resolve();
      else waiter.reject(refused(`node ${node.leaderId} leads instead`));
    }
    this.#transfer = undefined;
  }

  #refusal(): ConsensusError | undefined {
    if (this.#stop !== undefined) return this.#stop;
    return this.#group.isLeading ? undefined : notLeader();
  }

  #reasonToLeave(health: LeaderHealth): string | undefined {
    const { applyFailure } = health;
    const isStuck = applyFailure !== undefined && applyFailure.code !== "corruption";
    if (isStuck) return "its state machine cannot apply entries";
    if (buggify("leadership_given_up")) return "a simulation wants it";
    return undefined;
  }

  /**
   * Returns the voter that should take over because this leader's disk is slow and its own is not.
   *
   * @param pendingMs Age of the append in progress.
   */
  #fasterSuccessor(nowMs: number, pendingMs: number): NodeId | undefined {
    const { node, log, options } = this.#group;
    const isStalled = pendingMs >= options.stalledMs;
    const ownMs = log.syncLatency.sustainedMs;
    if (!isStalled && ownMs < slowSyncMs) {
      this.#slowAlone = undefined;
      return undefined;
    }
    const successors = this.successors();
    const faster = node.followers().filter(({ nodeId, syncMs, heardAtMs }) =>
      successors.includes(nodeId) && nowMs - heardAtMs < options.electionTimeoutMs &&
      (syncMs === undefined ? isStalled : fasterFactor * syncMs < ownMs)
    );
    if (faster.length === 0 || this.#slowAlone?.term !== node.term) this.#slowAlone = undefined;
    if (faster.length === 0) return undefined;
    this.#slowAlone ??= { term: node.term, sinceMs: nowMs };
    const isLasting = nowMs - this.#slowAlone.sinceMs >= slowAloneMs && pendingMs >= slowSyncMs / 2;
    if (!isStalled && !isLasting) return undefined;
    return faster.find(({ matchIndex }) => matchIndex > node.commitIndex)?.nodeId;
  }

  /**
   * Returns the sync latency that this leader's commits will wait for: its own, or that of the fastest quorum.
   */
  commitSyncMs(): number {
    const { node, nodeId, log, clock, options } = this.#group;
    const heardMs = clock.monotonicMs() - options.electionTimeoutMs;
    const alive = node.followers().filter(({ heardAtMs }) => heardAtMs >= heardMs);
    const syncMsOf = (id: NodeId) => alive.find((one) => one.nodeId === id)?.syncMs ?? Infinity;
    const quorumMs = -quorumValue(node.membership, (id) => id === nodeId ? 0 : -syncMsOf(id));
    const { lastMs } = log.syncLatency;
    // If only this disk is slow, it either recovers or the leader hands over.
    const isSlowAlone = lastMs > slowSyncMs &&
      this.successors().some((id) => fasterFactor * syncMsOf(id) < lastMs);
    return Math.max(isSlowAlone ? slowSyncMs : lastMs, Number.isFinite(quorumMs) ? quorumMs : 0);
  }

  /** Returns the data voters that follow closely, the one with the longest log first. */
  successors(): readonly NodeId[] {
    const { node } = this.#group;
    const { voters, witnesses } = node.membership;
    return node.followers()
      .filter(({ nodeId, state, isFull }) =>
        state === "replicate" && !isFull && voters.includes(nodeId) && !witnesses.includes(nodeId)
      )
      .sort((left, right) => right.matchIndex - left.matchIndex)
      .map(({ nodeId }) => nodeId);
  }
}

function notLeader(): ConsensusError {
  return new ConsensusError("not_leader", "Cannot change the group: this member is not the leader");
}

function refused(why: string): ConsensusError {
  return new ConsensusError("refused", `Cannot change the group: ${why}`);
}

function outcomeUnknown(why: string): ConsensusError {
  return new ConsensusError("outcome_unknown", `The outcome of the change is unknown: ${why}`);
}
