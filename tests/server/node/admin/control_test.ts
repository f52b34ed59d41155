import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { ConsensusError, PeerCallError } from "../../../../consensus/mod.ts";
import { ClusterControl } from "../../../../server/node/admin/control.ts";
import type { MembershipGrant } from "../../../../sharding/cluster/bootstrap/introduction.ts";
import { memberOfId, type MetaCommand } from "../../../../sharding/cluster/state/meta_state.ts";
import { packBody, unpackBody } from "../../../../sharding/shard/rpc/group_calls.ts";
import { FakeCluster } from "../../../sharding/cluster/admin_fixture.ts";
import { introduction, member, nonceOf } from "../../../sharding/cluster/member_fixture.ts";
import {
  foundersOf,
  openMembers,
  SimMember,
  simWorld,
} from "../../../sharding/cluster/sim_members.ts";
import { arrive, move, placedCluster } from "../../../sharding/placement/placement_fixture.ts";

/** Begins to administer a cluster. */
async function begun(cluster: FakeCluster): Promise<ClusterControl> {
  const control = new ClusterControl(cluster.parts);
  control.start();
  for (const group of cluster.parts.dataGroups) control.add(group, cluster.replica);
  await cluster.pass(1);
  return control;
}

/** Asks to be taken in, as a node that is in no cluster. */
async function joins(cluster: FakeCluster, who = introduction("x")): Promise<MembershipGrant> {
  const handler = cluster.channel.askHandlers.get("join");
  ok(handler !== undefined);
  return unpackBody(
    await cluster.scheduler.until(handler(packBody({ ...who, protocolVersion: 20 }))),
  );
}

function eventsOf(cluster: FakeCluster) {
  return cluster.machine.state.events.map(({ kind, node, groupId }) =>
    `${kind} ${node} ${groupId}`
  );
}

Deno.test("ClusterControl writes the table of a new cluster, with what its leader says of itself", async () => {
  const members = [1, 2, 3].map((nodeId) => member(nodeId, { apiUrl: "old" }));
  const cluster = await FakeCluster.open(members, { isMade: false });
  const control = await begun(cluster);
  equal(cluster.machine.state.clusterId, "c");
  deepEqual(control.members().map(({ apiUrl }) => apiUrl), ["http://n1", "old", "old"]);
  deepEqual(eventsOf(cluster), ["created  0", "election n1 1", "election n1 2"]);
  await control.stop();
});

Deno.test("ClusterControl tells the channel where the members are, as the table changes", async () => {
  const cluster = await FakeCluster.open(undefined, { isMade: false });
  cluster.meta.ledBy(undefined);
  cluster.data.ledBy(undefined);
  const control = await begun(cluster);
  const names = () => cluster.channel.peers.map(({ address }) => address);
  deepEqual(names(), ["n2", "n3"], "the founders");
  const members = [1, 2, 3].map((nodeId) => member(nodeId));
  cluster.apply({ kind: "create", clusterId: "c", members });
  for (const group of [cluster.meta, cluster.data]) {
    group.membership = { ...group.membership, voters: [1, 2] };
  }
  cluster.apply({ kind: "remove", nodeId: 3, reason: "" });
  deepEqual(names(), ["n2"]);
  cluster.apply({ kind: "announce", nodeId: 2, who: { ...members[1], peerAddress: "moved" } });
  deepEqual(names(), ["moved"]);
  const stopping = control.stop();
  await cluster.pass(20_000);
  await stopping;
});

Deno.test("ClusterControl announces where the node is reached now, until the table says so", async () => {
  const members = [member(1, { apiUrl: "old" }), member(2), member(3)];
  const cluster = await FakeCluster.open(members);
  cluster.meta.ledBy(2);
  cluster.data.ledBy(2);
  let count = 0;
  cluster.channel.answer = ({ kind, question }) => {
    const command = question as MetaCommand;
    if (kind !== "propose" || command.kind !== "announce") return {};
    if (++count < 3) throw new ConsensusError("outcome_unknown", "Lost");
    return cluster.apply(command);
  };
  const control = await begun(cluster);
  await cluster.pass(10_000);
  deepEqual([count, memberOfId(cluster.machine.state, 1)?.apiUrl], [3, "http://n1"]);
  await control.stop();
});

Deno.test("ClusterControl has every election written among the events, by whoever won it", async () => {
  const cluster = await FakeCluster.open();
  const control = await begun(cluster);
  cluster.data.ledBy(2);
  await cluster.pass(10);
  cluster.data.ledBy(1, "transfer from 2");
  await cluster.pass(10);
  deepEqual(eventsOf(cluster).slice(1), ["election n1 1", "election n1 2", "transfer n1 2"]);
  equal(control.events({ limit: 1 })[0].reason, "transfer from n2");
  await control.stop();
  cluster.data.ledBy(2);
  cluster.data.ledBy(1);
  await cluster.pass(10);
  equal(eventsOf(cluster).length, 4);
});

Deno.test("ClusterControl.view() is that of this node", async () => {
  const cluster = await FakeCluster.open();
  const control = await begun(cluster);
  const { nodeName, members } = await control.view(cluster.soon);
  deepEqual([nodeName, members.length], ["n1", 3]);
  await control.stop();
});

Deno.test("ClusterControl.events() pages forward, and shows the last ones otherwise", async () => {
  const cluster = await FakeCluster.open();
  const control = await begun(cluster);
  for (let term = 1; term <= 20; term++) {
    const event = { kind: "election", node: "n2", groupId: 2, term, reason: "" } as const;
    cluster.apply({ kind: "event", event });
  }
  const sequences = (options: { limit: number; after?: number }) =>
    control.events(options).map(({ sequence }) => sequence);
  const last = cluster.machine.state.nextSequence - 1;
  deepEqual(sequences({ limit: 3 }), [last - 2, last - 1, last]);
  deepEqual(sequences({ limit: 3, after: 4 }), [5, 6, 7]);
  deepEqual(sequences({ limit: 3, after: last }), []);
  await control.stop();
});

Deno.test("ClusterControl.lagMs is none on a leader, and the time that is not closed on others", async () => {
  const cluster = await FakeCluster.open();
  const control = await begun(cluster);
  deepEqual([control.lagMs, control.isDataLeader, control.holdsData], [0, true, true]);
  cluster.data.ledBy(2);
  equal(control.lagMs, 500);
  cluster.data.isQuiet = true;
  equal(control.lagMs, 0);
  await control.stop();
  const { parts } = cluster;
  const router = new ClusterControl({ ...parts, dataGroups: [], holdsData: false });
  deepEqual([router.lagMs, router.holdsData, router.isDataLeader], [undefined, false, false]);
});

Deno.test("ClusterControl.lagMs is that of the shard that is furthest behind", async () => {
  const cluster = await FakeCluster.open(undefined, { shardCount: 2 });
  const control = await begun(cluster);
  deepEqual([control.lagMs, control.isDataLeader], [0, true]);
  cluster.shards[1].ledBy(2);
  deepEqual([control.lagMs, control.isDataLeader], [500, false]);
  await control.stop();
});

Deno.test("ClusterControl.run() is carried out by the meta leader, and what it refuses is an answer", async () => {
  const cluster = await FakeCluster.open();
  const control = await begun(cluster);
  const transfer = { kind: "transfer", to: "n2" } as const;
  cluster.data.failure = new ConsensusError("refused", "It is changing");
  deepEqual(
    await control.run(transfer, cluster.soon),
    { isDone: false, code: "refused", reason: "It is changing" },
  );
  cluster.meta.ledBy(3);
  cluster.channel.answer = (call) => call;
  deepEqual(
    await control.run(transfer, cluster.soon) as unknown,
    { target: 3, kind: "admin", groupId: 1, question: transfer },
  );
  await control.stop();
});

Deno.test("ClusterControl.run() refuses an order that the older program of the leader does not know", async () => {
  const cluster = await FakeCluster.open();
  const control = await begun(cluster);
  cluster.meta.ledBy(2);
  cluster.channel.answer = () => null;
  const outcome = await cluster.scheduler.until(control.run({ kind: "rebalance" }, cluster.soon));
  deepEqual(outcome.isDone || outcome.code, "member_missing");
  await control.stop();
});

Deno.test("ClusterControl answers other nodes where it leads, and says so where it does not", async () => {
  const cluster = await FakeCluster.open();
  const control = await begun(cluster);
  const drain = { kind: "drain", name: "n2" } as const;
  const { channel, soon: { deadlineMs } } = cluster;
  const done = await channel.receive("admin", 1, drain, deadlineMs);
  deepEqual(done, { isDone: true, nodeId: 2 });
  const followers = await channel.receive("followers", 2, null, deadlineMs);
  equal((followers as { lastIndex: number }).lastIndex, 100);
  cluster.meta.ledBy(2);
  cluster.data.ledBy(2);
  await rejects(channel.receive("admin", 1, drain, deadlineMs), { code: "not_leader" });
  await rejects(channel.receive("followers", 2, null, deadlineMs), { code: "not_leader" });
  await channel.receive("campaign", 2, null, deadlineMs);
  deepEqual(cluster.data.told, ["campaign, forced"]);
  await control.stop();
});

Deno.test("ClusterControl takes a node in: a new one, one that comes again, one that has lost its data", async () => {
  const cluster = await FakeCluster.open();
  const control = await begun(cluster);
  const grant = await joins(cluster);
  deepEqual([grant.nodeId, grant.isFounder, grant.role], [4, false, "data"]);
  deepEqual(grant.founders.map(({ nodeId }) => nodeId), [1, 2, 3, 4]);
  equal((await joins(cluster)).nodeId, 4, "the same nonce gets the same place");
  const founder = await joins(cluster, introduction("n2", { nonce: nonceOf(2) }));
  deepEqual([founder.nodeId, founder.isFounder], [2, true]);
  const wiped = introduction("n3", { nonce: nonceOf(9) });
  await rejects(joins(cluster, wiped), { code: "refused" });
  cluster.channel.connected.delete(3);
  const again = await joins(cluster, wiped);
  deepEqual([again.nodeId, again.isFounder], [5, false]);
  deepEqual(cluster.machine.state.removedIds, [3]);
  await rejects(joins(cluster, introduction("n1", { nonce: nonceOf(9) })), { code: "refused" });
  await rejects(joins(cluster, introduction("a b")), { code: "invalid" });
  await control.stop();
});

Deno.test("ClusterControl takes no node in before the founders stand in the members table", async () => {
  const members = [1, 2, 3].map((nodeId) => member(nodeId));
  const cluster = await FakeCluster.open(members, { isMade: false });
  cluster.meta.ledBy(undefined);
  const control = await begun(cluster);
  // It leads, and has not heard of it yet.
  Object.assign(cluster.meta, { isLeader: true, leaderId: 1 });
  const joining = joins(cluster);
  await cluster.pass(500);
  cluster.apply({ kind: "create", clusterId: "c", members });
  equal((await joining).nodeId, 4);
  await control.stop();
});

Deno.test("ClusterControl passes on who wants to join to the meta leader", async () => {
  const cluster = await FakeCluster.open();
  const control = await begun(cluster);
  cluster.meta.ledBy(2);
  let count = 0;
  cluster.channel.answer = (call) => {
    if (++count === 1) throw new PeerCallError("not_leader", "No more");
    return call;
  };
  const answer = await cluster.scheduler.until(joins(cluster));
  const question = { ...introduction("x"), protocolVersion: 20 };
  deepEqual(answer as unknown, { target: 2, kind: "join", groupId: 1, question });
  await control.stop();
});

Deno.test("ClusterControl.noteDamage() writes damage among the events, wherever the leader is", async () => {
  const cluster = await FakeCluster.open();
  const control = await begun(cluster);
  control.noteDamage("x".repeat(5_000));
  await cluster.pass(10);
  const { kind, node, reason } = cluster.machine.state.events.at(-1) ?? {};
  deepEqual([kind, node, reason?.length], ["damage", "n1", 1_000]);
  await control.stop();
});

// Guarantee: DUR-2, DUR-6
Deno.test("A member that loses its disk comes back as somebody new, and the old one goes", async () => {
  const world = simWorld();
  const members = await openMembers(world);
  await members[0].put("k", "v");
  for (const [index, { name }] of members.entries()) {
    members[index].kill();
    // The others take their time to notice.
    const fresh = await world.scheduler.until(
      SimMember.open(world, name, undefined, { founders: foundersOf(["a", "b", "c"]) }),
    );
    members[index] = fresh;
    await world.scheduler.run(5_000);
    equal(await fresh.text("k"), "v");
  }
  deepEqual(await members[0].states(), ["4 a voter", "5 b voter", "6 c voter"]);
  await members[1].put("k", "w");
  for (const member of members) await world.scheduler.until(member.node.close());
  deepEqual(members.flatMap(({ fatal }) => fatal), []);
});

Deno.test("A node joins, becomes a voter, leads, and goes", async () => {
  const world = simWorld();
  const members = await openMembers(world);
  await members[0].put("k", "v");
  const joined = await world.scheduler.until(
    SimMember.open(world, "d", undefined, { join: "b" }),
  );
  members.push(joined);
  await world.scheduler.run(5_000);
  deepEqual(await joined.states(), ["1 a voter", "2 b voter", "3 c voter", "4 d voter"]);
  deepEqual(await joined.run({ kind: "transfer", to: "d" }), { isDone: true, nodeId: 4 });
  await world.scheduler.run(1_000);
  const { isMetaLeader, isDataLeader } = joined.node.cluster;
  deepEqual([isMetaLeader, isDataLeader], [true, true]);
  const remove = { kind: "remove", name: "d", isForced: false } as const;
  deepEqual(await joined.run(remove), { isDone: true, nodeId: 4 });
  await world.scheduler.run(5_000);
  deepEqual(await members[1].states(), ["1 a voter", "2 b voter", "3 c voter"]);
  await members[1].put("k", "w");
  equal(await members[2].text("k"), "w");
  for (const member of members) await world.scheduler.until(member.node.close());
  deepEqual(members.flatMap(({ fatal }) => fatal), []);
});

// Guarantee: AVL-2
Deno.test("A removal is answered once the groups have gone on without the member", async () => {
  const cluster = await FakeCluster.open();
  const control = await begun(cluster);
  const remove = (name: string, deadlineMs: number) =>
    cluster.scheduler.until(control.run({ kind: "remove", name, isForced: true }, { deadlineMs }));
  const { soon } = cluster;
  deepEqual(await remove("n3", soon.deadlineMs), { isDone: true, nodeId: 3 });
  deepEqual(cluster.data.membership.voters, [1, 2]);
  cluster.data.isChanging = true;
  const { deadlineMs } = cluster.soon;
  deepEqual(await remove("n2", deadlineMs), { isDone: true, nodeId: 2, isChanging: true });
  equal(cluster.clock.monotonicMs() >= deadlineMs, true);
  await control.stop();
});

// Guarantee: AVL-2
Deno.test("Removals right after each other never leave a cluster without its majority", async () => {
  const world = simWorld();
  const members = await openMembers(world, ["a", "b", "c", "d"]);
  await members[0].put("k", "v");
  members[3].kill();
  await world.scheduler.run(1_000);
  const remove = (name: string) => members[0].run({ kind: "remove", name, isForced: false });
  const outcomes = await Promise.all([remove("b"), remove("c")]);
  equal(outcomes.filter(({ isDone }) => isDone).length, 1);
  equal((await remove("c")).isDone, false);
  await members[0].put("k", "w");
  equal(await members[0].text("k"), "w");
  for (const member of members.slice(0, 3)) await world.scheduler.until(member.node.close());
});

// Guarantee: DUR-2
Deno.test("A cluster that loses power as a whole is there again, with its table and its data", async () => {
  const world = simWorld();
  let members = await openMembers(world, ["a", "b", "c", "d", "e"]);
  for (let round = 0; round < 4; round++) {
    await members[round].put("k", String(round));
    await world.scheduler.run(100 * round);
    const images = members.map((member) => member.kill());
    const reopened = members.map(({ name }, index) => SimMember.open(world, name, images[index]));
    members = await world.scheduler.until(Promise.all(reopened));
    equal(await members[(round + 2) % 5].text("k"), String(round));
  }
  equal((await members[4].states()).length, 5);
  for (const member of members) await world.scheduler.until(member.node.close());
  deepEqual(members.flatMap(({ fatal }) => fatal), []);
});

Deno.test("ClusterControl.resharding reports a move until it ends", async () => {
  const cluster = await placedCluster([[1, 2], [1, 3]]);
  const control = new ClusterControl(cluster.parts);
  equal(control.resharding, undefined);
  move(cluster, 2, [1, 4]);
  equal(control.resharding, "move");
  arrive(cluster);
  equal(control.resharding, undefined);
});
