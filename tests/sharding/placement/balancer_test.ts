import { deepEqual, equal, ok } from "node:assert/strict";
import { Balancer } from "../../../sharding/placement/balancer.ts";
import { planLeaderMoves } from "../../../sharding/placement/leader_moves.ts";
import { shardsOf } from "../../../sharding/cluster/parts.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { servingAt } from "../resharding/resharded_cluster.ts";
import type { ShardView } from "../../../sharding/cluster/state/member.ts";
import { FakeCluster } from "../cluster/admin_fixture.ts";
import { arrive, membersTo, move, nodesIn, placedCluster } from "./placement_fixture.ts";

const names = ["n1", "n2", "n3"];

/** Returns shards on three nodes, each with its leader, its writes and its size. */
function viewsOf(...figures: [string, number, number?][]): ShardView[] {
  return figures.map(([leader, writesPerSecond, sizeBytes = 1], at) => ({
    id: at + 1,
    hashes: { start: 0, end: 0 },
    leader,
    state: "ok",
    sizeBytes,
    writesPerSecond,
    replicas: names.map((node) => ({ node, zone: "", isAlive: true, lagMs: 0 })),
  }));
}

/** Returns a function that has a balancer look after some time. Nodes are lost from the beginning on. */
async function balancerOf(cluster: FakeCluster, views: ShardView[] = [], lostIds: number[] = []) {
  const balancer = new Balancer(cluster.parts, () => Promise.resolve(views));
  const lost = new Map(lostIds.map((nodeId) => [nodeId, cluster.clock.monotonicMs()]));
  for (const nodeId of lostIds) cluster.channel.connected.delete(nodeId);
  await balancer.look(lost);
  return async (ms: number) => {
    await cluster.pass(ms);
    await balancer.look(lost);
  };
}

/** Three nodes that have both shards, and are not placed. */
async function plainCluster(settings: object, shardCount = 2): Promise<FakeCluster> {
  const cluster = await FakeCluster.open(undefined, { shardCount });
  cluster.channel.answer = () => null;
  cluster.apply({ kind: "set", settings });
  cluster.takeProposed();
  return cluster;
}

const lastReason = ({ machine }: FakeCluster) => machine.state.events.at(-1)?.reason;

Deno.test("Balancer lets shards grow larger when each node has many", async () => {
  for (const [gibibytes, isSplit] of [[3.9, false], [4, true]] as const) {
    const pairs = Array.from({ length: 16 }, (_, at) => at % 2 === 0 ? [1, 2] : [3, 4]);
    const cluster = await placedCluster(pairs);
    const sizes = pairs.map((): [string, number, number] => ["n1", 0, gibibytes * 2 ** 30]);
    await (await balancerOf(cluster, viewsOf(...sizes)))(60_000);
    equal(cluster.machine.state.shards?.job !== undefined, isSplit);
  }
});

Deno.test("Balancer splits the largest shard above the size, a minute into its term", async () => {
  const cluster = await plainCluster({ splitSizeBytes: 100 });
  const lookAfter = await balancerOf(cluster, viewsOf(["n1", 0, 100], ["n2", 0, 200]));
  cluster.meta.ledBy(1);
  await lookAfter(60_000);
  await lookAfter(59_000);
  deepEqual(cluster.proposed, []);
  await lookAfter(1_000);
  deepEqual(cluster.machine.state.shards?.job?.sources, [3]);
  equal(lastReason(cluster), "shard 2 is split because of its size");
  cluster.takeProposed();
  await lookAfter(60_000);
  deepEqual(cluster.proposed, [], "one job at a time");
});

Deno.test("Balancer splits nothing that is small, without a setting, or while a member is down", async () => {
  for (const splitSizeBytes of [201, 0, 100]) {
    const cluster = await plainCluster({ splitSizeBytes });
    if (splitSizeBytes === 100) cluster.channel.connected.delete(3);
    const lookAfter = await balancerOf(cluster, viewsOf(["n1", 9_000, 200], ["n2", 0]));
    await lookAfter(60_000);
    deepEqual(cluster.proposed, [], `${splitSizeBytes}`);
  }
});

Deno.test("Balancer splits a shard with many writes only if a node has little to do, and not for ever", async () => {
  const cases: [ShardView[], boolean][] = [
    [viewsOf(["n1", 500], ["n2", 200], ["n3", 199]), true],
    [viewsOf(["n1", 500], ["n2", 200], ["n3", 200]), false],
    [viewsOf(["n1", 499], ["n2", 0], ["n3", 0]), false],
    [viewsOf(["n1", 500], ...Array(11).fill(["n2", 0])), false],
  ];
  for (const [views, isSplit] of cases) {
    const cluster = await plainCluster({ splitWritesPerSecond: 500 }, views.length);
    await (await balancerOf(cluster, views))(60_000);
    equal(lastReason(cluster) === "shard 1 is split because of its load", isSplit);
  }
});

Deno.test("Balancer evens the nodes out each minute, unless a shard moves", async () => {
  const cluster = await placedCluster([[1, 2], [1, 2]]);
  const lookAfter = await balancerOf(cluster);
  await lookAfter(1_000);
  deepEqual(nodesIn(cluster), ["12", "12"]);
  await lookAfter(60_000);
  deepEqual([...nodesIn(cluster).join("")].sort(), ["1", "2", "3", "4"]);
  move(cluster, 1, [1, 2]);
  move(cluster, 2, [1, 2]);
  await lookAfter(60_000);
  deepEqual(nodesIn(cluster), ["12", "12"]);
});

Deno.test("Balancer gives a shard of the busiest leader to another, before it splits", async () => {
  const cluster = await plainCluster({ splitWritesPerSecond: 500, leaderLayout: "spread" }, 3);
  await (await balancerOf(cluster, viewsOf(["n1", 900], ["n1", 800], ["n2", 100])))(60_000);
  const { current = [], job } = cluster.machine.state.shards ?? {};
  deepEqual([current.map(({ leaderId }) => leaderId), job], [[3, undefined, undefined], undefined]);
  equal(lastReason(cluster), "n3 takes over as leader of shard 1: n1 has too much write load");
});

Deno.test("Balancer gives no shard to another node while the leaders are together", async () => {
  const cluster = await plainCluster({}, 3);
  await (await balancerOf(cluster, viewsOf(["n1", 900], ["n1", 800], ["n1", 100])))(60_000);
  deepEqual(cluster.takeProposed(), []);
});

Deno.test("planLeaderMoves() moves nothing for few writes, a small gain, or to who cannot lead", () => {
  const planLeaderMove = (views: ShardView[], able: string[]) => planLeaderMoves(views, able).at(0);
  const hot = viewsOf(["n1", 500], ["n1", 500]);
  deepEqual(planLeaderMove(hot, names), { shard: 1, from: "n1", to: "n2" });
  equal(planLeaderMove(viewsOf(["n1", 500], ["n1", 499]), names), undefined);
  equal(planLeaderMove(viewsOf(["n1", 5_000], ["n1", 900]), names), undefined);
  equal(planLeaderMove(hot, ["n1"]), undefined);
  const away = hot.map((shard) => ({
    ...shard,
    replicas: shard.replicas.map((copy) => ({ ...copy, isAlive: copy.node !== "n2" })),
  }));
  equal(planLeaderMove(away, names)?.to, "n3");
});

Deno.test("Balancer replaces the replicas of a node that is removed or emptied, within a second", async () => {
  const commands = [
    { kind: "remove", nodeId: 3, reason: "" },
    { kind: "drain", nodeId: 3, isDraining: true, isEmptying: true },
  ] as const;
  for (const command of commands) {
    const cluster = await placedCluster([[1, 2, 3], [1, 2, 4]]);
    const lookAfter = await balancerOf(cluster);
    ok(cluster.apply(command).isDone);
    await lookAfter(1_000);
    deepEqual(nodesIn(cluster), ["124", "124"], command.kind);
    cluster.takeProposed();
    await lookAfter(1_000);
    deepEqual(cluster.proposed, [], "once");
  }
});

Deno.test("Balancer takes no shard from a node that only drains, and gives it none", async () => {
  const cluster = await placedCluster([[1, 2, 3], [1, 2, 3], [1, 2, 3], [1, 2, 3]]);
  for (const nodeId of [3, 4]) cluster.apply({ kind: "drain", nodeId, isDraining: true });
  const lookAfter = await balancerOf(cluster);
  await lookAfter(61_000);
  deepEqual(nodesIn(cluster), ["123", "123", "123", "123"]);
  cluster.apply({ kind: "drain", nodeId: 4, isDraining: false });
  await lookAfter(61_000);
  ok(nodesIn(cluster).every((nodes) => nodes?.includes("3")));
  ok(nodesIn(cluster).some((nodes) => nodes?.includes("4")));
});

Deno.test("Balancer places the shards once there are keys, and more nodes than replicas", async () => {
  const cases = [[4, 1, 3], [3, 1, undefined], [4, 0, undefined]] as const;
  for (const [nodeCount, sizeBytes, placedCount] of cases) {
    const members = membersTo(nodeCount);
    const cluster = await FakeCluster.open(members, { shardCount: 2, isMade: false });
    cluster.apply({ kind: "create", clusterId: "c", members, replicaCount: 3 });
    await balancerOf(cluster, viewsOf(["n1", 0, sizeBytes], ["n2", 0, 0]));
    deepEqual(nodesIn(cluster).map((nodes) => nodes?.length), [placedCount, placedCount]);
  }
});

Deno.test("Balancer replaces the replicas of a lost node after the time that is set, or never", async () => {
  for (const [autoReplaceAfterMs, nodes] of [[5_000, "124"], [0, "123"]] as const) {
    const cluster = await placedCluster([[1, 2, 3], [1, 2, 4]]);
    cluster.apply({ kind: "set", settings: { autoReplaceAfterMs } });
    const lookAfter = await balancerOf(cluster, [], [3]);
    await lookAfter(4_000);
    deepEqual(nodesIn(cluster), ["123", "124"]);
    await lookAfter(100_000);
    deepEqual(nodesIn(cluster), [nodes, "124"]);
  }
});

const lateMoves: readonly [string, { nodeCount: number; isDraining: boolean }, string][] = [
  ["takes it back", { nodeCount: 5, isDraining: false }, "123"],
  ["has it go elsewhere if the giver drains", { nodeCount: 5, isDraining: true }, "125"],
  ["rather keeps a giver that drains than lose it", { nodeCount: 4, isDraining: true }, "123"],
];

for (const [what, { nodeCount, isDraining }, nodes] of lateMoves) {
  Deno.test(`Balancer waits a minute for the node that a shard moves to, then ${what}`, async () => {
    const cluster = await placedCluster([[1, 2, 3]], membersTo(nodeCount));
    cluster.apply({ kind: "drain", nodeId: 3, isDraining, isEmptying: isDraining });
    move(cluster, 1, [1, 2, 4]);
    const lookAfter = await balancerOf(cluster, [], [4]);
    await lookAfter(59_000);
    deepEqual(nodesIn(cluster), ["124"]);
    await lookAfter(1_000);
    deepEqual(nodesIn(cluster), [nodes]);
  });
}

Deno.test("planLeaderMoves() spreads many small loads at once, and then rests", () => {
  const views = viewsOf(...Array(30).fill(["n1", 100]), ...Array(30).fill(["n2", 0]));
  for (const { shard, to } of planLeaderMoves(views, names)) {
    views[shard - 1] = { ...views[shard - 1], leader: to };
  }
  const busy = views.slice(0, 30);
  deepEqual(names.map((name) => busy.filter(({ leader }) => leader === name).length), [10, 10, 10]);
  deepEqual(planLeaderMoves(views, names), []);
});

Deno.test("Balancer separates large or busy shards once, and ignores a burst", async () => {
  for (const heavy of [{ sizeBytes: 2 ** 30 }, { writesPerSecond: 9_000 }]) {
    const cluster = await placedCluster([[1], [1], [2], [2]], membersTo(2));
    const calm = viewsOf(["n1", 0], ["n1", 0], ["n2", 0], ["n2", 0]).map((view) => ({
      ...view,
      replicas: [],
    }));
    const skewed = calm.map((view) => view.id <= 2 ? { ...view, ...heavy } : view);
    const views: ShardView[] = [];
    const lookAfter = await balancerOf(cluster, views);
    const show = async (samples: ShardView[][]) => {
      for (const sample of samples) {
        Object.assign(views, sample);
        await lookAfter(20_000);
        arrive(cluster);
      }
      return shardsOf(cluster.parts).revision;
    };
    equal(await show([]), await show([calm, calm, skewed]));
    const revision = await show(Array(3).fill(skewed));
    deepEqual(nodesIn(cluster).slice(0, 2).sort(), ["1", "2"]);
    equal(await show(Array(9).fill(skewed)), revision);
  }
});

Deno.test("Balancer runs due splits back to back, but does not repeat a futile one", async () => {
  for (const [prefix, shardCount] of [["", 4], ["{tag}", 2]] as const) {
    await using cluster = ArchivedCluster.closed(["a"]);
    await cluster.start([["a", undefined]], { isArchiving: false });
    const random = new SeededRandom(1);
    for (let at = 0; at < 200; at++) {
      await cluster.member().put(prefix + at, random.bytes(750).toBase64());
    }
    await cluster.member().run({ kind: "set", settings: { splitSizeBytes: 90_000 } });
    await cluster.until(() => servingAt(cluster).length > 1);
    await cluster.run(10_000);
    equal(servingAt(cluster).length, shardCount);
  }
});
