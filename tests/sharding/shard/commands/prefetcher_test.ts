import { deepEqual, equal, ok } from "node:assert/strict";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { isBeingBuilt } from "../../../../sharding/shard/model/declarations.ts";
import { simulation } from "../../../../storage/env/buggify.ts";
import { treeOptionsDefault } from "../../../../storage/model/options.ts";
import { identity, transaction } from "../../../support/sharding/entry_building.ts";
import { SlowReads } from "../../../support/sharding/slow_reads.ts";
import { TestCluster } from "../../../support/sharding/test_cluster.ts";
import {
  createUnique,
  putUser,
  setUsers,
  told,
  user,
} from "../../../support/sharding/unique_users.ts";

const names = Array.from({ length: 40 }, (_, at) => `n${at}`);
const addAll = transaction({ mutations: names.map((key) => ({ op: "add", key, operand: 1 })) });

for (const shardCount of [1, 3]) {
  Deno.test(`No node of a cluster with ${shardCount} shards blocks on a slow disk to write`, async () => {
    const tree = { table: { ...treeOptionsDefault.table, blockSizeBytes: 128 } };
    await using cluster = await TestCluster.open(
      { blockCacheBytes: 0, sampleLookMs: 0, tree },
      shardCount,
    );
    const { clock, soon } = cluster;
    const nodes = [...cluster.nodes.keys()];
    const run = (command: Command, at = 0) =>
      cluster.database(nodes[at % 3]).run(command, {
        ...soon,
        request: at > 0 ? identity(at, 0) : undefined,
      });
    await run(createUnique);
    while ((await cluster.database("a").catalog(soon)).indexes.some(isBeingBuilt)) {
      await clock.sleep(50);
    }
    await run(setUsers(Object.fromEntries(names.map((name) => [name, name]))));
    const added = await run(addAll, 100);
    await cluster.put("a", "ordered", "old");
    await clock.sleep(100);
    const reads = new SlowReads(() => clock.sleep(3));
    for (const name of nodes) reads.cover(cluster.disk(name), ".sst");
    for (const name of nodes) await cluster.node(name).flush();

    using cleanup = new DisposableStack();
    simulation.takesRareWay = (point) => point === "read_slow";
    cleanup.defer(() => simulation.takesRareWay = undefined);
    reads.reset();
    deepEqual(await run(addAll, 100), added);
    const results = await Promise.all(([
      putUser("n1", "n2"),
      putUser("n3", "new"),
      { ...putUser("n4", "n4"), condition: { kind: "absent" } },
      setUsers({ n5: "n6", n6: "n5", n7: undefined }),
      { kind: "delete", key: "u/n8" },
      addAll,
    ] as const).map((command, at) => run(command, at)));
    const committed = "committed";
    deepEqual(results.map(told), [
      "u/n2",
      committed,
      "condition_failed",
      committed,
      committed,
      committed,
    ]);
    // Only the first of these waits for the disk.
    await cluster.database(await cluster.leader()).batch([
      { op: "delete", key: "ordered" },
      { op: "set", key: "ordered", value: user(1) },
    ], soon);
    await clock.sleep(100);
    equal(reads.syncCount, 0);
    ok(reads.parallelCount > 5);
    equal(await cluster.text("a", "ordered"), '{"v":1}');
  });
}

Deno.test("A batch keeps the order of a key across a rejected operation", async () => {
  await using cluster = await TestCluster.open({ blockCacheBytes: 0, valueSizeBytesMax: 1_024 });
  const leader = await cluster.leader();
  const cases = [...cluster.nodes.keys()].flatMap((node) =>
    [1, 2_048].map((sizeBytes) => ({ node, sizeBytes, key: `${node}/${sizeBytes}` }))
  );
  for (const { key } of cases) await cluster.put(leader, key, "old");
  new SlowReads(() => cluster.clock.sleep(30)).cover(cluster.disk(leader), ".sst");
  await cluster.node(leader).flush();
  using cleanup = new DisposableStack();
  simulation.takesRareWay = (point) => point === "read_slow";
  cleanup.defer(() => simulation.takesRareWay = undefined);
  const lost: string[] = [];
  for (const { node, sizeBytes, key } of cases) {
    const results = await cluster.database(node).batch([
      { op: "delete", key },
      { op: "set", key, value: user("x".repeat(sizeBytes)) },
      { op: "set", key, value: user(1) },
    ], cluster.soon);
    deepEqual(
      results.map((one) => one.kind === "write" && one.result.outcome === "committed"),
      [true, sizeBytes === 1, true],
    );
    if (await cluster.text(node, key) !== '{"v":1}') lost.push(key);
  }
  deepEqual(lost, []);
});
