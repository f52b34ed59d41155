/**
 * The facts on which the keeper decides about one group, and the functions that gather them.
 *
 * @module
 */
import type { FollowerStatus, Membership, NodeId } from "../../../consensus/mod.ts";
import { type AdminGroup, placedGroupsOf, shardGroupsOf } from "../../../sharding/cluster/parts.ts";
import { memberOfName, type MetaState } from "../../../sharding/cluster/state/meta_state.ts";
import { type Placement, recordsOf } from "../../../sharding/cluster/state/shards_state.ts";
import type { AdmissionParts } from "../../../sharding/placement/admission.ts";
import { recentOrder } from "../../../sharding/placement/leader_layout.ts";
import type { RecoveryParts } from "../../../sharding/placement/shard_recovery.ts";
import { isAbreast, type PlanInput } from "./membership_plan.ts";
import { chooseMetaVoters, expectedMetaVoters, isReachable } from "./voter_choice.ts";

/** What the keeper uses of a node. */
export type KeeperParts = AdmissionParts & RecoveryParts & {
  readonly replicas: {
    /** True if this node has lost files. */
    readonly cannotStore: boolean;
    /** Tells whether a scrub for this occasion has found the local replica intact. Begins one if none has run. */
    isScrubbed(group: AdminGroup, occasion: string): boolean;
    /** Asks another member whether its replica is intact and serves. Returns false without a response. */
    isSoundAt(group: AdminGroup, nodeId: NodeId): Promise<boolean>;
  };
};

/** A Raft group, as this node sees it now. */
export interface GroupStatus {
  readonly selfId: NodeId;
  readonly groupId: number;
  /** The meta group's state. All decisions of one step use the same, because the checks confirm it. */
  readonly state: Pick<MetaState, "clusterId" | "members" | "removedIds" | "shards">;
  /** Undefined for the meta group, and for a shard that is on every data node. */
  readonly placement?: Placement;
  readonly membership: Membership;
  /** A membership change is in progress. */
  readonly isChanging: boolean;
  readonly followers: readonly FollowerStatus[];
  readonly lastIndex: number;
  /** This node, and the voters and learners that are connected to it. */
  readonly reachableIds: readonly NodeId[];
  /** The voters whose clocks disagree with the cluster's time. */
  readonly skewedIds: readonly NodeId[];
}

/** What the keeper remembers of earlier rounds (`keeper_history.ts`). */
export interface HistoryFacts {
  /** Time for which the meta group's current leader has been known. */
  readonly metaLeaderKnownMs: number;
  /** Time for which the meta group has waited to follow the leader of the only shard. */
  readonly followWaitMs: number;
  /** Time since the shard was last seen as the target of a split or merge; `Infinity` if never. */
  readonly sinceCutoverMs: number;
  /** Attempts of the current period to move shards to their preferred leaders. */
  readonly preferredTransferCount: number;
  /** This node has already tried to transfer the group because it has lost files. */
  readonly hasTriedStorageTransfer: boolean;
}

/** The results of the checks that a decision has asked for. Each is undefined until then. */
export interface CheckResults {
  /** The nodes that may be added to the shard. */
  readonly admittedIds?: readonly NodeId[];
  /** The meta group's leader has confirmed that `state` has the latest placement. */
  readonly isPlacementCurrent?: boolean;
}

/** The input of `nextAction`: plain data about a group that this node leads. */
export interface GroupFacts extends GroupStatus, HistoryFacts, CheckResults {
  /** A `new_shard` is the target of a split or merge, and does not serve on this node yet. */
  readonly kind: "meta" | "shard" | "new_shard";
  /** Set if the voters are chosen by zone. */
  readonly chosen?: PlanInput["chosen"];
  /** Removed members that stay in the meta group as learners. */
  readonly retainedIds: readonly NodeId[];
  /** The shard is moving, and this node has not verified its replica yet. The old ones may be the only intact ones. */
  readonly isUnverified: boolean;
  /** This node has lost files, and stores nothing. */
  readonly cannotStore: boolean;
  /** This node's clock disagrees with the cluster's time. */
  readonly isClockSkewed: boolean;
  /** Set if the cluster has one shard. */
  readonly onlyShard?: { readonly leaderId: NodeId | undefined };
  /** The shards are to be led by the meta group's leader, instead of being spread (`leader_layout.ts`). */
  readonly areLeadersTogether: boolean;
  readonly metaLeaderId: NodeId | undefined;
  /** An operator has just moved all leaders. */
  readonly areLeadersPinned: boolean;
  /** The position of the shard among those on this node, and their number. */
  readonly shardIndex: number;
  readonly localShardCount: number;
}

/** The inputs of {@linkcode gatherFacts} that do not come from the node's parts. */
export interface FactSources {
  readonly history: HistoryFacts;
  readonly areLeadersTogether: boolean;
  /** The time of the last connection to each unreachable member. */
  readonly lostSinceMs: ReadonlyMap<NodeId, number>;
}

/** Time after which a learner takes the vote of an unreachable node. */
const voterLostMs = 10_000;

/** Returns the facts about a group. If the shard is moving, this also starts the verification of its replica. */
export function gatherFacts(
  parts: KeeperParts,
  group: AdminGroup,
  { history, areLeadersTogether, lostSinceMs }: FactSources,
): GroupFacts {
  const { machine: { state }, metaGroup, dataGroups, comingGroups, clock, time } = parts;
  const status = groupStatus(parts, group, state);
  const { placement } = status;
  const isMeta = group === metaGroup;
  const shards = shardGroupsOf(parts);
  return {
    ...status,
    ...history,
    kind: isMeta ? "meta" : comingGroups?.includes(group) ? "new_shard" : "shard",
    chosen: placement === undefined ? chosenVoters(parts, group, lostSinceMs) : undefined,
    retainedIds: isMeta ? removedVotersOfShards(parts) : [],
    isUnverified: placement?.before !== undefined &&
      !parts.replicas.isScrubbed(group, `move ${placement.revision}`),
    cannotStore: parts.replicas.cannotStore,
    isClockSkewed: time.isOff,
    onlyShard: shards.length === 1 ? { leaderId: shards[0].leaderId } : undefined,
    areLeadersTogether,
    metaLeaderId: metaGroup.leaderId,
    areLeadersPinned: recentOrder(state, clock.wallMicros()) !== undefined,
    shardIndex: dataGroups.indexOf(group),
    localShardCount: dataGroups.length,
  };
}

/** Returns the current status of a group, with a given state of the meta group. */
export function groupStatus(
  parts: KeeperParts,
  group: AdminGroup,
  state: GroupStatus["state"],
): GroupStatus {
  const { groupId, membership, isChanging } = group;
  const { voters, learners } = membership;
  const records = state.shards === undefined ? [] : recordsOf(state.shards);
  return {
    selfId: parts.identity.nodeId,
    groupId,
    state,
    placement: records.find((record) => record.groupId === groupId)?.placement,
    membership,
    isChanging,
    followers: group.followers(),
    lastIndex: group.statistics().lastIndex,
    reachableIds: [...voters, ...learners].filter((nodeId) => isReachable(parts, nodeId)),
    skewedIds: voters.filter((nodeId) => !parts.time.isSound(nodeId)),
  };
}

/** Returns the voters that a group on every data node is to have, if they are chosen by zone. */
function chosenVoters(
  parts: KeeperParts,
  group: AdminGroup,
  lostSinceMs: FactSources["lostSinceMs"],
): PlanInput["chosen"] {
  const { metaGroup, machine: { state: { members } }, identity } = parts;
  const voters = group === metaGroup ? metaVoters(parts, lostSinceMs) : shardVoters(parts);
  return voters && {
    voters,
    reachable: members.map(({ nodeId }) => nodeId).filter((id) => isReachable(parts, id)),
    leaderId: identity.nodeId,
  };
}

function metaVoters(
  parts: KeeperParts,
  lostSinceMs: FactSources["lostSinceMs"],
): readonly NodeId[] | undefined {
  const { metaGroup, machine: { state }, clock } = parts;
  const isAvailable = (nodeId: NodeId): boolean => {
    if (metaGroup.membership.voters.includes(nodeId)) {
      return clock.monotonicMs() - (lostSinceMs.get(nodeId) ?? Infinity) < voterLostMs;
    }
    const follower = metaGroup.followers().find((one) => one.nodeId === nodeId);
    return follower !== undefined && isReachable(parts, nodeId) &&
      isAbreast(follower, metaGroup.statistics().lastIndex);
  };
  const order = recentOrder(state, clock.wallMicros());
  const preferredId = order && memberOfName(state, order.node)?.nodeId;
  return chooseMetaVoters(parts, { isAvailable, preferredId });
}

/** A shard copies the voters of the meta group. It replaces a removed one at once, without waiting for that group. */
function shardVoters(parts: KeeperParts): readonly NodeId[] | undefined {
  const { metaGroup: { membership: { voters } }, machine: { state } } = parts;
  const expected = expectedMetaVoters(parts);
  if (expected === undefined) return undefined;
  const hasRemovedVoter = voters.some((nodeId) => state.removedIds.includes(nodeId));
  return hasRemovedVoter ? expected : voters;
}

/** Returns the removed members that still vote in a placed shard. Outside the meta group, one could lead it forever. */
function removedVotersOfShards(parts: KeeperParts): readonly NodeId[] {
  const { machine: { state }, identity } = parts;
  return state.leaving.map(({ nodeId }) => nodeId).filter((nodeId) =>
    nodeId !== identity.nodeId &&
    placedGroupsOf(parts).some(({ membership: { voters, votersOutgoing } }) =>
      voters.includes(nodeId) || votersOutgoing.includes(nodeId)
    )
  );
}
