/**
 * Chooses the next leader of a group, as pure functions.
 *
 * @module
 */
import { type FollowerStatus, type NodeId, slowSyncMs } from "../../../consensus/mod.ts";
import { memberOfId } from "../../../sharding/cluster/state/meta_state.ts";
import { leadersOf } from "../../../sharding/placement/placement.ts";
import type { GroupFacts, GroupStatus } from "./keeper_facts.ts";
import { isAbreast } from "./membership_plan.ts";

/** Returns the connected followers that Raft allows to lead. */
export function reachableVoters(
  { followers, membership: { voters, witnesses }, reachableIds }: GroupStatus,
): FollowerStatus[] {
  return followers.filter(({ nodeId }) =>
    voters.includes(nodeId) && !witnesses.includes(nodeId) && reachableIds.includes(nodeId)
  );
}

/**
 * Returns the best successor among the connected data nodes that are not draining. It prefers a correct clock, then a
 * node that keeps the shard, then the longest log.
 */
export function bestSuccessor(
  group: GroupStatus,
  among: readonly NodeId[] = group.membership.voters,
): NodeId | undefined {
  const candidates = reachableVoters(group).filter(({ nodeId }) => {
    const member = memberOfId(group.state, nodeId);
    return among.includes(nodeId) && member?.role === "data" && !member.isDraining;
  });
  const hasCorrectClock = ({ nodeId }: FollowerStatus): number =>
    Number(!group.skewedIds.includes(nodeId));
  const keepsShard = ({ nodeId }: FollowerStatus): number =>
    Number(group.placement?.nodes.includes(nodeId) === true);
  candidates.sort((left, right) =>
    hasCorrectClock(right) - hasCorrectClock(left) ||
    keepsShard(right) - keepsShard(left) ||
    right.matchIndex - left.matchIndex
  );
  return candidates.at(0)?.nodeId;
}

/**
 * Returns the node that the leader layout assigns to a shard. If leaders are together, that is the meta group's leader.
 * If they are spread, the placement names it, or else the shards take the data voters in turn.
 */
export function preferredLeader(facts: GroupFacts): NodeId | undefined {
  const { state, membership, metaLeaderId } = facts;
  const dataVoters = membership.voters.filter((id) => memberOfId(state, id)?.role === "data");
  if (facts.areLeadersTogether) return dataVoters.find((nodeId) => nodeId === metaLeaderId);
  return leadersOf(state).get(facts.groupId) ?? dataVoters.at(facts.shardIndex % dataVoters.length);
}

/** Tells whether a follower is healthy enough for a transfer that only balances the load. */
export function canTakeShard(group: GroupStatus, nodeId: NodeId): boolean {
  const follower = reachableVoters(group).find((one) => one.nodeId === nodeId);
  return follower !== undefined && !follower.isFull && isAbreast(follower, group.lastIndex) &&
    memberOfId(group.state, nodeId)?.isDraining === false &&
    !group.skewedIds.includes(nodeId) && !hasSlowDisk(group, nodeId);
}

/** Tells whether a follower reports slow syncs. Moving a leader there would stop writes for seconds. */
export function hasSlowDisk({ followers }: GroupStatus, nodeId: NodeId): boolean {
  return (followers.find((one) => one.nodeId === nodeId)?.syncMs ?? 0) >= slowSyncMs;
}
