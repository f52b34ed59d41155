import { deepEqual, equal } from "node:assert/strict";
import { putText, transaction } from "../../support/sharding/entry_building.ts";
import { TestNode } from "../../support/sharding/test_node.ts";

Deno.test("nodeStatistics() is plain data that survives JSON", async () => {
  await using test = await TestNode.open();
  await test.commit(putText("a", "1"));
  const statistics = test.node.statistics();
  const copy = JSON.parse(JSON.stringify(statistics));
  equal(copy.progress.lastVersion, statistics.progress.lastVersion);
  equal(copy.memory.memtableBytesMax, 96 * 1_048_576);
  equal(copy.tree.levels.length, 7);
  equal(copy.uptimeMs >= 0, true);
});

Deno.test("nodeStatistics() of several shards tells what spans them", async () => {
  await using test = await TestNode.open({ retentionMs: 1_000 }, { shardCount: 4 });
  const mutations = ["a", "b", "c", "d"].map((key) => ({
    op: "add" as const,
    key,
    operand: 1,
  }));
  await test.commit(transaction({ mutations }));
  const { shards } = test.node.statistics();
  deepEqual([shards.heldCount, shards.ledCount, shards.transactions?.committedCount], [4, 4, 1]);
  equal((shards.versions?.givenCount ?? 0) > 0, true);
});

Deno.test("nodeStatistics() counts nothing as held back where nobody writes", async () => {
  await using test = await TestNode.open({ retentionMs: 1_000 }, { shardCount: 4 });
  const ageMs = () => test.node.statistics().time.watermarkAgeMs;
  await test.commit(putText("a", "1"));
  // A list closes its version in all shards.
  await test.passAnHour();
  equal(ageMs(), 1_000);
  const version = await test.database.fresh(test.soon);
  const hold = test.database.hold({ kind: "stream", owner: "x" }, { version });
  await test.passAnHour();
  equal(ageMs() > 3_600_000, true);
  hold.release();
});

Deno.test("nodeStatistics() of one shard has nothing about several", async () => {
  await using test = await TestNode.open();
  deepEqual(test.node.statistics().shards, { heldCount: 1, ledCount: 1 });
});
