import { deepEqual, ok } from "node:assert/strict";
import type { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { createIndex } from "../../support/sharding/entry_building.ts";
import { reshard } from "../resharding/resharded_cluster.ts";
import { jsonEntry } from "../shard/query/lanes.ts";
import { commit, place, unplacedCluster } from "./placed_cluster.ts";

async function figuresAt(cluster: ArchivedCluster, name: string, prefix = "c/") {
  const { node, scheduler, soon } = cluster.member(name);
  const { entryCount, fields, ageMs } = await scheduler.until(node.prefixStatistics(prefix, soon));
  const { distinctCount, isIndexed } = fields.find(({ field }) => field === "a") ?? {};
  return { figures: [entryCount, distinctCount, isIndexed], ageMs };
}

Deno.test("prefixStatistics() tells the same on every node, also after a split", async () => {
  await using cluster = await unplacedCluster();
  const { node: { database }, scheduler, soon } = cluster.member();
  await commit(cluster, createIndex("c/", "a"));
  const operations = Array.from({ length: 60 }, (_, n) => (
    { op: "set" as const, key: `${n < 50 ? "c" : "d"}/${n}`, value: jsonEntry("", { a: n % 7 }) }
  ));
  await scheduler.until(database.batch(operations, soon));
  const expectEverywhere = async () => {
    await cluster.run(2_500);
    for (const name of cluster.names) {
      const { figures, ageMs } = await figuresAt(cluster, name);
      deepEqual(figures, [50, 7, true]);
      ok(ageMs > 500, "the samples were drawn by themselves");
    }
    deepEqual((await figuresAt(cluster, "a", "")).figures, [60, 7, false]);
  };
  await expectEverywhere();
  await reshard(cluster, { kind: "split", shard: 1 });
  await expectEverywhere();
});

Deno.test("prefixStatistics() asks the holders of placed shards", async () => {
  await using cluster = await unplacedCluster();
  const { node: { database }, scheduler, soon } = cluster.member();
  const operations = Array.from({ length: 50 }, (_, n) => (
    { op: "set" as const, key: `c/${n}`, value: jsonEntry("", { a: n % 7 }) }
  ));
  await scheduler.until(database.batch(operations, soon));
  await commit(cluster, createIndex("c/", "a"));
  await place(cluster, ["b", "c"]);
  for (const name of ["a", "b"]) deepEqual((await figuresAt(cluster, name)).figures, [50, 7, true]);
});
