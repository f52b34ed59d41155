/**
 * Planted bugs of placements and moves. Many are the mistakes of `tests/models/moves/`, in the real code.
 *
 * @module
 */
import type { PlantedBug } from "./mutant_runner.ts";

const twinOf = (file: string) => ({
  file: `${file}.ts`,
  tests: [`tests/${file}_test.ts`],
});
const raft = twinOf("consensus/raft/raft_node");
const state = twinOf("sharding/cluster/state/placement_state");
const admission = twinOf("sharding/placement/admission");
const keeper = twinOf("server/node/admin/keeper");
const decision = { ...keeper, file: "server/node/admin/keeper_decision.ts" };
const plan = { ...keeper, file: "server/node/admin/membership_plan.ts" };
const placing = twinOf("sharding/placement/placement");
const recovery = twinOf("sharding/placement/shard_recovery");
const machines = twinOf("sharding/cluster/state/machines");
const splitSize = twinOf("sharding/placement/split_size");
const balancer = twinOf("sharding/placement/balancer");

/** Every one of them. */
export const placementBugs: readonly PlantedBug[] = [
  {
    ...splitSize,
    name: "a split size of 0 counts as not set",
    find: "settings.splitSizeBytes !== undefined",
    replace: "settings.splitSizeBytes",
    filter: "an explicit size",
  },
  {
    ...splitSize,
    name: "members without placed shards lower the split size",
    find: "dataMembers(members).length",
    replace: "members.length",
    filter: "no learner or witness",
  },
  {
    ...placing,
    name: "a machine takes two copies of a shard",
    find: "!nodes.some((other) => isSameMachine(node, other))",
    replace: "!nodes.includes(node)",
    filter: "one copy at most",
  },
  {
    ...placing,
    name: "leaders are evened out by single changes only",
    find: "let isDone = false; !isDone;) {\n    const fewest",
    replace: "let isDone = true; !isDone;) {\n    const fewest",
    filter: "a chain of changes",
  },
  {
    ...plan,
    name: "two threads of a machine vote during a move",
    find: "swapSiblings({ voters, learners }, input);",
    replace: "",
    filter: "planMembership()",
  },
  {
    ...machines,
    name: "a leader stays in the way of its sibling",
    file: decision.file,
    find: "&& isInTheWay(planInput(facts))",
    replace: "&& false",
    filter: "Orders for a machine",
  },
  {
    ...machines,
    name: "the threads of a removed machine stay",
    file: "sharding/cluster/state/meta_state.ts",
    find: "const gone = membersCalled(state.members, name);",
    replace: "const gone = membersCalled(state.members, name).slice(0, 1);",
    filter: "Orders for a machine",
  },
  {
    ...machines,
    name: "a recovery takes the tree of a thread without its log",
    file: "sharding/cluster/bootstrap/recover_quorum.ts",
    find: "source.log.entriesOf(groupId, index + 1)",
    replace: "source.log.entriesOf(groupId, Infinity)",
    filter: "is recovered with all",
  },
  {
    ...raft,
    name: "a candidate behind the floor gets a vote",
    find: "return !core.hasFloor(message);",
    replace: "return false;",
  },
  {
    ...raft,
    name: "a leader of a term below the floor is heard",
    find: "if (message.term < core.floor.term) return true;",
    replace: "",
  },
  {
    ...raft,
    name: "a replica stands behind its floor",
    file: "consensus/raft/election.ts",
    find: "if (!core.hasFloor(core.log)) return false;",
    replace: "",
  },
  {
    ...raft,
    name: "a replica takes over behind its floor",
    find: 'if (message.kind === "timeoutNow") return !core.hasFloor(core.log);',
    replace: "",
  },
  {
    ...raft,
    name: "a lone replica leads behind its floor",
    file: "consensus/raft/raft_state.ts",
    find: "this.hasFloor(this.log);",
    replace: "true;",
  },
  {
    ...raft,
    name: "a new replica believes heartbeats for the old one",
    find: "&& core.isAnew &&",
    replace: "&& false &&",
  },
  {
    ...raft,
    name: "heartbeats for an old replica are passed over only behind the floor",
    find: "&& core.isAnew &&",
    replace: "&& !core.hasFloor(core.log) &&",
  },
  {
    ...raft,
    name: "a node that is added again keeps its progress",
    file: "consensus/raft/raft_state.ts",
    find: "this.byId.get(nodeId)?.leaveByMs !== Infinity",
    replace: "!this.byId.has(nodeId)",
  },
  {
    ...twinOf("consensus/group/opening"),
    name: "a group is opened without its floor",
    find: "floor: config.floor,",
    replace: "",
  },
  {
    ...state,
    name: "a move forgets the floor",
    find: "before: placement.before ?? placement.nodes,",
    replace: "before: placement.before ?? placement.nodes, floor: undefined,",
  },
  {
    ...state,
    name: "a move lets holders go at once",
    find: "holders: united(placement.holders, nodes),",
    replace: "holders: nodes,",
  },
  {
    ...state,
    name: "a move ends by any revision",
    find: "record.placement?.revision !== change.revision",
    replace: "record.placement === undefined",
  },
  {
    ...state,
    name: "a move is planned by an old list",
    find: "if (change.after !== stepOf(before)) return changing;",
    replace: "",
  },
  {
    ...state,
    name: "a source moves while it is copied",
    find: "moves.some(isCopied) ||",
    replace: "",
  },
  {
    ...admission,
    name: "a leader adds without a fresh read",
    find: "if (!await isNewest(parts, state)) return [];",
    replace: "",
  },
  {
    ...admission,
    name: "the step of the list is told without a quorum",
    find: "await metaGroup.confirmByQuorum(options);",
    replace: "",
  },
  {
    ...admission,
    name: "a leader adds without the word of the node",
    find: "if (answer === true) admitted",
    replace: "admitted",
  },
  {
    ...admission,
    name: "a node gives its word for any step",
    find: "replicas.keeps(groupId, step)",
    replace: "replicas.keeps(groupId, 0)",
  },
  {
    ...admission,
    name: "answers of an earlier term let a leader add",
    find: "group.isLeader && group.term === term ?",
    replace: "group.isLeader ?",
  },
  {
    ...admission,
    name: "a move ends without a quorum",
    find: "await group.confirmByQuorum({ deadlineMs });",
    replace: "",
  },
  {
    ...admission,
    name: "a move ends by the membership of an earlier term",
    find: "if (!group.isLeader || group.term !== term) return false;",
    replace: "",
  },
  {
    ...admission,
    name: "a move ends while a change is not committed",
    find: "return !isChanging && [",
    replace: "return [",
  },
  {
    ...admission,
    name: "a move ends while a learner is on its way",
    find: "...membership.voters, ...membership.learners]",
    replace: "...membership.voters]",
  },
  {
    ...admission,
    name: "a node acts on a list older than NODE",
    file: "server/node/shard_set.ts",
    find: " || stepOf(shards) < this.#kept.epoch",
    replace: "",
  },
  {
    ...admission,
    name: "a node gives its word without the step in NODE",
    file: "server/node/shard_set.ts",
    find: "return epoch >= step &&",
    replace: "return",
  },
  {
    ...admission,
    name: "a node notes only lists by which it opens or removes",
    file: "server/node/shard_set.ts",
    find: " ${placed && epoch}",
    replace: "",
  },
  {
    ...plan,
    name: "a leader adds nodes that were not admitted",
    find: "input.admitted?.includes(nodeId) === false",
    replace: "false",
  },
  {
    ...decision,
    name: "a leader adds nodes only during a move",
    find: "if (planned === undefined)",
    replace: "if (planned === undefined || (facts.placement && !facts.placement.before))",
  },
  {
    ...keeper,
    name: "a leader removes voters by an old list",
    find: "await isNewest(this.#parts, state)",
    replace: "true",
  },
  {
    ...plan,
    name: "a voter steps back before its reserve has caught up",
    find: "const isDemoting = canDemote(input);",
    replace: "const isDemoting = true;",
  },
  {
    ...plan,
    name: "a voter steps back while it makes up for one that lags",
    find: "Math.max(0, spareCountOf([...chosen.voters, ...others]))",
    replace: "0",
  },
  {
    ...plan,
    name: "a giver goes before the taker votes",
    find: "!nodes.every((other) => voters.includes(other)) ||",
    replace: "",
  },
  {
    ...plan,
    name: "a giver goes while most of the others lag",
    find: " || ready.length * 2 <= nodes.length",
    replace: "",
  },
  {
    ...placing,
    name: "a node that is away gets shards",
    find: "!isAway && !isLeaving",
    replace: "!isLeaving",
  },
  {
    ...placing,
    name: "a node that leaves gives up what nobody can take",
    find: "leaving.slice(0, Math.max(0, spareCount))",
    replace: "leaving",
  },
  {
    ...placing,
    name: "replicas stay together in a zone",
    find: "zoneGainOf(row, from, node) > 0",
    replace: "false",
  },
  {
    ...placing,
    name: "a pinned shard moves to even the nodes out",
    find: "shard.hold === undefined",
    replace: 'shard.hold !== "fixed"',
  },
  {
    ...placing,
    name: "a node that drains is to lead",
    find: ".filter(({ isDraining }) => !isDraining)",
    replace: "",
  },
  {
    ...balancer,
    name: "a move waits for ever for a node that is away",
    file: "sharding/placement/placement_orders.ts",
    find: "awayMsOf(nodeId) >= comingMsMax",
    replace: "false",
  },
  {
    ...balancer,
    name: "a move that is given up loses its giver",
    file: "sharding/placement/placement_orders.ts",
    find: "...placement?.before ?? []]",
    replace: "]",
  },
  {
    ...balancer,
    name: "nodes are evened out during a move",
    find: ".some(({ placement }) => placement?.before)",
    replace: ".some(() => false)",
  },
  {
    ...balancer,
    name: "one hot key has its shard split for ever",
    find: " || shards.length >= hotShardsPerNodeMax * names.length",
    replace: "",
  },
  {
    ...twinOf("sharding/cluster/state/meta_state"),
    name: "a promoted learner is no holder",
    find: "shards: withHolder(state.shards, learner.nodeId)",
    replace: "shards: state.shards",
  },
  {
    ...twinOf("sharding/cluster/directory/identity"),
    name: "older versions take a part of the shards for all",
    find: "shards?.placed === undefined ? shardsFormat : placedFormat",
    replace: "shardsFormat",
  },
  {
    ...twinOf("sharding/cluster/bootstrap/recover_quorum"),
    name: "a folder that lacks shards is recovered",
    find: "if (lackingGroupIds.length > 0) {",
    replace: "if (false) {",
  },
  {
    ...twinOf("consensus/raft/takeover"),
    name: "a replica takes over by an old order",
    find: "term !== core.floor.term || ",
    replace: "",
  },
  {
    ...twinOf("sharding/cluster/state/survivors"),
    name: "the last term alone decides among survivors",
    find: "ranked.filter((one) => has(one, committed))",
    replace: "ranked",
  },
  {
    ...recovery,
    name: "a restart forgets the fence",
    file: "server/node/stores.ts",
    find: "clusterId === identity.clusterId ? shards?.current : undefined",
    replace: 'clusterId === "" ? shards?.current : undefined',
  },
  {
    ...recovery,
    name: "an archive goes on in its past after a recovery",
    file: "server/backup/archiving/log_shipping.ts",
    find: "if (claim.state.isAhead === true) {",
    replace: "if (false) {",
  },
  {
    ...recovery,
    name: "a learner that has the last copy gets no other voters",
    file: plan.file,
    find: "(input.placed !== undefined && isStillNeeded(nodeId, input))",
    replace: "false",
  },
];
