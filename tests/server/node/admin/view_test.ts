import { deepEqual, equal } from "node:assert/strict";
import { clusterView, LagMeter, serveFollowers } from "../../../../server/node/admin/view.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { FakeCluster } from "../../../sharding/cluster/admin_fixture.ts";
import { member } from "../../../sharding/cluster/member_fixture.ts";
import {
  arrive,
  membersTo,
  move,
  placedCluster,
} from "../../../sharding/placement/placement_fixture.ts";

Deno.test("clusterView() says who is in the cluster and how far behind", async () => {
  const members = [
    member(1),
    member(2),
    member(3, { role: "learner" }),
    member(4, { role: "witness" }),
    member(5, { role: "router" }),
    member(6, { isExpected: true }),
    member(7),
  ];
  const cluster = await FakeCluster.open(members);
  cluster.meta.membership = cluster.data.membership = {
    ...cluster.data.membership,
    voters: [1, 2, 4],
    learners: [3, 7],
    witnesses: [4],
  };
  cluster.data.matches.set(2, 90);
  cluster.channel.connected.delete(2);
  const { parts } = cluster;
  serveFollowers(parts, parts.dataGroups[0]);
  const view = await clusterView(parts, cluster.soon);
  deepEqual(
    view.members.map(({ name, state, isAlive, lagEntries }) => [name, state, isAlive, lagEntries]),
    [
      ["n1", "voter", true, 0],
      ["n2", "voter", false, 10],
      ["n3", "learner", true, undefined],
      ["n4", "witness", true, 0],
      ["n5", "router", true, undefined],
      ["n6", "expected", true, undefined],
      ["n7", "joining", true, 0],
    ],
  );
  deepEqual(
    view.members.map(({ shardCount, comingCount }) => `${shardCount}+${comingCount}`),
    ["1+0", "1+0", "1+0", "0+0", "0+0", "0+0", "0+1"],
  );
  deepEqual(
    [view.metaLeader, view.dataLeader, view.clusterId, view.nodeName, view.role],
    ["n1", "n1", "c", "n1", "data"],
  );
});

Deno.test("clusterView() calls a member a voter only once it votes in every group", async () => {
  const cluster = await FakeCluster.open(undefined, { shardCount: 2 });
  const stateOfThird = async () =>
    (await clusterView(cluster.parts, cluster.soon)).members[2].state;
  for (const group of [cluster.meta, ...cluster.shards]) {
    const { membership } = group;
    group.membership = { ...membership, voters: [1, 2], learners: [3] };
    equal(await stateOfThird(), "joining");
    group.membership = membership;
    equal(await stateOfThird(), "voter");
  }
});

Deno.test("clusterView() asks the leader how far the others are, and does without", async () => {
  const cluster = await FakeCluster.open();
  cluster.data.ledBy(2);
  cluster.channel.answer = () => ({ lastIndex: 50, followers: [{ nodeId: 3, matchIndex: 45 }] });
  const lags = async () =>
    (await clusterView(cluster.parts, cluster.soon)).members.map(({ lagEntries }) => lagEntries);
  deepEqual(await lags(), [undefined, 0, 5]);
  cluster.channel.connected.delete(2);
  deepEqual(await lags(), [undefined, undefined, undefined]);
});

Deno.test("clusterView() tells the leader of each shard, and of each member the largest lag", async () => {
  const cluster = await FakeCluster.open(undefined, { shardCount: 2 });
  const { parts, shards: [first, second] } = cluster;
  for (const group of parts.dataGroups) serveFollowers(parts, group);
  first.matches.set(2, 98).set(3, 40);
  second.matches.set(2, 70).set(3, 99);
  const view = await clusterView(parts, cluster.soon);
  deepEqual(view.members.map(({ lagEntries }) => lagEntries), [0, 30, 60]);
  deepEqual([view.dataLeader, view.shards.map(({ leader }) => leader)], ["n1", ["n1", "n1"]]);
  second.ledBy(3);
  cluster.channel.answer = () => ({ lastIndex: 50, followers: [] });
  const { dataLeader, shards } = await clusterView(parts, cluster.soon);
  deepEqual([dataLeader, shards.map(({ leader }) => leader)], [undefined, ["n1", "n3"]]);
});

Deno.test("clusterView() says that this node was removed, and why", async () => {
  const cluster = await FakeCluster.open();
  const view = await clusterView(cluster.parts, { ...cluster.soon, removal: "gone" });
  deepEqual(
    [view.removal, ...view.members.map(({ state }) => state)],
    ["gone", "removed", "voter", "voter"],
  );
});

function open() {
  const clock = new ManualClock();
  const replica = { closedVersion: 0, versionNow: 0, isBehind: false };
  const group = { isLeader: false, isQuiet: false, leaderId: undefined as number | undefined };
  const meter = new LagMeter({ clock, replica, group });
  const follow = (leaderId: number | undefined) => {
    group.leaderId = leaderId;
    meter.roleChanged();
  };
  return { clock, replica, group, meter, follow };
}

Deno.test("LagMeter tells of no lag where nothing has come yet", () => {
  const { meter, replica, group } = open();
  equal(meter.lagMs, undefined);
  group.isLeader = true;
  equal(meter.lagMs, 0);
  group.isLeader = false;
  // Alone since the start, with what was there before.
  Object.assign(replica, { closedVersion: 1_000_000, versionNow: 61_000_000 });
  equal(meter.lagMs, 60_000);
});

Deno.test("LagMeter counts from when the leader was lost, however long nobody had written", () => {
  const { clock, replica, group, meter, follow } = open();
  follow(2);
  Object.assign(replica, { closedVersion: 1_000_000, versionNow: 3_600_000_000 });
  equal(meter.lagMs, 0);
  group.isQuiet = true;
  clock.advance(3_600_000);
  equal(meter.lagMs, 0);
  group.isQuiet = false;
  follow(undefined);
  clock.advance(300);
  // Another attempt to elect somebody says nothing new.
  follow(undefined);
  clock.advance(200);
  equal(meter.lagMs, 500);
  follow(3);
  equal(meter.lagMs, 0);
});

Deno.test("LagMeter goes by the closed version while the replica catches up", () => {
  const { clock, replica, meter, follow } = open();
  follow(2);
  clock.advance(60_000);
  Object.assign(replica, { closedVersion: 1_000_000, versionNow: 1_250_000, isBehind: true });
  equal(meter.lagMs, 250);
  follow(undefined);
  equal(meter.lagMs, 250);
});

Deno.test("clusterView() tells of placed shards that are elsewhere, and calls all their nodes voters", async () => {
  const cluster = await placedCluster([[1, 2], [3, 4]]);
  cluster.shards[1].ledBy(3);
  cluster.channel.answer = () => ({ lastIndex: 50, followers: [{ nodeId: 4, matchIndex: 45 }] });
  const { dataGroups: placedGroups } = cluster.parts;
  const parts = { ...cluster.parts, placedGroups, dataGroups: placedGroups.slice(0, 1) };
  const { shards, members, replicaCount, settings } = await clusterView(parts, cluster.soon);
  deepEqual(shards.map(({ leader }) => leader), ["n1", "n3"]);
  deepEqual(members.map(({ state }) => state), ["voter", "voter", "voter", "voter"]);
  deepEqual([members[3].lagEntries, replicaCount, settings.splitSizeBytes], [5, 2, 2 * 2 ** 30]);
});

Deno.test("clusterView() counts the shards that each member holds, and those on their way to it", async () => {
  const others = [member(5, { role: "learner" }), member(6, { role: "witness" })];
  const cluster = await placedCluster([[1, 2], [2, 3]], [...membersTo(4), ...others]);
  cluster.meta.membership = { ...cluster.meta.membership, learners: [5] };
  const counts = async () =>
    (await clusterView(cluster.parts, cluster.soon)).members
      .map(({ shardCount, comingCount }) => `${shardCount}+${comingCount}`);
  deepEqual(await counts(), ["1+0", "2+0", "1+0", "0+0", "2+0", "0+0"]);
  move(cluster, 1, [1, 4]);
  deepEqual(await counts(), ["1+0", "2+0", "1+0", "0+1", "2+0", "0+0"]);
  arrive(cluster);
  deepEqual(await counts(), ["1+0", "1+0", "1+0", "1+0", "2+0", "0+0"]);
});
