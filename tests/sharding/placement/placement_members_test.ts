import { deepEqual, equal, ok } from "node:assert/strict";
import type { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { all, setAll, textsAt } from "../resharding/resharded_cluster.ts";
import {
  holdersOf,
  join,
  placedCluster,
  settle,
  unplacedCluster,
} from "../router/placed_cluster.ts";
import { SimMember } from "../cluster/sim_members.ts";

function idOf(cluster: ArchivedCluster, name: string): number | undefined {
  const [{ node }] = cluster.members.values();
  return node.cluster.members().find((member) => member.name === name)?.nodeId;
}

/** Starts a node on an empty folder, under the name of one that is down. */
async function startEmpty(cluster: ArchivedCluster, name: string): Promise<void> {
  const [join] = cluster.members.keys();
  const joining = SimMember.open(cluster.world, name, undefined, { join });
  cluster.members.set(name, await cluster.world.scheduler.until(joining, 120_000));
}

Deno.test("An empty folder does not take the name of the last node of a placed shard", async () => {
  await using cluster = await placedCluster();
  await setAll(cluster, "0");
  const image = cluster.kill("b");
  await cluster.run(3_000);
  // Its volume is not mounted.
  await startEmpty(cluster, "b").then(() => cluster.kill("b"), () => {});
  await cluster.start([["b", image]], { isArchiving: false });
  deepEqual(await textsAt(cluster), all("0"));
});

Deno.test("Empty folders do not take the names of two of the three nodes of a placed shard", async () => {
  await using cluster = await unplacedCluster();
  for (const name of ["d", "e"]) await join(cluster, name, "data");
  await settle(cluster, { kind: "rebalance", replicaCount: 3 });
  await cluster.run(6_000);
  await setAll(cluster, "0");
  const names = holdersOf(cluster, 1).filter((name) => name !== "a").slice(0, 2);
  const images = names.map((name) => [name, cluster.kill(name)] as const);
  await cluster.run(3_000);
  for (const name of names) await startEmpty(cluster, name).catch(() => {});
  await cluster.run(3_000);
  for (const name of names) if (cluster.members.has(name)) cluster.kill(name);
  await cluster.start(images, { isArchiving: false });
  deepEqual(await textsAt(cluster), all("0"));
});

Deno.test("An empty folder takes the name of a node that the placed shards can do without", async () => {
  await using cluster = await unplacedCluster();
  await settle(cluster, { kind: "rebalance", replicaCount: 3 });
  await setAll(cluster, "0");
  const before = idOf(cluster, "b");
  cluster.kill("b");
  await cluster.run(3_000);
  await startEmpty(cluster, "b");
  await cluster.run(3_000);
  ok(idOf(cluster, "b") !== before);
  deepEqual(await textsAt(cluster, "b"), all("0"));
});

for (const leader of ["a", "w"]) {
  Deno.test(`No learner replaces a node that a placed shard needs, while ${leader} leads the members`, async () => {
    await using cluster = await placedCluster();
    await join(cluster, "w", "witness");
    await join(cluster, "l", "learner");
    await setAll(cluster, "0");
    await cluster.member().run({ kind: "set", settings: { autoReplaceAfterMs: 5_000 } });
    await cluster.member().run({ kind: "failover", to: leader }).catch(() => {});
    await cluster.run(2_000);
    ok(cluster.member(leader).node.cluster.isMetaLeader);
    const image = cluster.kill("b");
    await cluster.run(10_000);
    await cluster.start([["b", image]], { isArchiving: false });
    deepEqual(await textsAt(cluster), all("0"));
  });
}

Deno.test("A shard is short until the copy in the place of a lost one is there", async () => {
  await using cluster = await unplacedCluster();
  await join(cluster, "d", "data");
  await settle(cluster, { kind: "rebalance", replicaCount: 3 });
  await cluster.run(6_000);
  const name = holdersOf(cluster, 1).filter((name) => name !== "a")[0];
  cluster.kill(name);
  await cluster.run(3_000);
  const { node, scheduler } = cluster.member();
  equal((await cluster.member().run({ kind: "remove", name, isForced: false })).isDone, true);
  for (let count = 0; count < 100; count++) {
    const [{ state, replicas }] = await scheduler.until(node.cluster.shards(cluster.member().soon));
    const thereCount = replicas.filter(({ move }) => move !== "coming").length;
    if (thereCount < 3) equal(state, "short", JSON.stringify(replicas));
    await cluster.run(30);
  }
});

Deno.test("A node without shards that reaches nobody is no replica without lag", async () => {
  await using cluster = await placedCluster();
  await setAll(cluster, "0");
  for (const name of ["b", "c"]) cluster.kill(name);
  await cluster.run(30_000);
  equal(cluster.member().node.cluster.lagMs, undefined);
});
