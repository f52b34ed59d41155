import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { checkFolderIndexes } from "../../../server/node/lifecycle.ts";
import { openFolderShards } from "../../../server/node/index_check.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { Engine } from "../../../storage/mod.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { ArchivedCluster } from "../backup/archive_fixture.ts";
import { place, unplacedCluster } from "../../sharding/router/placed_cluster.ts";
import { jsonEntry } from "../../sharding/shard/query/lanes.ts";
import {
  dataDirectory,
  hourMicros,
  TestNode,
  tinyOptions,
} from "../../support/sharding/test_node.ts";
import { filesOf, temporaryDirectory, temporaryOn } from "./folder_files.ts";
import { keys, reshard, run } from "../../sharding/resharding/resharded_cluster.ts";

for (const shardCount of [1, 3]) {
  Deno.test(`indexes in ${shardCount} shards are compared live, and in a closed folder with its log`, async () => {
    await using test = await TestNode.open(
      { buildKeyCount: 4, log: tinyOptions.log },
      { shardCount },
    );
    const write = (from: number) =>
      Promise.all(Array.from({ length: 20 }, (_, n) => {
        const key = `c/${from + n}`;
        return test.commit({ kind: "put", key, value: jsonEntry(key, { n: [from, -1] }) });
      }));
    await write(0);
    for (const action of ["create_index", "drop_index", "create_index"] as const) {
      const declaration = { action, prefix: "c/", fields: "n", isUnique: false };
      await test.commit({ kind: "declare", declaration });
      do {
        equal((await test.node.checkIndexes()).faultCount, 0);
        await test.clock.sleep(1);
      } while ((await test.database.catalog(test.soon)).indexes[0]?.wholeVersion === 0);
    }
    await test.node.flush();
    await write(10);
    const sound = { shardCount, keyCount: 30, entryCount: 60, faultCount: 0, faults: [] };
    deepEqual(await test.node.checkIndexes(), sound);
    const { disk, clock } = test;
    await rejects(
      checkFolderIndexes({ disk, clock, dataDirectory, ...temporaryOn(disk) }),
      /another process/,
    );
    await test.node.close();
    const before = filesOf(disk, dataDirectory);
    deepEqual(
      await checkFolderIndexes({ disk, clock, dataDirectory, ...temporaryOn(disk) }),
      sound,
    );
    deepEqual(filesOf(disk, dataDirectory), before);
  });
}

for (const entries of ["a few large", "many small"]) {
  Deno.test(`an offline replay of ${entries} entries bounds its memory, and leaves the folder unchanged`, async () => {
    const mebibyte = 1_048_576;
    await using test = await TestNode.open({
      log: { segmentSizeBytes: 4 * mebibyte },
      tree: { memtableSizeBytesMax: 1_024 * mebibyte },
      memoryBudgetBytes: 1_024 * mebibyte,
    });
    const declaration = {
      action: "create_index",
      prefix: "",
      fields: "n",
      isUnique: false,
    } as const;
    await test.commit({ kind: "declare", declaration });
    const names = Array.from({ length: 10 }, (_, n) => `k${n}`);
    for (const [n, key] of names.entries()) {
      await test.commit({ kind: "put", key, value: jsonEntry(key, { n, text: "x".repeat(1e6) }) });
    }
    await test.node.flush();
    const mutations = names.map((key) => ({ op: "touch", key, ttlMicros: hourMicros } as const));
    const touch = () => test.commit({ kind: "transaction", checks: [], mutations, reads: [] });
    if (entries === "a few large") await Promise.all(Array.from({ length: 20 }, touch));
    else for (let count = 0; count < 20; count++) await touch();
    await test.commit({ kind: "put", key: "last", value: jsonEntry("last", { n: -1 }) });
    await test.node.close();

    const { disk, clock } = test;
    const before = filesOf(disk, dataDirectory);
    const request = { disk, clock, dataDirectory, ...temporaryOn(disk) };
    {
      await using opened = new AsyncDisposableStack();
      const [{ replica: { store } }] = await openFolderShards(request, opened);
      ok(store instanceof Engine && store.writtenBytes > 200e6);
      ok(store.memtableSizeBytes < 160 * mebibyte, `${store.memtableSizeBytes} bytes`);
      ok(disk.exists(temporaryDirectory));
    }
    const { keyCount, entryCount: indexedCount, faults } = await checkFolderIndexes(request);
    deepEqual([keyCount, indexedCount, faults], [names.length + 1, names.length + 1, []]);
    equal(disk.exists(temporaryDirectory), false);
    deepEqual(filesOf(disk, dataDirectory), before);
  });
}

Deno.test("checkFolderIndexes() reads the folder of every member that was killed after a split", async () => {
  await using cluster = await ArchivedCluster.open(["a", "b", "c"], {
    memtableSizeBytesMax: 4_096,
  });
  const write = async (n: number) => {
    for (const key of keys) await run(cluster, { kind: "put", key, value: jsonEntry(key, { n }) });
  };
  await write(1);
  const declaration = { action: "create_index", prefix: "", fields: "n", isUnique: false } as const;
  await run(cluster, { kind: "declare", declaration });
  await reshard(cluster, { kind: "split", shard: 1 });
  await write(2);
  await cluster.run(500);
  for (const name of cluster.names) {
    const disk = new SimDisk(cluster.kill(name));
    deepEqual(
      await checkFolderIndexes({
        disk,
        clock: new SystemClock(),
        dataDirectory,
        ...temporaryOn(disk),
      }),
      { shardCount: 2, keyCount: 40, entryCount: 40, faultCount: 0, faults: [] },
    );
  }
});

Deno.test("Node.checkIndexes() does not fail if a shard leaves the node meanwhile", async () => {
  await using cluster = await unplacedCluster();
  for (const [n, key] of keys.slice(0, 6).entries()) {
    await run(cluster, { kind: "put", key, value: jsonEntry(key, { n }) });
  }
  const declaration = { action: "create_index", prefix: "", fields: "n", isUnique: true } as const;
  await run(cluster, { kind: "declare", declaration });
  await cluster.run(2_000);
  const { node, clock, scheduler } = cluster.member("a");
  // The check is suspended at its first pause, until both shards are closed here.
  const moved = Promise.withResolvers<void>();
  const resume = clock.yield;
  clock.yield = () => {
    clock.yield = resume;
    return moved.promise;
  };
  const checking = node.checkIndexes();
  await cluster.until(() => clock.yield === resume);
  await place(cluster, ["b", "c"]);
  await cluster.run(10_000);
  moved.resolve();
  const { shardCount, faults } = await scheduler.until(checking);
  deepEqual([shardCount, faults], [0, []]);
});
