/**
 * Decides what the leader of a group does next, as a pure function.
 *
 * @module
 */
import type { MembershipTarget, NodeId } from "../../../consensus/mod.ts";
import { memberOfId } from "../../../sharding/cluster/state/meta_state.ts";
import { idsOf } from "../../../sharding/cluster/state/shards_state.ts";
import { hasOnlyPlacedReplicas } from "../../../sharding/placement/admission.ts";
import type { Action, Check, Transfer, TransferCause } from "./keeper_actions.ts";
import type { GroupFacts } from "./keeper_facts.ts";
import {
  bestSuccessor,
  canTakeShard,
  hasSlowDisk,
  preferredLeader,
  reachableVoters,
} from "./leader_candidates.ts";
import {
  isInTheWay,
  type PlanInput,
  planMembership,
  withReachableQuorum,
} from "./membership_plan.ts";

/** Time for which a leader must be stable before other groups follow it. */
const settleMs = 1_000;
/** Time for which a new shard keeps its leader, so that requests which waited for the cutover do not wait again. */
const newShardMs = 5_000;
/** The share of its shards that a node moves to their preferred leaders in one period of `keeper_history.ts`. */
const transferShareMax = 1 / 8;

const none: Action = { kind: "none" };

/**
 * Returns the result of the first rule that applies. A rule returns undefined to pass to the next one, or `none` to
 * leave the group alone in this round.
 */
export function nextAction(facts: GroupFacts): Action | Check {
  if (!isManaged(facts)) return none;
  return reconcileMembership(facts) ??
    continueMove(facts) ??
    leaveLostStorage(facts) ??
    leaveUnfitNode(facts) ??
    leaveUnservedShard(facts) ??
    followOnlyShard(facts) ??
    leaveWitness(facts) ??
    moveToPreferredLeader(facts) ??
    none;
}

/** Tells whether the meta group's state describes the group. */
function isManaged({ kind, state, placement }: GroupFacts): boolean {
  if (state.clusterId === "") return false;
  // A placed shard has no record after its split or merge, and until a restarted node has caught up.
  return kind === "meta" || placement !== undefined || state.shards?.replicaCount === undefined;
}

/** Takes one step towards the membership that the meta group prescribes. */
function reconcileMembership(facts: GroupFacts): Action | Check | undefined {
  const { kind, selfId, state, membership, reachableIds } = facts;
  if (facts.isChanging) return undefined;
  const planned = planMembership(planInput(facts));
  if (planned === undefined) return undefined;

  const { voters, learners } = membership;
  const addedIds = planned.learners.filter((id) => !voters.includes(id) && !learners.includes(id));
  if (kind !== "meta" && addedIds.length > 0 && facts.admittedIds === undefined) {
    return { kind: "check_admission", nodeIds: addedIds };
  }

  // Without a reachable majority of the new voters, the change would only time out.
  const isReachable = (nodeId: NodeId): boolean => reachableIds.includes(nodeId);
  const target = withReachableQuorum(planned, { membership, isReachable });
  if (target === undefined) return undefined;

  // An outdated placement would undo a finished move, and leave too few replicas for a while.
  if (dropsShardVoter(facts, target) && facts.isPlacementCurrent !== true) {
    if (facts.isPlacementCurrent === undefined) return { kind: "check_placement" };
    if (!state.removedIds.includes(selfId)) return none;
    return transfer("removed", bestSuccessor(facts)) ?? none;
  }

  // Unlike the demotion of a leader, a transfer fails no request.
  const isDemoted = facts.chosen !== undefined && target.learners.includes(selfId);
  const successorId = isDemoted ? bestSuccessor(facts, target.voters) : undefined;
  return transfer("demoted", successorId) ?? { kind: "change_membership", target };
}

/** Tells whether a shard would lose a voter that is still a member, because of its placement or its zone. */
function dropsShardVoter(facts: GroupFacts, target: MembershipTarget): boolean {
  const { kind, placement, chosen, membership, state } = facts;
  if (kind === "meta" || (placement === undefined && chosen === undefined)) return false;
  return membership.voters
    .some((nodeId) => !target.voters.includes(nodeId) && !state.removedIds.includes(nodeId));
}

/** Takes the steps of a replica move that are not membership changes. */
function continueMove(facts: GroupFacts): Action | undefined {
  const { selfId, state, placement, membership } = facts;
  if (placement?.before === undefined) return undefined;
  const successorId = bestSuccessor(facts);
  // A leader cannot swap itself for the new replica in its zone or on its machine.
  if (successorId !== undefined && !facts.isUnverified && isInTheWay(planInput(facts))) {
    return transfer("replica_swap", successorId);
  }

  // Once all placed nodes vote, a leader among them finishes the move. Any other leader transfers to one of them.
  const nodeIds = placement.nodes.filter((nodeId) => !state.removedIds.includes(nodeId));
  if (!nodeIds.every((nodeId) => membership.voters.includes(nodeId))) return undefined;
  if (nodeIds.includes(selfId)) {
    const isComplete = hasOnlyPlacedReplicas(facts, { nodes: placement.nodes, state });
    return isComplete ? { kind: "finish_move", placement } : undefined;
  }
  const isStaying = successorId !== undefined && nodeIds.includes(successorId);
  return isStaying ? transfer("replica_moved", successorId) : undefined;
}

/** Tries once, because the other nodes may have lost their files too. The next write ends the leadership anyway. */
function leaveLostStorage(facts: GroupFacts): Action | undefined {
  if (!facts.cannotStore || facts.hasTriedStorageTransfer) return undefined;
  return transfer("storage_lost", bestSuccessor(facts));
}

/** Gives up the group if this node is draining, or its clock is skewed. */
function leaveUnfitNode(facts: GroupFacts): Action | undefined {
  if (memberOfId(facts.state, facts.selfId)?.isDraining) {
    return transfer("draining", bestSuccessor(facts)) ?? none;
  }
  if (!facts.isClockSkewed) return undefined;
  const successorId = bestSuccessor(facts);
  // A successor with a skewed clock would pass the leadership on again.
  if (successorId === undefined || facts.skewedIds.includes(successorId)) return none;
  return transfer("clock_skewed", successorId);
}

/** After the cutover, a new shard accepts no writes under a leader on which it does not serve. */
function leaveUnservedShard(facts: GroupFacts): Action | undefined {
  if (facts.kind !== "new_shard") return undefined;
  if (!idsOf(facts.state.shards?.current ?? []).includes(facts.groupId)) return none;
  const candidateIds = reachableVoters(facts).map(({ nodeId }) => nodeId);
  return { kind: "transfer", cause: "not_serving", candidateIds, requiresHealthyReplica: true };
}

/** With one shard, one node leads both groups, so that `GET /leader` identifies the node that takes the writes. */
function followOnlyShard(facts: GroupFacts): Action | undefined {
  const leaderId = facts.onlyShard?.leaderId;
  if (facts.kind !== "meta" || leaderId === undefined || leaderId === facts.selfId) {
    return undefined;
  }
  const member = memberOfId(facts.state, leaderId);
  const canLead = member?.role === "data" && !member.isDraining &&
    facts.membership.voters.includes(leaderId) && facts.reachableIds.includes(leaderId) &&
    !hasSlowDisk(facts, leaderId);
  if (!canLead) return undefined;
  if (facts.followWaitMs < settleMs) return { kind: "wait_to_follow" };
  return transfer("follow_shard", leaderId);
}

/** Shards cannot gather on a meta leader that is a witness. */
function leaveWitness(facts: GroupFacts): Action | undefined {
  if (facts.kind !== "meta" || !facts.areLeadersTogether) return undefined;
  if (memberOfId(facts.state, facts.selfId)?.role !== "witness") return undefined;
  const successorId = bestSuccessor(facts);
  const isFit = successorId !== undefined && !facts.skewedIds.includes(successorId) &&
    !hasSlowDisk(facts, successorId);
  return isFit ? transfer("witness", successorId) : undefined;
}

/** Moves one of several shards to the node that the leader layout assigns to it. */
function moveToPreferredLeader(facts: GroupFacts): Action | undefined {
  if (facts.kind !== "shard" || facts.onlyShard !== undefined) return undefined;
  if (facts.areLeadersPinned || facts.sinceCutoverMs < newShardMs) return undefined;
  // A split or merge would restart under another leader.
  if (facts.state.shards?.job?.sources.includes(facts.groupId)) return undefined;
  if (facts.preferredTransferCount >= transferShareMax * facts.localShardCount) return undefined;
  if (facts.areLeadersTogether && facts.metaLeaderKnownMs < settleMs) return undefined;
  const leaderId = preferredLeader(facts);
  if (leaderId === undefined || !canTakeShard(facts, leaderId)) return undefined;
  return {
    kind: "transfer",
    cause: "preferred_leader",
    candidateIds: [leaderId],
    requiresHealthyReplica: true,
  };
}

function planInput(facts: GroupFacts): PlanInput {
  const { selfId, state: { members, removedIds }, placement, followers, reachableIds } = facts;
  return {
    members,
    removedIds,
    membership: facts.membership,
    followers: placement === undefined
      ? followers
      : followers.filter(({ nodeId }) => reachableIds.includes(nodeId)),
    lastIndex: facts.lastIndex,
    isMeta: facts.kind === "meta",
    placed: placement && { nodes: placement.nodes, leaderId: selfId, isUnread: facts.isUnverified },
    chosen: facts.chosen,
    admitted: facts.admittedIds,
    needed: facts.retainedIds,
  };
}

/** Returns a transfer to one node, or undefined without a node. */
function transfer(cause: TransferCause, nodeId: NodeId | undefined): Transfer | undefined {
  return nodeId === undefined ? undefined : { kind: "transfer", cause, candidateIds: [nodeId] };
}
