import { deepEqual, equal } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/mod.ts";
import {
  type CopyReport,
  serveCopies,
  shardsView,
} from "../../../sharding/placement/shards_view.ts";
import { FakeCluster } from "../cluster/admin_fixture.ts";
import { member } from "../cluster/member_fixture.ts";
import { move, placedCluster } from "./placement_fixture.ts";

const report = { groupId: 2, leaderId: 1, term: 5, lagMs: 0, sizeBytes: 10, writesPerSecond: 2 };
const copies: readonly CopyReport[] = [report, { ...report, groupId: 3, leaderId: 2, term: 6 }];

async function open(answer: () => unknown = () => copies) {
  const members = [
    member(1),
    member(2),
    member(3, { role: "learner", zone: "b" }),
    member(4, { role: "witness" }),
    member(5, { isExpected: true }),
  ];
  const cluster = await FakeCluster.open(members, { shardCount: 2 });
  cluster.channel.answer = answer;
  const view = (own = copies) => shardsView(cluster.parts, { copies: own, ...cluster.soon });
  return { cluster, view };
}

Deno.test("shardsView() tells the hashes, the leader and the copies of each shard", async () => {
  const { cluster, view } = await open();
  const [first, second] = await view();
  deepEqual(first, {
    id: 1,
    hashes: { start: 0, end: 2 ** 31 },
    leader: "n1",
    state: "ok",
    sizeBytes: 10,
    writesPerSecond: 2,
    replicas: ["n1", "n2", "n3"].map((node) => ({
      node,
      zone: node === "n3" ? "b" : "",
      isAlive: true,
      lagMs: 0,
    })),
  });
  deepEqual([second.id, second.hashes.end, second.leader], [2, 2 ** 32, "n2"]);
  deepEqual(cluster.channel.asked.map(({ target }) => target), [2, 3], "only nodes with data");
});

Deno.test("shardsView() believes the newest term, and takes size and load from the leader", async () => {
  const newer = { ...report, leaderId: 2, term: 7, sizeBytes: 99, writesPerSecond: 5 };
  const { view } = await open(() => [newer, newer]);
  const [{ leader, sizeBytes, writesPerSecond }] = await view();
  deepEqual([leader, sizeBytes, writesPerSecond], ["n2", 99, 5]);
});

Deno.test("shardsView() names the worst that is wrong with a shard", async () => {
  const states = async (other: Partial<CopyReport>, { isAway = false, own = copies } = {}) => {
    const { cluster, view } = await open(() => copies.map((copy) => ({ ...copy, ...other })));
    if (isAway) cluster.channel.connected.delete(2);
    return (await view(own)).map(({ state }) => state);
  };
  deepEqual(await states({}), ["ok", "ok"]);
  deepEqual(await states({}, { isAway: true }), ["short", "short"]);
  deepEqual(await states({ lagMs: 1_001 }, { isAway: true }), ["lagging", "lagging"]);
  const own = copies.map((copy) => ({ ...copy, leaderId: undefined }));
  deepEqual(await states({ leaderId: undefined }, { own }), ["leaderless", "leaderless"]);
});

Deno.test("shardsView() waits half a second for a node that is silent, and no longer", async () => {
  const { cluster, view } = await open();
  const { channel } = cluster;
  const call = channel.call.bind(channel);
  const waits: number[] = [];
  channel.call = (target, kind, body, options?: { deadlineMs: number }) => {
    if (target !== 3) return call(target, kind, body);
    waits.push((options?.deadlineMs ?? Infinity) - cluster.clock.monotonicMs());
    return Promise.reject(new ConsensusError("deadline_exceeded", "Cannot call: planted"));
  };
  const [{ state, replicas }] = await view();
  deepEqual([state, waits], ["lagging", [500]]);
  deepEqual(replicas.map(({ isAlive, lagMs }) => [isAlive, lagMs]), [
    [true, 0],
    [true, 0],
    [true, undefined],
  ]);
});

Deno.test("shardsView() of a node without data goes by what the others say", async () => {
  const { cluster, view } = await open();
  deepEqual((await view([])).map(({ leader }) => leader), ["n1", "n2"]);
  for (const nodeId of [2, 3]) cluster.channel.connected.delete(nodeId);
  const [{ leader, state, sizeBytes }] = await view([]);
  deepEqual([leader, state, sizeBytes], [undefined, "leaderless", undefined]);
});

Deno.test("serveCopies() answers also on a node that leads nothing", async () => {
  const { cluster } = await open();
  cluster.meta.ledBy(2);
  serveCopies(cluster.parts, () => copies);
  const answer = await cluster.channel.receive("copies", 1, null, cluster.soon.deadlineMs);
  equal(JSON.stringify(answer), JSON.stringify(copies));
});

Deno.test("shardsView() shows the holders of a placed shard, and minds no copy that comes or leaves", async () => {
  const cluster = await placedCluster([[1, 2], [1, 2]]);
  move(cluster, 1, [1, 3]);
  cluster.channel.answer = ({ target }) => target === 3 ? [] : copies;
  const shards = await shardsView(cluster.parts, { copies, ...cluster.soon });
  deepEqual(shards.map(({ replicas }) => replicas.map(({ node, move }) => [node, move])), [
    [["n1", undefined], ["n2", "leaving"], ["n3", "coming"]],
    [["n1", undefined], ["n2", undefined]],
  ]);
  deepEqual(shards.map(({ state }) => state), ["ok", "ok"]);
});

Deno.test("shardsView() calls a shard short that has fewer replicas than it could", async () => {
  const cluster = await placedCluster([[1, 2, 3, 4], [1, 2, 3]]);
  cluster.channel.answer = () => copies;
  const states = async () =>
    (await shardsView(cluster.parts, { copies, ...cluster.soon })).map(({ state }) => state);
  deepEqual(await states(), ["ok", "short"]);
  cluster.apply({ kind: "remove", nodeId: 4, reason: "" });
  deepEqual(await states(), ["ok", "ok"]);
});
