import { deepEqual } from "node:assert/strict";
import {
  type FollowerStatus,
  type Membership,
  type NodeId,
  slowSyncMs,
} from "../../../../consensus/mod.ts";
import type { Action, Check, TransferCause } from "../../../../server/node/admin/keeper_actions.ts";
import { nextAction } from "../../../../server/node/admin/keeper_decision.ts";
import type { GroupFacts } from "../../../../server/node/admin/keeper_facts.ts";
import type { Member } from "../../../../sharding/cluster/state/member.ts";
import { layoutFrom } from "../../../../sharding/cluster/state/shard_layout.ts";
import { firstShards, type Placement } from "../../../../sharding/cluster/state/shards_state.ts";
import { member } from "../../../sharding/cluster/member_fixture.ts";

/** Changes the facts about node 1, which leads the first of three shards in a healthy cluster of three. */
type Change = (facts: GroupFacts) => GroupFacts;
type Case = readonly [name: string, changes: readonly Change[], expected: Action | Check];

const shards = firstShards(layoutFrom({ shardCount: 3 }));

function follower(nodeId: NodeId): FollowerStatus {
  const progress = { matchIndex: 5_000 - nodeId, durableIndex: 0, note: 0, heardAtMs: 0 };
  return { nodeId, state: "replicate", isFull: false, ...progress };
}

const healthy: GroupFacts = {
  selfId: 1,
  groupId: shards.current[0].groupId,
  kind: "shard",
  state: { clusterId: "c", members: [1, 2, 3].map((id) => member(id)), removedIds: [], shards },
  membership: { voters: [1, 2, 3], votersOutgoing: [], learners: [], witnesses: [] },
  isChanging: false,
  followers: [2, 3].map(follower),
  lastIndex: 5_000,
  reachableIds: [1, 2, 3],
  skewedIds: [],
  retainedIds: [],
  isUnverified: false,
  cannotStore: false,
  isClockSkewed: false,
  areLeadersTogether: true,
  metaLeaderId: 1,
  areLeadersPinned: false,
  shardIndex: 0,
  localShardCount: 3,
  metaLeaderKnownMs: 60_000,
  followWaitMs: 0,
  sinceCutoverMs: Infinity,
  preferredTransferCount: 0,
  hasTriedStorageTransfer: false,
};

const given = (fields: Partial<GroupFacts>): Change => (facts) => ({ ...facts, ...fields });
const inState = (fields: Partial<GroupFacts["state"]>): Change => (facts) => ({
  ...facts,
  state: { ...facts.state, ...fields },
});
const withMember = (nodeId: NodeId, fields: Partial<Member> = {}): Change => (facts) => {
  const others = facts.state.members.filter((one) => one.nodeId !== nodeId);
  return inState({ members: [...others, member(nodeId, fields)] })(facts);
};
const removed = (nodeId: NodeId): Change => (facts) => {
  const members = facts.state.members.filter((one) => one.nodeId !== nodeId);
  return inState({ members, removedIds: [nodeId] })(facts);
};
const withFollower = (nodeId: NodeId, fields: Partial<FollowerStatus>): Change => (facts) => ({
  ...facts,
  followers: facts.followers.map((one) => one.nodeId === nodeId ? { ...one, ...fields } : one),
});
/** Sets the Raft membership, all of whose nodes are connected and up to date. */
const inRaft = (fields: Partial<Membership>): Change => (facts) => {
  const membership = { ...facts.membership, ...fields };
  const reachableIds = [...membership.voters, ...membership.learners];
  return { ...facts, membership, reachableIds, followers: reachableIds.slice(1).map(follower) };
};
const moveTo = (nodes: readonly NodeId[]): Placement => (
  { nodes, before: [1, 2, 3], holders: [1, 2, 3, 4], revision: 1 }
);
const moving = (nodes: readonly NodeId[]): Change => given({ placement: moveTo(nodes) });

const meta = given({ kind: "meta", groupId: 1 });
const draining = withMember(1, { isDraining: true });
const skewed = given({ isClockSkewed: true, skewedIds: [1] });
const lostFiles = given({ cannotStore: true });
const isolated = given({ reachableIds: [1] });
const fourth = withMember(4);
const fourVoters = inRaft({ voters: [1, 2, 3, 4] });
const fourthLearns = inRaft({ learners: [4] });
const placementCurrent = given({ isPlacementCurrent: true });
const placementOutdated = given({ isPlacementCurrent: false });
const newShard = given({ kind: "new_shard" });
const shardLedBy3 = given({ onlyShard: { leaderId: 3 }, areLeadersTogether: false });
const waited = given({ followWaitMs: 1_000 });
const metaLedBy3 = given({ metaLeaderId: 3 });
const witness = withMember(1, { role: "witness" });
const slowDisk = (nodeId: NodeId): Change => withFollower(nodeId, { syncMs: slowSyncMs });
const notChosen = given({ chosen: { voters: [3, 4, 5], reachable: [1, 2, 3, 4, 5], leaderId: 1 } });
const demotion = [fourth, withMember(5), inRaft({ voters: [1, 2, 3, 4, 5] }), notChosen];
/** The shard moves to node 4, another thread of this machine. */
const swap = [withMember(4, { machine: "n1" }), fourthLearns, moving([2, 3, 4])];
const leaving = [fourth, fourVoters, moving([2, 3, 4])];

const none: Action = { kind: "none" };
const transfer = (cause: TransferCause, nodeId: NodeId): Action => (
  { kind: "transfer", cause, candidateIds: [nodeId] }
);
const toHealthy = (cause: TransferCause, candidateIds: readonly NodeId[]): Action => (
  { kind: "transfer", cause, candidateIds, requiresHealthyReplica: true }
);
const change = (voters: readonly NodeId[], learners: readonly NodeId[] = []): Action => (
  { kind: "change_membership", target: { voters, learners, witnesses: [] } }
);

const membershipCases: readonly Case[] = [
  ["leaves a healthy shard alone", [], none],
  ["leaves a healthy meta group alone", [meta], none],
  ["waits until the cluster is created", [draining, inState({ clusterId: "" })], none],
  [
    "ignores a placed shard without a record",
    [draining, inState({ shards: { ...shards, replicaCount: 3 } })],
    none,
  ],
  ["adds a learner to the meta group at once", [meta, fourth], change([1, 2, 3], [4])],
  ["checks a shard's new learner", [fourth], { kind: "check_admission", nodeIds: [4] }],
  ["adds an admitted learner", [fourth, given({ admittedIds: [4] })], change([1, 2, 3], [4])],
  ["adds no learner that was refused", [fourth, given({ admittedIds: [] })], none],
  ["promotes a learner that has caught up", [fourth, fourthLearns], change([1, 2, 3, 4])],
  ["starts no second change", [fourth, fourthLearns, given({ isChanging: true })], none],
  ["removes a former member without a check", [removed(3)], change([1, 2])],
  ["needs a reachable majority", [removed(3), isolated], none],
  [
    "transfers to a remaining voter before its demotion",
    [meta, ...demotion],
    transfer("demoted", 3),
  ],
  [
    "is demoted directly if no remaining voter can lead",
    [meta, ...demotion, ...[3, 4, 5].map((id) => withMember(id, { isDraining: true }))],
    change([3, 4, 5], [1, 2]),
  ],
  ["checks before it demotes a shard's voters", demotion, { kind: "check_placement" }],
];

const dropping = [fourth, fourVoters, moving([1, 2, 4])];
const moveCases: readonly Case[] = [
  ["checks the placement before it drops a replica", dropping, { kind: "check_placement" }],
  ["drops a replica by the current placement", [...dropping, placementCurrent], change([1, 2, 4])],
  ["does nothing by an outdated placement", [...dropping, placementOutdated, draining], none],
  [
    "leaves a shard whose placement a removed node cannot learn",
    [fourth, fourVoters, moving([2, 4]), removed(1), placementOutdated],
    transfer("removed", 2),
  ],
  [
    "drops no replica before its own is verified",
    [...dropping, given({ isUnverified: true })],
    none,
  ],
  ["makes way for another thread of its machine", swap, transfer("replica_swap", 2)],
  ["verifies its replica before it makes way", [...swap, given({ isUnverified: true })], none],
  ["transfers a shard that leaves this node", leaving, transfer("replica_moved", 2)],
  [
    "prefers a successor that keeps the shard",
    [fourth, fourVoters, moving([3, 4]), given({ isUnverified: true })],
    transfer("replica_moved", 3),
  ],
  [
    "reports a finished move",
    [fourth, inRaft({ voters: [1, 2, 4] }), moving([1, 2, 4])],
    { kind: "finish_move", placement: moveTo([1, 2, 4]) },
  ],
  [
    "reports no move whose last change is not committed",
    [fourth, inRaft({ voters: [1, 2, 4] }), moving([1, 2, 4]), given({ isChanging: true })],
    none,
  ],
];

const healthCases: readonly Case[] = [
  ["transfers after a loss of files", [lostFiles], transfer("storage_lost", 2)],
  ["does so only once", [lostFiles, given({ hasTriedStorageTransfer: true })], none],
  ["drains to the longest log", [draining], transfer("draining", 2)],
  ["prefers a correct clock", [draining, given({ skewedIds: [2] })], transfer("draining", 3)],
  [
    "drains even to a skewed clock",
    [draining, given({ skewedIds: [2, 3] })],
    transfer("draining", 2),
  ],
  [
    "skips a draining successor",
    [draining, withMember(2, { isDraining: true })],
    transfer("draining", 3),
  ],
  ["drains to no unreachable node", [draining, isolated], none],
  ["transfers if its clock is skewed", [skewed], transfer("clock_skewed", 2)],
  ["stays if all clocks are skewed", [newShard, skewed, given({ skewedIds: [1, 2, 3] })], none],
  ["offers a new shard to every voter", [newShard], toHealthy("not_serving", [2, 3])],
  ["keeps a new shard before the cutover", [newShard, metaLedBy3, given({ groupId: 9 })], none],
];

const following = [meta, shardLedBy3, waited];
const source = { sources: [healthy.groupId], ranges: [], targets: [], attemptCount: 1 };
const layoutCases: readonly Case[] = [
  ["waits before it follows the only shard", [meta, shardLedBy3], { kind: "wait_to_follow" }],
  ["follows the only shard", following, transfer("follow_shard", 3)],
  ["follows to no slow disk", [...following, slowDisk(3)], none],
  ["follows to no unreachable node", [...following, given({ reachableIds: [1, 2] })], none],
  ["follows to no draining node", [...following, withMember(3, { isDraining: true })], none],
  ["never moves the only shard", [metaLedBy3, given({ onlyShard: { leaderId: 1 } })], none],
  ["moves the meta group off a witness", [meta, witness], transfer("witness", 2)],
  ["stays on a witness rather than a slow disk", [meta, witness, slowDisk(2)], none],
  [
    "stays on a witness while leaders are spread",
    [meta, witness, given({ areLeadersTogether: false })],
    none,
  ],
  ["gathers a shard on the meta leader", [metaLedBy3], toHealthy("preferred_leader", [3])],
  [
    "spreads shards in turn",
    [given({ areLeadersTogether: false, shardIndex: 4 })],
    toHealthy("preferred_leader", [2]),
  ],
  ...Object.entries({
    "the meta leader is new": given({ metaLeaderKnownMs: 999 }),
    "an operator has pinned the leaders": given({ areLeadersPinned: true }),
    "the shard is new": given({ sinceCutoverMs: 4_999 }),
    "the shard is being split": inState({ shards: { ...shards, job: source } }),
    "it has used its share of transfers": given({ preferredTransferCount: 1 }),
    "the target is unreachable": given({ reachableIds: [1, 2] }),
    "the target is draining": withMember(3, { isDraining: true }),
    "the target's clock is skewed": given({ skewedIds: [3] }),
    "the target lags": withFollower(3, { matchIndex: 0 }),
    "the target's disk is full": withFollower(3, { isFull: true }),
    "the target's disk is slow": slowDisk(3),
  }).map(([why, obstacle]): Case => [`keeps a shard while ${why}`, [metaLedBy3, obstacle], none]),
];

const everyTrouble = [lostFiles, draining, skewed, newShard, metaLedBy3];
const priorityCases: readonly Case[] = [
  ["changes the membership first", [removed(3), ...everyTrouble], change([1, 2])],
  ["then swaps replicas", [...swap, ...everyTrouble], transfer("replica_swap", 2)],
  ["then ends a move", [...leaving, ...everyTrouble], transfer("replica_moved", 2)],
  ["then leaves lost storage", everyTrouble, transfer("storage_lost", 2)],
  ["then drains", everyTrouble.slice(1), transfer("draining", 2)],
  ["then leaves a skewed clock", everyTrouble.slice(2), transfer("clock_skewed", 2)],
  ["then leaves a new shard", everyTrouble.slice(3), toHealthy("not_serving", [2, 3])],
  ["drains before it follows the only shard", [...following, draining], transfer("draining", 2)],
  [
    "continues with later rules after a refused admission",
    [fourth, given({ admittedIds: [] }), draining],
    transfer("draining", 2),
  ],
];

const tables = { membershipCases, moveCases, healthCases, layoutCases, priorityCases };
for (const [name, changes, expected] of Object.values(tables).flat()) {
  Deno.test(`nextAction() ${name}`, () => {
    deepEqual(nextAction(changes.reduce((facts, apply) => apply(facts), healthy)), expected);
  });
}
