import { deepEqual, equal } from "node:assert/strict";
import type { ActivityReport } from "../../../../../server/api/routes/monitoring/node_activity.ts";
import { nodeLoad } from "../../../../../server/api/routes/monitoring/node_load.ts";
import type { NodeFigures } from "../../../../../server/api/routes/monitoring/overview_figures.ts";
import type { NodeView } from "../../../../../server/requests/context/context.ts";
import { DurationHistogram } from "../../../../../storage/env/mod.ts";
import { harness, idleNode, problem, put } from "../../../../support/server/harness.ts";
import { memberView } from "../../../../support/server/memory_cluster.ts";

type Activity = ReturnType<NonNullable<NodeView["activity"]>>;

Deno.test("GET /v1/nodes has recent rates and latencies, not those since startup", async () => {
  const syncs = new DurationHistogram();
  let writtenBytes = 0;
  const activity = () =>
    ({ disk: { writtenBytes, syncDuration: syncs.statistics() }, memory: {} }) as Activity;
  const h = harness({}, idleNode({ activity, lockWaits: () => [["a", 7], ["b", 1]] }));
  const run = (stepCount: number, work = (): void => {}) => {
    for (let step = 0; step < stepCount; step++) {
      work();
      h.clock.advance(2_000);
    }
  };
  const read = async () => (await (await h.send("GET", "/v1/nodes")).json()).nodes[0];
  equal((await read()).disk, null);
  run(5, () => Array.from({ length: 1_000 }, () => syncs.observe(1)));
  for (let count = 0; count < 20; count++) await put(h, "a", "1");
  run(5, () => {
    syncs.observe(60);
    writtenBytes += 2_000;
  });
  const busy = await read();
  deepEqual([busy.disk.syncs.meanMs, busy.disk.syncs.perSecond], [60, 0.5]);
  deepEqual([busy.disk.writtenBytesPerSecond, busy.writes.perSecond], [1_000, 2]);
  equal(busy.locks.waitsPerSecond, 8);
  // Rare syncs are remembered for a minute.
  run(10);
  const idle = await read();
  deepEqual([idle.disk.syncs.meanMs, idle.disk.syncs.perSecond], [60, 0]);
  deepEqual(idle.writes, { perSecond: 0, count: 0, p50Ms: null, p99Ms: null });
  run(30);
  equal((await read()).disk.syncs.meanMs, null);
});

Deno.test("GET /v1/nodes lists a down node first, and selects a node by name", async () => {
  const h = harness();
  h.cluster.shown = [memberView("node1"), memberView("node2", { role: "witness" })];
  const { summary, nodes: [down, up] } = await (await h.send("GET", "/v1/nodes")).json();
  deepEqual([summary, up.state, up.findings], ["node2 stands out", "up", []]);
  deepEqual(
    [down.role, down.findings[0].code, down.cpu, down.memory],
    ["witness", "down", null, null],
  );
  const { nodes } = await (await h.send("GET", "/v1/nodes?name=node1")).json();
  deepEqual(nodes.map(({ name }: { name: string }) => name), ["node1"]);
  await problem(await h.send("GET", "/v1/nodes?name=node9"), 404, "not_found");
  await problem(await h.send("GET", "/v1/nodes?name="), 404, "not_found");
});

Deno.test("nodeLoad() shows what a member of release 0.6.0 reports", () => {
  const load = { getsPerSecond: 5, putsPerSecond: 2, getP99Ms: 3, putP99Ms: null, cpuRatio: 0.4 };
  const { cpu, reads, writes, disk, memory, uptimeMs } = nodeLoad([
    ["a", { version: "0.6.0", lagMs: 0, load } as NodeFigures],
  ]);
  deepEqual([cpu?.busyCores, reads?.perSecond, reads?.p99Ms, writes?.p99Ms], [0.4, 5, 3, null]);
  deepEqual([disk, memory, uptimeMs], [null, null, null]);
});

Deno.test("nodeLoad() sums the data threads, and counts their process once", () => {
  const pool = (name: string) => [{ name, usedBytes: 10, capacityBytes: 100 }];
  const activity = {
    threads: [{ name: "main", kind: "data", busyRatio: 0.5, delayMs: 1 }],
    process: { residentBytes: 500, pools: pool("work") },
    caches: pool("memtables"),
    gauges: { lockedKeyCount: 1, queuedCount: 0 },
    recent: {
      perSecond: { reads: 4 },
      readTimes: [3],
      writeTimes: [],
      syncTimes: [2],
      syncSumMs: 6,
    },
  } as unknown as ActivityReport;
  const figures = { version: "1", lagMs: null, activity } as NodeFigures;
  const { cpu, memory, reads, disk, locks } = nodeLoad([["a", figures], ["a.2", figures]]);
  deepEqual(cpu?.threads.map(({ name }) => name), ["main", "a.2"]);
  deepEqual(memory?.pools.map(({ usedBytes }) => usedBytes), [20, 10]);
  deepEqual([memory?.residentBytes, reads?.perSecond, reads?.count], [500, 8, 6]);
  deepEqual([disk?.syncs.meanMs, locks?.lockedKeyCount], [3, 2]);
});
