import { deepEqual, equal, ok } from "node:assert/strict";
import type { ClusterTime } from "../../../consensus/mod.ts";
import { nodeOptions } from "../../../server/node/options.ts";
import { openStores } from "../../../server/node/stores.ts";
import { groupDirectory, makeFolders } from "../../../sharding/cluster/directory/data_folder.ts";
import { plainLayout } from "../../../sharding/cluster/state/shard_layout.ts";
import { dataGroupId } from "../../../sharding/cluster/state/shards_state.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { member, nonceOf } from "../../sharding/cluster/member_fixture.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { applyEntry, drain } from "../../support/storage/engine_fixture.ts";
import { EffectiveSettings } from "../../../server/node/effective_settings.ts";

const dataDirectory = "/data";

/** Opens the stores of a node whose only shard has one table. */
async function openWithTable(scheduler: Scheduler) {
  const clock = new SimClock(scheduler);
  const disk = new SimDisk(new DiskImage(), {
    clock,
    // An asynchronous read takes longer than the removal of the whole shard.
    latencyMs: ({ kind }) => kind === "read" ? 1_000 : 1,
    hasAsyncRemoval: true,
  });
  await makeFolders(disk, dataDirectory, [dataGroupId]);
  const opened = new AsyncDisposableStack();
  const stores = await openStores({
    disk,
    clock,
    dataDirectory,
    logger: silentLogger,
    random: new SeededRandom(1),
    executor: new InlineCompactionExecutor({ disk, clock }),
    onFatal(error) {
      throw error;
    },
  }, {
    opened,
    options: nodeOptions(),
    time: {} as ClusterTime,
    settings: new EffectiveSettings({
      nodeName: "a",
      options: nodeOptions(),
      own: {},
      safestNames: [],
    }),
    newestSegment: { number: 0, keep: () => Promise.resolve() },
    identity: {
      clusterId: "c",
      nodeName: "n1",
      nodeId: 1,
      nonce: nonceOf(1),
      role: "data",
      founders: [member(1)],
      isFounder: true,
      lastSegment: 0,
      ...plainLayout,
    },
  });
  const [tree] = stores.trees;
  applyEntry(tree.engine, [{ key: "a", value: "1" }, { key: "b", value: "2" }]);
  await tree.engine.flush();
  return {
    disk,
    engine: tree.engine,
    async remove() {
      await stores.removeTree(tree);
      equal(disk.exists(groupDirectory(dataDirectory, dataGroupId)), false);
    },
    async [Symbol.asyncDispose]() {
      await opened.disposeAsync();
      equal(disk.openFileCount, 0);
    },
  };
}

function testRemoval(
  name: string,
  run: (node: Awaited<ReturnType<typeof openWithTable>>) => Promise<void>,
) {
  Deno.test(name, async () => {
    const scheduler = new Scheduler();
    await scheduler.until((async () => {
      await using node = await openWithTable(scheduler);
      await run(node);
    })());
  });
}

testRemoval("a shard without readers is removed gradually", async ({ disk, engine, remove }) => {
  engine.snapshot().release();
  await remove();
  ok(disk.truncatedFiles.size > 0);
});

testRemoval("a snapshot survives the removal of its shard", async ({ engine, remove }) => {
  const snapshot = engine.snapshot();
  const bytes = snapshot.read(0, 0, snapshot.parts[0]);
  await remove();
  deepEqual(await snapshot.load(0, 0, snapshot.parts[0]), bytes);
  snapshot.release();
});

testRemoval("a read in flight survives the removal of its shard", async ({ engine, remove }) => {
  const snapshot = engine.snapshot();
  const bytes = snapshot.read(0, 0, snapshot.parts[0]);
  await engine.close();
  const loading = snapshot.load(0, 0, snapshot.parts[0]);
  snapshot.release();
  await remove();
  deepEqual(await loading, bytes);
});

testRemoval("a cursor survives the removal of its shard", async ({ disk, engine, remove }) => {
  const cursor = engine.cursor({ start: "a", end: "z", version: engine.applied.lastVersion });
  await remove();
  deepEqual(drain(cursor), ["a=1", "b=2"]);
  equal(disk.truncatedFiles.size, 0);
});
