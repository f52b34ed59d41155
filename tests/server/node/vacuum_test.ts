import { deepEqual, equal } from "node:assert/strict";
import type { ShardParts } from "../../../server/node/shard.ts";
import { vacuum, vacuumReport, type VacuumRequest } from "../../../server/node/vacuum.ts";
import type { VacuumReport } from "../../../storage/mod.ts";

function figures(liveCount: number) {
  const none = { deadCount: 0, deadBytes: 0, heldCount: 0, heldBytes: 0 };
  return { liveCount, liveBytes: liveCount * 10, ...none };
}

/** A shard whose report names these prefixes, each with the number of its live entries. */
function shardWith(prefixes: Readonly<Record<string, number>>) {
  const count = Object.values(prefixes).reduce((sum, value) => sum + value, 0);
  const report = {
    version: count,
    horizons: {},
    memory: figures(0),
    levels: [{ level: 0, tableCount: 1, ...figures(count) }],
    prefixes: Object.entries(prefixes).map(([prefix, live]) => ({ prefix, ...figures(live) })),
    totals: figures(count),
    sizeBytes: count * 20,
    bloat: 2,
    folderBytes: 100,
  } as unknown as VacuumReport;
  const engine = { tableSizeBytes: 1, vacuumReport: () => Promise.resolve(report) };
  return { shard: { engine } as unknown as ShardParts, report };
}

Deno.test("vacuumReport() adds up the reports of all shards", async () => {
  const [one, two] = [shardWith({ "a/": 1, "b/": 2 }), shardWith({ "b/": 3 })];
  equal(await vacuumReport([one.shard], {}), one.report);
  const report = await vacuumReport([one.shard, two.shard], {});
  deepEqual(report.prefixes.map(({ prefix, liveCount }) => [prefix, liveCount]), [
    ["a/", 1],
    ["b/", 5],
  ]);
  deepEqual(
    [report.totals.liveCount, report.levels[0].level, report.levels[0].tableCount],
    [6, 0, 2],
  );
  deepEqual([report.version, report.sizeBytes, report.bloat, report.folderBytes], [3, 120, 2, 200]);
});

Deno.test("vacuumReport() names only prefixes whose count is whole", async () => {
  // The first shard has not told of "c/" by name.
  const cut = shardWith({ "a/": 1, "b/": 1, "…other": 5 });
  const whole = shardWith({ "b/": 1, "c/": 1, "d/": 1 });
  const { prefixes } = await vacuumReport([cut.shard, whole.shard], {});
  deepEqual(prefixes.map(({ prefix, liveCount }) => [prefix, liveCount]), [
    ["a/", 1],
    ["b/", 2],
    ["…other", 7],
  ]);
});

Deno.test("vacuum() goes through all shards, and tells of its progress as one", async () => {
  const told: string[] = [];
  const shards = [true, false].map((isLeading, place) => {
    let droppedCount = 5;
    const engine = {
      tableSizeBytes: 100,
      statistics: () => ({ droppedCount, droppedBytes: 0 }),
      flush: () => Promise.resolve(void told.push(`flush ${place}`)),
      rewriteManifest: () => Promise.resolve(),
      vacuum: ({ onProgress }: VacuumRequest) => {
        droppedCount += 3;
        onProgress?.({ doneBytes: 100, totalBytes: 100 });
        return Promise.resolve({ readBytes: 7, writtenBytes: 1, tableCount: 1 });
      },
    };
    const upkeep = { advance: () => Promise.resolve(void told.push(`advance ${place}`)) };
    return { engine, upkeep, replica: { isLeading } } as unknown as ShardParts;
  });
  const view = await vacuum(shards, {
    onProgress: ({ doneBytes, totalBytes }) => told.push(`${doneBytes} of ${totalBytes}`),
  });
  deepEqual(told, ["advance 0", "100 of 200", "flush 1", "200 of 200"]);
  deepEqual([view.readBytes, view.droppedCount, view.sizeBytesBefore], [14, 6, 200]);
});
