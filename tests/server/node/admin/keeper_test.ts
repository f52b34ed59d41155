import { deepEqual, equal, ok } from "node:assert/strict";
import { ConsensusError, type FollowerStatus, type Membership } from "../../../../consensus/mod.ts";
import { ClusterKeeper } from "../../../../server/node/admin/keeper.ts";
import { type PlanInput, planMembership } from "../../../../server/node/admin/membership_plan.ts";
import { memberOfId } from "../../../../sharding/cluster/state/meta_state.ts";
import { openFilled, rot } from "../filled_members.ts";
import { FakeCluster } from "../../../sharding/cluster/admin_fixture.ts";
import { introduction, member, nonceOf } from "../../../sharding/cluster/member_fixture.ts";
import {
  membersTo,
  move,
  placedCluster,
  placementOf,
} from "../../../sharding/placement/placement_fixture.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

/** Lets a keeper look after a cluster for a while. */
async function kept(cluster: FakeCluster, ms: number): Promise<ClusterKeeper> {
  const keeper = new ClusterKeeper(cluster.parts);
  keeper.start();
  await cluster.pass(ms);
  return keeper;
}

const spread = { kind: "set", settings: { leaderLayout: "spread" } } as const;

/** A fourth node comes. */
function join(cluster: FakeCluster, role: "data" | "learner" = "data"): void {
  cluster.apply({ kind: "join", who: introduction("n4", { nonce: nonceOf(4), role }) });
  cluster.channel.connected.add(4);
}

Deno.test("ClusterKeeper leaves a cluster alone that is as its table says", async () => {
  const cluster = await FakeCluster.open();
  const keeper = await kept(cluster, 5_000);
  deepEqual([cluster.meta.told, cluster.data.told, cluster.logged], [[], [], []]);
  await keeper.stop();
  join(cluster);
  await cluster.pass(5_000);
  deepEqual(cluster.data.told, [], "one that was stopped does nothing more");
});

Deno.test("ClusterKeeper brings a new member into both groups, as a learner first", async () => {
  const cluster = await FakeCluster.open();
  join(cluster);
  const keeper = await kept(cluster, 300);
  for (const { membership } of [cluster.meta, cluster.data]) {
    deepEqual([membership.voters, membership.learners], [[1, 2, 3], [4]]);
  }
  cluster.data.matches.set(4, 100);
  cluster.meta.matches.set(4, 100);
  await cluster.pass(300);
  for (const { membership } of [cluster.meta, cluster.data]) {
    deepEqual([membership.voters, membership.learners], [[1, 2, 3, 4], []]);
  }
  cluster.apply({ kind: "remove", nodeId: 4, reason: "" });
  await cluster.pass(300);
  deepEqual(cluster.data.membership.voters, [1, 2, 3]);
  await keeper.stop();
});

Deno.test("ClusterKeeper touches no group that another node leads, or that is changing", async () => {
  const cluster = await FakeCluster.open();
  cluster.meta.ledBy(2);
  cluster.data.isChanging = true;
  join(cluster);
  const keeper = await kept(cluster, 900);
  deepEqual([cluster.meta.told, cluster.data.told], [[], []]);
  await keeper.stop();
});

Deno.test("ClusterKeeper waits for the table of a cluster", async () => {
  const cluster = await FakeCluster.open(undefined, { isMade: false });
  const keeper = await kept(cluster, 2_000);
  deepEqual([cluster.meta.told, cluster.data.told], [[], []]);
  await keeper.stop();
});

Deno.test("ClusterKeeper tries again what failed", async () => {
  const cluster = await FakeCluster.open();
  join(cluster);
  cluster.data.failure = new ConsensusError("refused", "Not yet");
  const keeper = await kept(cluster, 600);
  deepEqual(cluster.data.membership.learners, [4]);
  deepEqual(cluster.logged, ["keeper_failed"]);
  await keeper.stop();
});

Deno.test("ClusterKeeper hands over what a node leads that is draining, to the furthest", async () => {
  const cluster = await FakeCluster.open();
  cluster.data.matches.set(2, 90);
  cluster.apply({ kind: "drain", nodeId: 1, isDraining: true });
  const keeper = await kept(cluster, 300);
  deepEqual(cluster.data.told, ["transfer to 3"]);
  equal(cluster.meta.told.length, 1);
  await keeper.stop();
});

Deno.test("ClusterKeeper hands over what a node leads whose clock is wrong, to one with a right clock", async () => {
  const cluster = await FakeCluster.open();
  cluster.data.matches.set(2, 90);
  cluster.offIds.push(1, 3);
  const keeper = await kept(cluster, 300);
  deepEqual(cluster.data.told, ["transfer to 2"]);
  await keeper.stop();
});

Deno.test("ClusterKeeper keeps the leadership where all clocks are wrong", async () => {
  const cluster = await FakeCluster.open();
  cluster.offIds.push(1, 2, 3);
  const keeper = await kept(cluster, 2_000);
  deepEqual(cluster.data.told, []);
  await keeper.stop();
});

Deno.test("ClusterKeeper.bestVoter() is alive, not draining, holds data and is the furthest", async () => {
  const five = [1, 2, 3, 4].map((nodeId) => member(nodeId));
  const cluster = await FakeCluster.open([...five, member(5, { role: "witness" })]);
  cluster.data.membership = { ...cluster.data.membership, witnesses: [5] };
  cluster.data.matches.set(4, 101).set(3, 99).set(2, 98).set(5, 200);
  const keeper = new ClusterKeeper(cluster.parts);
  const best = () => keeper.bestVoter(cluster.parts.dataGroups[0]);
  equal(best(), 4);
  cluster.apply({ kind: "drain", nodeId: 4, isDraining: true });
  equal(best(), 3);
  cluster.channel.connected.delete(3);
  equal(best(), 2);
  cluster.data.membership = { ...cluster.data.membership, voters: [1, 3, 4, 5] };
  equal(best(), undefined);
});

Deno.test("ClusterKeeper has the meta group led where the data is, once that has settled", async () => {
  const cluster = await FakeCluster.open();
  cluster.data.ledBy(2);
  const keeper = await kept(cluster, 900);
  deepEqual(cluster.meta.told, []);
  cluster.data.ledBy(1);
  await cluster.pass(400);
  cluster.data.ledBy(3);
  await cluster.pass(900);
  deepEqual(cluster.meta.told, [], "it was led here in between");
  await cluster.pass(600);
  deepEqual(cluster.meta.told, ["transfer to 3"]);
  await keeper.stop();
});

Deno.test("ClusterKeeper does not follow to a node that is away, or draining", async () => {
  for (const change of ["away", "draining"]) {
    const cluster = await FakeCluster.open();
    cluster.data.ledBy(2);
    if (change === "away") cluster.channel.connected.delete(2);
    else cluster.apply({ kind: "drain", nodeId: 2, isDraining: true });
    const keeper = await kept(cluster, 3_000);
    deepEqual(cluster.meta.told, [], change);
    await keeper.stop();
  }
});

/** A cluster with a spare, in which dead members are replaced after two seconds. */
async function withSpare(autoReplaceAfterMs = 2_000): Promise<FakeCluster> {
  const cluster = await FakeCluster.open();
  join(cluster, "learner");
  cluster.apply({ kind: "set", settings: { autoReplaceAfterMs } });
  cluster.data.matches.set(4, 100);
  cluster.meta.matches.set(4, 100);
  return cluster;
}

Deno.test("ClusterKeeper puts a learner in the place of a voter that is dead for too long", async () => {
  const cluster = await withSpare();
  const keeper = await kept(cluster, 500);
  cluster.channel.connected.delete(3);
  await cluster.pass(1_800);
  ok(memberOfId(cluster.machine.state, 3) !== undefined);
  await cluster.pass(1_000);
  equal(memberOfId(cluster.machine.state, 3), undefined);
  equal(memberOfId(cluster.machine.state, 4)?.role, "data");
  deepEqual(cluster.data.membership.voters, [1, 2, 4]);
  const { kind, node, reason } = cluster.machine.state.events.at(-1) ?? {};
  deepEqual([kind, node, reason], ["replace", "n3", "n3 was unreachable for 2 s; n4 replaces it"]);
  await keeper.stop();
});

Deno.test("ClusterKeeper replaces nobody that comes back, without a spare, or where that is off", async () => {
  const back = await withSpare();
  const off = await withSpare(0);
  const spareless = await withSpare();
  spareless.channel.connected.delete(4);
  for (const cluster of [back, off, spareless]) {
    const keeper = await kept(cluster, 500);
    for (let count = 0; count < 3; count++) {
      cluster.channel.connected.delete(3);
      await cluster.pass(1_500);
      if (cluster === back) cluster.channel.connected.add(3);
      await cluster.pass(500);
    }
    ok(memberOfId(cluster.machine.state, 3) !== undefined);
    await keeper.stop();
  }
});

// Guarantee: AVL-2
Deno.test("ClusterKeeper takes no majority away: it replaces one at a time", async () => {
  const cluster = await withSpare();
  const keeper = await kept(cluster, 500);
  cluster.channel.connected.delete(2);
  cluster.channel.connected.delete(3);
  await cluster.pass(10_000);
  equal(cluster.machine.state.members.length, 3);
  await keeper.stop();
});

function membership(given: Partial<Membership>): Membership {
  return { voters: [], votersOutgoing: [], learners: [], witnesses: [], ...given };
}

function follower(nodeId: number, given: Partial<FollowerStatus> = {}): FollowerStatus {
  return { nodeId, matchIndex: 5_000, state: "replicate", ...given } as FollowerStatus;
}

function plan(given: Partial<PlanInput>) {
  return planMembership({
    members: [member(1), member(2), member(3)],
    removedIds: [],
    membership: membership({ voters: [1, 2, 3] }),
    followers: [],
    lastIndex: 5_000,
    isMeta: false,
    ...given,
  });
}

const four = [member(1), member(2), member(3), member(4)];
const learning = membership({ voters: [1, 2, 3], learners: [4] });
const toFourth = {
  members: four,
  followers: [follower(2), follower(4)],
  placed: { nodes: [1, 2, 4], leaderId: 1 },
};
const voting = { membership: membership({ voters: [1, 2, 3, 4] }) };

const choosing = {
  members: four,
  chosen: { voters: [1, 2, 4], reachable: [1, 2, 4], leaderId: 1 },
};

const rows: readonly [string, Partial<PlanInput>, ReturnType<typeof planMembership>][] = [
  ["nothing to do", {}, undefined],
  [
    "a chosen reserve takes a vote in one change",
    { ...choosing, membership: learning, followers: [follower(4)] },
    { voters: [1, 2, 4], learners: [3], witnesses: [] },
  ],
  [
    "no voter steps back before the chosen reserve has caught up",
    { ...choosing, membership: learning, followers: [follower(2)] },
    undefined,
  ],
  [
    "no voter steps back while most of the chosen ones are unreachable",
    {
      ...voting,
      members: four,
      followers: [follower(2), follower(4)],
      chosen: { ...choosing.chosen, reachable: [1] },
    },
    undefined,
  ],
  [
    "no voter steps back while it makes up for a chosen one that lags",
    {
      members: [...four, { ...four[3], nodeId: 5, name: "n5" }],
      membership: membership({ voters: [1, 2, 3, 4, 5] }),
      followers: [follower(2), follower(3), follower(5)],
      chosen: { ...choosing.chosen, reachable: [1, 2, 3, 4, 5] },
    },
    undefined,
  ],
  ["no membership yet", { membership: membership({}) }, undefined],
  [
    "nothing while a joint change is under way",
    { members: four, membership: membership({ voters: [1, 2, 3], votersOutgoing: [1, 2] }) },
    undefined,
  ],
  [
    "who is new comes as a learner",
    { members: four },
    { voters: [1, 2, 3], learners: [4], witnesses: [] },
  ],
  [
    "a learner that lacks little becomes a voter",
    { members: four, membership: learning, followers: [follower(4, { matchIndex: 4_000 })] },
    { voters: [1, 2, 3, 4], learners: [], witnesses: [] },
  ],
  [
    "one that lacks much stays",
    { members: four, membership: learning, followers: [follower(4, { matchIndex: 3_999 })] },
    undefined,
  ],
  [
    "one that is probed or fetches a snapshot stays",
    {
      members: four,
      membership: learning,
      followers: [follower(4, { state: "snapshot" as FollowerStatus["state"] })],
    },
    undefined,
  ],
  ["one that nobody tells of stays", { members: four, membership: learning }, undefined],
  [
    "whose part is to learn never votes",
    {
      members: [...four.slice(0, 3), member(4, { role: "learner" })],
      membership: learning,
      followers: [follower(4)],
    },
    undefined,
  ],
  [
    "one that was removed goes",
    { members: four.slice(0, 2), removedIds: [3] },
    { voters: [1, 2], learners: [], witnesses: [] },
  ],
  ["one that is not known yet stays", { members: four.slice(0, 2) }, undefined],
  ["one that is expected is not there", {
    members: [...four.slice(0, 3), member(4, { isExpected: true })],
  }, undefined],
  ["a router has no part in the data", {
    members: [...four.slice(0, 3), member(4, { role: "router" })],
  }, undefined],
  [
    "a router follows the meta group",
    { members: [...four.slice(0, 3), member(4, { role: "router" })], isMeta: true },
    { voters: [1, 2, 3], learners: [4], witnesses: [] },
  ],
  [
    "a witness votes and holds no data",
    {
      members: [...four.slice(0, 3), member(4, { role: "witness" })],
      membership: learning,
      followers: [follower(4)],
    },
    { voters: [1, 2, 3, 4], learners: [], witnesses: [4] },
  ],
  [
    "a witness holds the meta group whole",
    {
      members: [...four.slice(0, 3), member(4, { role: "witness" })],
      membership: learning,
      followers: [follower(4)],
      isMeta: true,
    },
    { voters: [1, 2, 3, 4], learners: [], witnesses: [] },
  ],
  [
    "the last one that holds data does not go",
    {
      members: [member(2, { role: "witness" })],
      removedIds: [1],
      membership: membership({ voters: [1, 2], witnesses: [2] }),
    },
    undefined,
  ],
  [
    "a node that is not to have the shard is not added",
    { members: four, placed: { nodes: [1, 2, 3], leaderId: 1 } },
    undefined,
  ],
  ["one that is not admitted is not added", { ...toFourth, admitted: [] }, undefined],
  [
    "a giver stays until the taker votes",
    { ...toFourth, membership: learning },
    { voters: [1, 2, 3, 4], learners: [], witnesses: [] },
  ],
  ["then it goes", { ...toFourth, ...voting }, { voters: [1, 2, 4], learners: [], witnesses: [] }],
  ["not while most of the others lag", { ...toFourth, ...voting, followers: [] }, undefined],
  [
    "not while it leads",
    { ...toFourth, ...voting, placed: { nodes: [1, 2, 4], leaderId: 3 } },
    undefined,
  ],
  [
    "a taker goes at once if the move is given up",
    { members: four, membership: learning, placed: { nodes: [1, 2, 3], leaderId: 1 } },
    { voters: [1, 2, 3], learners: [], witnesses: [] },
  ],
];

for (const [name, given, target] of rows) {
  Deno.test(`planMembership(): ${name}`, () => deepEqual(plan(given), target));
}

Deno.test("planMembership() comes to an end: what it wants, once in force, wants nothing more", () => {
  let now = membership({ voters: [1] });
  const members = [...four, member(5, { role: "witness" }), member(6, { role: "learner" })];
  let stepCount = 0;
  for (;;) {
    const followers = [...now.voters, ...now.learners].map((nodeId) => follower(nodeId));
    const target = plan({ members, membership: now, followers });
    if (target === undefined) break;
    now = membership(target);
    equal(++stepCount < 5, true);
  }
  deepEqual(now, membership({ voters: [1, 2, 3, 4, 5], learners: [6], witnesses: [5] }));
});

/** Returns who was told to hand which shard to whom. */
function moves(cluster: FakeCluster): string[] {
  return cluster.shards.flatMap(({ told }, place) => told.map((what) => `${place}: ${what}`));
}

Deno.test("ClusterKeeper moves each shard to its place among the voters with data, one at a time", async () => {
  const members = [1, 2, 3].map((nodeId) => member(nodeId));
  const all = [...members, member(4, { role: "witness" }), member(5)];
  const cluster = await FakeCluster.open(all, { shardCount: 6 });
  cluster.apply(spread);
  for (const group of cluster.shards) group.membership = { ...group.membership, witnesses: [4] };
  const keeper = await kept(cluster, 300);
  deepEqual(moves(cluster), ["1: transfer to 2"]);
  await cluster.pass(1_500);
  equal(moves(cluster).length, 1, "the next one comes later");
  await cluster.pass(20_000);
  deepEqual(moves(cluster), [
    "1: transfer to 2",
    "2: transfer to 3",
    "3: transfer to 5",
    "5: transfer to 2",
  ]);
  deepEqual(cluster.meta.told, [], "the meta group follows nobody");
  await keeper.stop();
});

const unfit: readonly [string, (cluster: FakeCluster) => void][] = [
  ["is away", ({ channel }) => channel.connected.delete(2)],
  ["is draining", (cluster) => cluster.apply({ kind: "drain", nodeId: 2, isDraining: true })],
  ["has a wrong clock", ({ offIds }) => offIds.push(2)],
  ["has damaged data", ({ damagedIds }) => damagedIds.push(2)],
  ["lacks entries", ({ shards: [, shard] }) => shard.lastIndex = 5_000],
];

for (const [why, change] of unfit) {
  Deno.test(`ClusterKeeper leaves a shard where it is while the node of its place ${why}`, async () => {
    const cluster = await FakeCluster.open(undefined, { shardCount: 2 });
    cluster.apply(spread);
    change(cluster);
    const keeper = await kept(cluster, 10_000);
    deepEqual(moves(cluster), []);
    await keeper.stop();
  });
}

Deno.test("ClusterKeeper gathers the shards on the oracle's node, once that has settled", async () => {
  const cluster = await FakeCluster.open(undefined, { shardCount: 2 });
  const keeper = await kept(cluster, 5_000);
  cluster.meta.ledBy(3);
  await cluster.pass(900);
  deepEqual(moves(cluster), []);
  await cluster.pass(5_000);
  deepEqual(moves(cluster), ["0: transfer to 3", "1: transfer to 3"]);
  await keeper.stop();
});

Deno.test("ClusterKeeper moves the oracle off a witness, beside which no shard can be led", async () => {
  const members = [member(1, { role: "witness" }), member(2), member(3)];
  const cluster = await FakeCluster.open(members, { shardCount: 2 });
  for (const group of cluster.shards) group.ledBy(2);
  const keeper = await kept(cluster, 1_000);
  deepEqual(cluster.meta.told, ["transfer to 2"]);
  await keeper.stop();
});

Deno.test("ClusterKeeper leaves all shards for a minute where an operator has put them", async () => {
  const cluster = await FakeCluster.open(undefined, { shardCount: 2 });
  cluster.apply(spread);
  const event = { kind: "transfer", node: "n1", groupId: 0, term: 0, reason: "" } as const;
  cluster.apply({ kind: "event", event });
  const keeper = await kept(cluster, 59_000);
  deepEqual(moves(cluster), []);
  await cluster.pass(2_000);
  deepEqual(moves(cluster), ["1: transfer to 2"]);
  await keeper.stop();
});

Deno.test("ClusterKeeper moves a shard once the taker agrees: it learns, votes, and the giver goes", async () => {
  const cluster = await placedCluster([[1, 2, 3], [1, 2, 3]]);
  move(cluster, 1, [1, 2, 4]);
  cluster.channel.answer = () => false;
  const keeper = await kept(cluster, 1_000);
  deepEqual(cluster.data.told, []);
  cluster.channel.answer = () => true;
  await cluster.pass(1_000);
  deepEqual(cluster.data.told, [
    'change to {"voters":[1,2,3],"learners":[4],"witnesses":[]}',
    'change to {"voters":[1,2,3,4],"learners":[],"witnesses":[]}',
    'change to {"voters":[1,2,4],"learners":[],"witnesses":[]}',
    "confirm by a quorum",
  ]);
  deepEqual(placementOf(cluster, 1).holders, [1, 2, 4]);
  await keeper.stop();
});

Deno.test("ClusterKeeper keeps the giver of a shard until the replica of the leader was found sound", async () => {
  const cluster = await placedCluster([[1, 2, 3], [1, 2, 3]]);
  move(cluster, 1, [1, 2, 4]);
  cluster.channel.answer = () => true;
  cluster.damagedIds.push(1);
  const keeper = await kept(cluster, 2_000);
  deepEqual(cluster.data.membership.voters, [1, 2, 3, 4]);
  cluster.damagedIds.pop();
  await cluster.pass(1_000);
  deepEqual(placementOf(cluster, 1).holders, [1, 2, 4]);
  await keeper.stop();
});

Deno.test("ClusterKeeper hands a shard that leaves its node to one that keeps it", async () => {
  const cluster = await placedCluster([[1, 2, 3], [1, 2, 3]]);
  move(cluster, 1, [3]);
  cluster.data.matches.set(3, 99);
  equal(new ClusterKeeper(cluster.parts).bestVoter(cluster.parts.dataGroups[0]), 3);
  const keeper = await kept(cluster, 1_000);
  deepEqual([cluster.data.membership.voters, cluster.data.leaderId], [[1, 3], 3]);
  deepEqual(placementOf(cluster, 1).holders, [1, 2, 3], "the next leader ends the move");
  await keeper.stop();
});

Deno.test("ClusterKeeper adds a node that a placed shard lacks, also without a move", async () => {
  const cluster = await placedCluster([[1, 2, 3], [1, 2, 3]]);
  cluster.data.membership = membership({ voters: [1, 2] });
  const keeper = await kept(cluster, 1_000);
  deepEqual(cluster.data.membership.voters, [1, 2, 3]);
  await keeper.stop();
});

Deno.test("ClusterKeeper takes no voter from a placed shard by an old list", async () => {
  const cluster = await placedCluster([[1, 2, 3], [1, 2, 3]]);
  cluster.data.membership = membership({ voters: [1, 2, 3, 4] });
  cluster.meta.ledBy(2);
  cluster.channel.answer = () => 99;
  const keeper = await kept(cluster, 1_000);
  deepEqual(cluster.data.told, []);
  cluster.channel.answer = () => 0;
  await cluster.pass(300);
  deepEqual(cluster.data.membership.voters, [1, 2, 3]);
  await keeper.stop();
});

Deno.test("ClusterKeeper has a placed shard led by one of its nodes that leads least", async () => {
  const cluster = await placedCluster([[1, 2], [1, 2], [1, 4]]);
  const keeper = await kept(cluster, 10_000);
  deepEqual(moves(cluster), ["1: transfer to 2", "2: transfer to 4"]);
  await keeper.stop();
});

Deno.test("ClusterKeeper spreads leaders through a chain of transfers", async () => {
  const cluster = await placedCluster([[1, 2], [2, 3], [1]]);
  cluster.shards[1].ledBy(2);
  const keeper = await kept(cluster, 10_000);
  deepEqual(moves(cluster), ["0: transfer to 2"]);
  await keeper.stop();
});

Deno.test("ClusterKeeper has the balancer look on the leader of the meta group only", async () => {
  const cluster = await FakeCluster.open();
  cluster.channel.connected.delete(3);
  const lost: number[] = [];
  const keeper = new ClusterKeeper(cluster.parts, {
    look: (lostSinceMs) => Promise.resolve(void lost.push(...lostSinceMs.keys())),
  });
  keeper.start();
  await cluster.pass(300);
  cluster.meta.ledBy(2);
  await cluster.pass(1_000);
  deepEqual(lost, [3]);
  await keeper.stop();
});

/** Four nodes and a spare. The second shard is on some nodes, and only known by what its leader has told. */
async function withDistantShard(voters: readonly number[]) {
  const cluster = await placedCluster(
    [[1, 2, 4], [2, 3, 4]],
    [...membersTo(4), member(5, { role: "learner" })],
  );
  for (const group of [cluster.meta, cluster.data]) group.matches.set(5, 100);
  const [here, distant] = cluster.parts.dataGroups;
  cluster.shards[1].membership = membership({ voters });
  cluster.shards[1].ledBy(3);
  const parts = { ...cluster.parts, dataGroups: [here], placedGroups: [here, distant] };
  const keeper = new ClusterKeeper(parts);
  keeper.start();
  await cluster.pass(500);
  return { cluster, keeper };
}

Deno.test("ClusterKeeper replaces no dead node without which a placed shard has no majority", async () => {
  for (const [voters, isKept] of [[[2, 3], true], [[2, 3, 4], false]] as const) {
    const { cluster, keeper } = await withDistantShard(voters);
    cluster.apply({ kind: "set", settings: { autoReplaceAfterMs: 2_000 } });
    cluster.channel.connected.delete(3);
    await cluster.pass(4_000);
    equal(memberOfId(cluster.machine.state, 3) !== undefined, isKept, String(voters));
    await keeper.stop();
  }
});

Deno.test("ClusterKeeper keeps a removed node in the meta group while a placed shard counts it", async () => {
  const { cluster, keeper } = await withDistantShard([2, 3, 4]);
  cluster.apply({ kind: "remove", nodeId: 3, reason: "" });
  const isIn = () =>
    [...cluster.meta.membership.voters, ...cluster.meta.membership.learners].includes(3);
  await cluster.pass(3_000);
  ok(isIn());
  cluster.shards[1].membership = membership({ voters: [2, 4] });
  await cluster.pass(3_000);
  ok(!isIn());
  await keeper.stop();
});

Deno.test("ClusterKeeper lets no replica go while the one that stays has damage that nobody has met", async () => {
  for (const soundPlace of [0, 1]) {
    const { scheduler, members } = await openFilled(2);
    for (const { disk } of members.toSpliced(soundPlace, 1)) rot(disk.image, 0.5, 2);
    equal((await members[0].run({ kind: "rebalance", replicaCount: 1 })).isDone, true);
    await scheduler.run(10_000);
    const holders = members.filter(({ node }) => shardProgress(node)[0]?.groupId === 2);
    const reports = await scheduler.until(Promise.all(holders.map(({ node }) => node.check())));
    deepEqual(reports.map(({ isSound }) => isSound), [true]);
    for (const member of members) member.kill();
  }
});

/** Node 4 is a thread of the machine of node 1. */
const threadCases: Record<string, [Partial<PlanInput>, voters: number[], learners: number[]]> = {
  "swaps two threads in one change": [{ placed: { nodes: [2, 3, 4], leaderId: 2 } }, [2, 3, 4], []],
  "lets a thread wait while its sibling leads": [
    { placed: { nodes: [2, 3, 4], leaderId: 1 } },
    [1, 2, 3],
    [4],
  ],
  "lets a thread wait until the leader has read its replica": [
    { placed: { nodes: [2, 3, 4], leaderId: 2, isUnread: true } },
    [1, 2, 3],
    [4],
  ],
  "lets two threads vote if the shard is to be nowhere else": [
    { placed: { nodes: [4], leaderId: 1 } },
    [1, 2, 3, 4],
    [],
  ],
  "gives a thread no vote in the meta group": [{ isMeta: true }, [1, 2, 3], [4]],
};

for (const [about, [given, voters, learners]] of Object.entries(threadCases)) {
  Deno.test(`planMembership() ${about}`, () => {
    const membership = { voters: [1, 2, 3], votersOutgoing: [], learners: [4], witnesses: [] };
    const target = planMembership({
      members: [...membersTo(3), member(4, { machine: "n1" })],
      removedIds: [],
      membership,
      followers: [1, 2, 3, 4].map((nodeId) =>
        ({ nodeId, state: "replicate", matchIndex: 9 }) as FollowerStatus
      ),
      lastIndex: 9,
      isMeta: false,
      ...given,
    }) ?? membership;
    deepEqual([target.voters, target.learners], [voters, learners]);
  });
}
