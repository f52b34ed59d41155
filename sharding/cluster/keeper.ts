/**
 * Brings the groups in line with the members table.
 *
 * Each node does so for the groups that it leads:
 *
 * ```
 * every group   changes its membership to that of the table, one step at a time
 *               hands the leadership over if its leader is draining, or has a wrong clock
 * meta group    replaces a dead voter by a learner, if the settings say so
 *               one shard: moves its leader to the node that leads the data, so that one node answers
 *               `GET /leader`
 * each shard    several shards: moves its leader to its own place among the voters with data
 *               hands it over if the shard is new, and serves on others before it does here
 * ```
 *
 * Shard n leads at place n among the voters with data, counted round. So all of them lead as many, and a node
 * that comes back gets its shards again. For a minute after an operator has moved the leaders they stay where
 * they are.
 *
 * Invariant: nothing here throws. The next look repeats a failed step.
 *
 * @module
 */
import type { FollowerStatus, Membership, MembershipTarget, NodeId } from "../../consensus/mod.ts";
import { buggify, type Timer } from "../../storage/env/mod.ts";
import type { Member } from "./member.ts";
import { isLeaderOrder, memberOfId, type MetaState } from "./meta_state.ts";
import { type AdminGroup, type ClusterParts, groupsOf, proposeMeta } from "./parts.ts";
import { idsOf } from "./shards_state.ts";

const lookMs = 200;
const workMsMax = 10_000;
/** Time before the meta group follows the leader of the data. */
const settledMs = 1_000;
/** Time between two moves of shards to their places. */
const spreadMs = 2_000;
/** Time for which the leaders stay where an operator has put them. */
const orderedMicros = 60_000_000;

/** Looks after the groups that a node leads. */
export class ClusterKeeper {
  readonly #parts: ClusterParts;
  #timer: Timer | undefined;
  #working: Promise<void> | undefined;
  #isStopped = false;
  /** The time of the last connection to each lost member. */
  readonly #lostSinceMs = new Map<NodeId, number>();
  #apartSinceMs = Infinity;
  #spreadAtMs = -Infinity;

  constructor(parts: ClusterParts) {
    this.#parts = parts;
  }

  start(): void {
    this.#arm();
  }

  /** Stops. Resolves once no work is running. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#working;
  }

  #arm(): void {
    if (this.#isStopped) return;
    this.#timer = this.#parts.clock.setTimer(lookMs, () => {
      this.#working = this.#look().finally(() => {
        this.#working = undefined;
        this.#arm();
      });
    });
  }

  async #look(): Promise<void> {
    const { metaGroup, logger } = this.#parts;
    this.#noteLost();
    if (buggify("keeper_idle")) return;
    for (const group of groupsOf(this.#parts)) {
      if (!group.isLeader || this.#isStopped) continue;
      try {
        await this.#keep(group);
      } catch (error) {
        if (this.#isStopped) return;
        logger.log("info", "keeper_failed", { groupId: group.groupId, reason: String(error) });
      }
    }
    try {
      if (metaGroup.isLeader && !this.#isStopped) await this.#replaceDead();
    } catch (error) {
      logger.log("info", "keeper_failed", { groupId: metaGroup.groupId, reason: String(error) });
    }
  }

  async #keep(group: AdminGroup): Promise<void> {
    const { machine, metaGroup, identity, clock, time } = this.#parts;
    const { members, removedIds, clusterId } = machine.state;
    // The table is empty until the cluster is created.
    if (clusterId === "") return;
    const deadlineMs = clock.monotonicMs() + workMsMax;
    const target = planMembership({
      members,
      removedIds,
      membership: group.membership,
      followers: group.followers(),
      lastIndex: group.statistics().lastIndex,
      isMeta: group === metaGroup,
    });
    if (target !== undefined && !group.isChanging) {
      return await group.changeMembership(target, { deadlineMs });
    }
    const own = members.find(({ nodeId }) => nodeId === identity.nodeId);
    if (own?.isDraining === true || time.isOff) {
      const heir = this.bestVoter(group);
      // Another one with a wrong clock would hand over again.
      const isOfUse = heir !== undefined && (own?.isDraining === true || time.isSound(heir));
      if (isOfUse) await group.transfer(heir, { deadlineMs });
      return;
    }
    if (this.#parts.comingGroups?.includes(group)) return await this.#yield(group, deadlineMs);
    const isOnly = this.#parts.dataGroups.length === 1;
    if (group === metaGroup && isOnly) await this.#follow(deadlineMs);
    if (group !== metaGroup && !isOnly) await this.#spread(group, deadlineMs);
  }

  /** Hands a new shard to a node on which it serves. This one lacks others, and would take no writes. */
  async #yield(group: AdminGroup, deadlineMs: number): Promise<void> {
    const { machine: { state }, channel } = this.#parts;
    if (!idsOf(state.shards?.current ?? []).includes(group.groupId)) return;
    const { voters, witnesses } = group.membership;
    for (const { nodeId } of group.followers()) {
      const mayLead = voters.includes(nodeId) && !witnesses.includes(nodeId);
      if (!mayLead || !channel.isConnected(nodeId)) continue;
      if (await this.#parts.isSoundAt(group, nodeId)) {
        return await group.transfer(nodeId, { deadlineMs });
      }
    }
  }

  /** Returns the best next leader: connected, not draining, with a sound clock and the most entries. */
  bestVoter(group: AdminGroup): NodeId | undefined {
    const { machine, channel, identity, time } = this.#parts;
    const soundness = (nodeId: NodeId) => time.isSound(nodeId) ? 1 : 0;
    const { voters, witnesses } = group.membership;
    const candidates = group.followers().filter(({ nodeId }) => {
      const member = machine.state.members.find((other) => other.nodeId === nodeId);
      return nodeId !== identity.nodeId && voters.includes(nodeId) && !witnesses.includes(nodeId) &&
        channel.isConnected(nodeId) && member?.isDraining !== true &&
        member?.role === "data";
    });
    candidates.sort((left, right) =>
      soundness(right.nodeId) - soundness(left.nodeId) || right.matchIndex - left.matchIndex
    );
    return candidates.at(0)?.nodeId;
  }

  /** Moves the meta leadership to the node that leads the data. */
  async #follow(deadlineMs: number): Promise<void> {
    const { metaGroup, dataGroups, identity, machine, channel, clock } = this.#parts;
    const leaderId = dataGroups.at(0)?.leaderId;
    const member = machine.state.members.find(({ nodeId }) => nodeId === leaderId);
    const isApart = leaderId !== undefined && leaderId !== identity.nodeId &&
      channel.isConnected(leaderId) && member?.role === "data" && !member.isDraining &&
      metaGroup.membership.voters.includes(leaderId);
    const nowMs = clock.monotonicMs();
    if (!isApart) this.#apartSinceMs = Infinity;
    else if (this.#apartSinceMs === Infinity) this.#apartSinceMs = nowMs;
    if (!isApart || nowMs - this.#apartSinceMs < settledMs) return;
    this.#apartSinceMs = Infinity;
    await metaGroup.transfer(leaderId, { deadlineMs });
  }

  /** Moves the leadership of a shard to its place. */
  async #spread(group: AdminGroup, deadlineMs: number): Promise<void> {
    const { dataGroups, machine: { state }, identity, channel, clock, time } = this.#parts;
    const nowMs = clock.monotonicMs();
    // A split or a merge would begin anew under another leader.
    if (state.shards?.job !== undefined || nowMs - this.#spreadAtMs < spreadMs) return;
    const { voters } = group.membership;
    const leaders = voters.filter((nodeId) => memberOfId(state, nodeId)?.role === "data");
    const target = leaders.at(dataGroups.indexOf(group) % leaders.length);
    if (target === undefined || target === identity.nodeId) return;
    const { lastIndex } = group.statistics();
    const isReady = channel.isConnected(target) && time.isSound(target) &&
      memberOfId(state, target)?.isDraining === false &&
      group.followers().some((follower) =>
        follower.nodeId === target && !follower.isFull && isAbreast(follower, lastIndex)
      );
    if (!isReady || wasOrdered(state, clock.wallMicros())) return;
    this.#spreadAtMs = nowMs;
    if (await this.#parts.isSoundAt(group, target)) await group.transfer(target, { deadlineMs });
  }

  #noteLost(): void {
    const { machine, channel, identity, clock } = this.#parts;
    const nowMs = clock.monotonicMs();
    for (const { nodeId } of machine.state.members) {
      const isThere = nodeId === identity.nodeId || channel.isConnected(nodeId);
      if (isThere) this.#lostSinceMs.delete(nodeId);
      else if (!this.#lostSinceMs.has(nodeId)) this.#lostSinceMs.set(nodeId, nowMs);
    }
  }

  /** Replaces a voter that was dead for too long by a learner. */
  async #replaceDead(): Promise<void> {
    const { machine, clock, channel } = this.#parts;
    const { members, settings: { autoReplaceAfterMs } } = machine.state;
    if (autoReplaceAfterMs === 0) return;
    const nowMs = clock.monotonicMs();
    const dead = members.find(({ nodeId, role, isExpected }) =>
      role === "data" && !isExpected &&
      nowMs - (this.#lostSinceMs.get(nodeId) ?? Infinity) >= autoReplaceAfterMs
    );
    const spare = members.find(({ nodeId, role, isExpected, isDraining }) =>
      role === "learner" && !isExpected && !isDraining && channel.isConnected(nodeId)
    );
    if (dead === undefined || spare === undefined) return;
    const seconds = Math.round(autoReplaceAfterMs / 1_000);
    const reason = `${dead.name} was not heard for ${seconds} s; ${spare.name} takes its place`;
    await proposeMeta(
      this.#parts,
      { kind: "replace", nodeId: dead.nodeId, spareId: spare.nodeId, reason },
      { deadlineMs: nowMs + workMsMax },
    );
  }
}

/** The facts for the next step of a membership. */
export interface PlanInput {
  readonly members: readonly Member[];
  /** Removed ids. An id in neither list is not known yet, and stays. */
  readonly removedIds: readonly NodeId[];
  readonly membership: Membership;
  readonly followers: readonly FollowerStatus[];
  readonly lastIndex: number;
  /** True for the meta group: there a witness holds everything, and a router is a learner. */
  readonly isMeta: boolean;
}

/** Entries that a learner may lack when it becomes a voter, and a voter when it becomes the leader. */
const catchUpEntryCount = 1_000;

/** Returns the next membership, or `undefined` if nothing is to change or a change is running. */
export function planMembership(input: PlanInput): MembershipTarget | undefined {
  const { members, membership, removedIds, isMeta } = input;
  if (membership.votersOutgoing.length > 0 || membership.voters.length === 0) return undefined;
  const voters = new Set<NodeId>();
  const learners = new Set<NodeId>();
  const isKnown = (nodeId: NodeId) => members.some((member) => member.nodeId === nodeId);
  for (const nodeId of [...membership.voters, ...membership.learners]) {
    // A member that is not in this node's table yet.
    if (isKnown(nodeId) || removedIds.includes(nodeId)) continue;
    (membership.voters.includes(nodeId) ? voters : learners).add(nodeId);
  }
  const witnesses = new Set(membership.witnesses.filter((nodeId) => voters.has(nodeId)));
  for (const { nodeId, role, isExpected } of members) {
    if (isExpected || (role === "router" && !isMeta)) continue;
    const isVoter = role === "data" || role === "witness";
    const votes = isVoter && (membership.voters.includes(nodeId) || hasCaughtUp(nodeId, input));
    (votes ? voters : learners).add(nodeId);
    if (votes && role === "witness" && !isMeta) witnesses.add(nodeId);
  }
  if (![...voters].some((nodeId) => !witnesses.has(nodeId))) return undefined;
  const target = {
    voters: sorted(voters),
    learners: sorted(learners),
    witnesses: sorted(witnesses),
  };
  const isSame = equal(target.voters, membership.voters) &&
    equal(target.learners, membership.learners) && equal(target.witnesses, membership.witnesses);
  return isSame ? undefined : target;
}

function hasCaughtUp(nodeId: NodeId, { followers, membership, lastIndex }: PlanInput): boolean {
  if (!membership.learners.includes(nodeId)) return false;
  const status = followers.find((follower) => follower.nodeId === nodeId);
  return status !== undefined && isAbreast(status, lastIndex);
}

function isAbreast({ state, matchIndex }: FollowerStatus, lastIndex: number): boolean {
  return state === "replicate" && matchIndex + catchUpEntryCount >= lastIndex;
}

/** Returns whether an operator has just moved all leaders. */
function wasOrdered({ events }: MetaState, nowMicros: number): boolean {
  const order = events.findLast(isLeaderOrder);
  return order !== undefined && Math.abs(nowMicros - order.atMicros) < orderedMicros;
}

function sorted(ids: ReadonlySet<NodeId>): NodeId[] {
  return [...ids].sort((left, right) => left - right);
}

function equal(left: readonly NodeId[], right: readonly NodeId[]): boolean {
  return left.length === right.length && left.every((nodeId, place) => nodeId === right[place]);
}
