import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { RaftGroup } from "../../../consensus/mod.ts";
import { type ClusterConfig, TestCluster, type TestNode } from "../cluster_fixture.ts";
import { TextMachine } from "../text_machine.ts";

const config: ClusterConfig = { count: 3, options: { quietAfterMs: 300 } };

function groupsOf({ running }: TestNode): readonly RaftGroup<unknown>[] {
  return running?.host.groups() ?? [];
}

function isAsleep(cluster: TestCluster): boolean {
  return cluster.running.flatMap(groupsOf).every(({ isQuiet }) => isQuiet);
}

async function addGroups({ running, group }: TestNode, count: number = 2): Promise<void> {
  await Promise.all(Array.from({ length: count }, (_, place) =>
    running?.host.openGroup({
      groupId: 10 + place,
      machine: new TextMachine(),
      initialMembership: group.membership,
    })));
}

/** Opens more groups, and waits until all sleep. Returns the nodes, the leader of the first group first. */
async function asleep(cluster: TestCluster): Promise<TestNode[]> {
  for (const node of cluster.running) await addGroups(node);
  await cluster.until(() => isAsleep(cluster), "all sleep");
  const leader = await cluster.led();
  return [leader, ...cluster.running.filter((node) => node !== leader)];
}

Deno.test("quiet groups confirm reads in one call per peer, and stay quiet", () =>
  TestCluster.run(config, async (cluster) => {
    for (const node of cluster.running) await addGroups(node, 30);
    await cluster.until(() => isAsleep(cluster), "all sleep");
    for (const node of cluster.running) {
      const callCount = (): number => node.running?.channel.statistics().callCount ?? 0;
      const led = groupsOf(node).filter(({ isLeader }) => isLeader);
      const before = callCount();
      await Promise.all(led.map((group) => group.confirmByQuorum(cluster.deadline(node))));
      deepEqual([led.length > 1, callCount() - before, isAsleep(cluster)], [true, 2, true]);
    }
  }));

Deno.test("a quiet group keeps its lease during a series of reads", () =>
  TestCluster.run(config, async (cluster) => {
    const [leader] = await asleep(cluster);
    await leader.group.confirmByQuorum(cluster.deadline(leader));
    for (let count = 0; count < 100; count++) {
      ok(leader.group.holdsLease() && leader.group.isQuiet);
      await cluster.pass(10);
    }
  }));

Deno.test("followers that lose a quiet leader elect no other during its lease", () =>
  TestCluster.run(config, async (cluster) => {
    const [leader, ...others] = await asleep(cluster);
    await cluster.pass(2_000);
    await leader.group.confirmByQuorum(cluster.deadline(leader));
    cluster.hub.isolate(`node${leader.nodeId}`);
    for (const { group } of others) group.leaderLost();
    others[0].group.campaign({ isForced: false });
    await cluster.until(() => others.some(({ group }) => group.isLeader), "another one leads");
    equal(leader.group.holdsLease(), false);
  }));

Deno.test("followers of a newer leader confirm no read of a quiet one", () =>
  TestCluster.run(config, async (cluster) => {
    const [leader, ...others] = await asleep(cluster);
    leader.running?.clock.pause();
    cluster.hub.isolate(`node${leader.nodeId}`);
    await cluster.until(() => others.some(({ group }) => group.isLeader), "another one leads");
    cluster.hub.heal();
    cluster.hub.cut(`node${leader.nodeId}`, `node${cluster.leader?.nodeId}`);
    ok(leader.group.isLeader && leader.group.isQuiet);
    const read = rejects(leader.group.confirmRead(cluster.deadline(leader)), {
      code: "not_leader",
    });
    await cluster.pass(10);
    leader.running?.clock.resume();
    await read;
  }));

Deno.test("notes travel both ways while a group is quiet", () =>
  TestCluster.run(config, async (cluster) => {
    const [leader, follower] = await asleep(cluster);
    for (const note of [7, 0]) {
      follower.machine.ownNote = note;
      leader.machine.ownNote = 20 - note;
      await cluster.pass(1_000);
      deepEqual([leader, follower].map(({ machine }) => machine.notedLast.note), [note, 20 - note]);
      ok(isAsleep(cluster));
    }
  }));

Deno.test("groups sleep without a dead follower, forget its note, and catch it up on its return", () =>
  TestCluster.run(config, async (cluster) => {
    const [leader, follower] = await asleep(cluster);
    cluster.crash(follower.nodeId);
    for (const text of ["a", "b"]) {
      await cluster.propose(text);
      await cluster.pass(32_000);
      ok(isAsleep(cluster));
    }
    equal(leader.machine.notedLast.note, 0);
    await addGroups(await cluster.start(follower.nodeId));
    deepEqual(await cluster.settled(), ["a", "b"]);
  }));

Deno.test("a quiet leader steps down once a majority is dead", () =>
  TestCluster.run(config, async (cluster) => {
    const [leader, ...others] = await asleep(cluster);
    for (const { nodeId } of others) {
      ok(leader.group.isLeader && isAsleep(cluster));
      cluster.crash(nodeId);
      await cluster.pass(2_000);
    }
    equal(leader.group.isLeader, false);
  }));

Deno.test("a follower that is disconnected from the leader alone causes no election", () =>
  TestCluster.run(config, async (cluster) => {
    const [leader, apart, { nodeId, group }] = await asleep(cluster);
    const { term } = group;
    for (const { running } of [leader, apart]) {
      running?.channel.setPeers([{ nodeId, address: `node${nodeId}` }]);
    }
    await cluster.pass(10_000);
    equal(leader.running?.channel.isConnected(apart.nodeId), false);
    equal(group.term, term);
  }));

Deno.test("idle groups sleep early while many are awake", () =>
  TestCluster.run({ count: 3, options: { quietAfterMs: 60_000 } }, async (cluster) => {
    for (const node of cluster.running) await addGroups(node, 80);
    await cluster.pass(1_500);
    for (const node of cluster.running) {
      ok(groupsOf(node).filter(({ isQuiet }) => !isQuiet).length <= 32);
    }
  }));

Deno.test("GroupHost.statistics() counts awake groups, and not the timers of quiet ones", () =>
  TestCluster.run(config, async (cluster) => {
    const [leader] = await asleep(cluster);
    const counts = () =>
      cluster.running.map(({ running }) => running?.host.statistics().awakeCount);
    deepEqual(counts(), [0, 0, 0]);
    await cluster.propose("a");
    await cluster.settled();
    deepEqual(counts(), [1, 1, 1]);
    await cluster.until(() => isAsleep(cluster), "all sleep");
    ok(leader.group.isLeader);
    deepEqual(counts(), [0, 0, 0]);
  }));

Deno.test("the lease of a quiet leader counts from its heartbeat, not from a late response", () =>
  TestCluster.run(config, async (cluster) => {
    const [leader] = await asleep(cluster);
    const { running, group } = leader;
    ok(running !== undefined);
    const { channel, clock } = running;
    const call = channel.call.bind(channel);
    channel.call = async (...request) => {
      const response = await call(...request);
      await clock.sleep(150);
      return response;
    };
    await group.confirmByQuorum(cluster.deadline(leader));
    deepEqual([group.isQuiet, group.holdsLease()], [true, false]);
  }));

Deno.test("a quiet leader that is cut off loses its lease, and confirms no read", () =>
  TestCluster.run(config, async (cluster) => {
    const [leader] = await asleep(cluster);
    const { running, group } = leader;
    ok(running !== undefined);
    await group.confirmByQuorum(cluster.deadline(leader));
    ok(group.holdsLease());
    cluster.hub.isolate(`node${leader.nodeId}`);
    await cluster.pass(110);
    deepEqual([group.isQuiet, group.holdsLease()], [true, false]);
    running.channel.call = () => Promise.reject(new Error("The connection is gone"));
    await rejects(group.confirmByQuorum(cluster.deadline(leader)), { code: "not_leader" });
  }));
