import { equal, ok } from "node:assert/strict";
import { isSweep } from "../../support/share.ts";
import { TestNode } from "../../support/sharding/test_node.ts";
import { drain, keysOf, LinkedData, offerOf } from "./linked_data.ts";

const keyCount = isSweep ? 100_000 : 2_000;
const batches = Array.from({ length: keyCount / 500 }, (_, at) => keysOf("a/", 500, at * 500));
const memtableSizeBytesMax = keyCount * 40;
const options = { retentionMs: 1_000, tree: { memtableSizeBytesMax } };
const won = "w".repeat(100);
/** It needs an entry of its own. */
const lost = "l".repeat(200);

/** Lets hours pass, sweeps, and vacuums. Returns all entries of the tree, and their bytes. */
async function settled(node: TestNode, data: LinkedData, hourCount: number) {
  const sweep = data.sweep();
  for (let hour = 0; hour < hourCount; hour++) {
    await node.passAnHour();
    await drain(sweep);
  }
  node.clock.pass(2_000_000);
  await data.set(["z"]);
  node.clock.pass(2_000_000);
  await node.node.vacuum({ ioBytesPerSecond: 0 });
  const { totals } = await node.node.vacuumReport();
  return {
    // Without "z".
    count: totals.liveCount + totals.heldCount + totals.deadCount - 1,
    sizeBytes: totals.liveBytes + totals.heldBytes + totals.deadBytes,
  };
}

/** Returns the blocks that are asked for by reads of some keys. */
async function touchedBy(node: TestNode): Promise<number> {
  const touched = () => {
    const { blockCacheHitCount = 0, blockCacheMissCount = 0 } = node.node.statistics().tree ?? {};
    return blockCacheHitCount + blockCacheMissCount;
  };
  // An uncached read is repeated if a busy machine makes the disk look slow.
  for (const [key] of batches) await node.text(key);
  const before = touched();
  for (const [key] of batches) equal(await node.text(key), won);
  return touched() - before;
}

Deno.test("A storm of conflicts takes bounded room, slows no read, and leaves only the winners", async () => {
  await using node = await TestNode.open(options);
  const data = await LinkedData.open(node);
  for (const keys of batches) await data.set(keys, won);
  const calm = await settled(node, data, 0);
  const touched = await touchedBy(node);
  equal(calm.count, keyCount);
  ok(touched > 0);
  for (const keys of batches) {
    await data.join(keys, offerOf(5, lost));
    const { memtableBytes, frozenBytes } = node.node.statistics().memory;
    ok(memtableBytes + frozenBytes <= 4 * memtableSizeBytesMax + 4_194_304);
  }
  equal(await data.reads.lostCount(["a/"], data.soon), keyCount);
  const storm = await settled(node, data, 1);
  // The value, the record, the marker, the due entry, the envelope of the loser.
  equal(storm.count, 5 * keyCount);
  ok(storm.sizeBytes - calm.sizeBytes <= keyCount * (lost.length + 200));
  // A read also tells that its key has conflicts: one block for the marker.
  ok(await touchedBy(node) <= touched + batches.length);
  const after = await settled(node, data, 1);
  equal(after.count, 2 * keyCount);
  ok(after.sizeBytes - calm.sizeBytes <= keyCount * 64);
  equal(await data.reads.lostCount(["a/"], data.soon), 0);
  ok(await touchedBy(node) <= touched);
});

Deno.test("Deleted and expired keys that all have met leave nothing", async () => {
  await using node = await TestNode.open(options);
  const data = await LinkedData.open(node);
  for (const [place, keys] of batches.entries()) {
    await data.set(keys, won, place % 2 === 0 ? undefined : 600_000_000);
    if (place % 2 === 0) await data.delete(keys);
  }
  equal((await settled(node, data, 1)).count, 0);
});
