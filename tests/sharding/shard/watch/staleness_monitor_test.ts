import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { StalenessMonitor } from "../../../../sharding/shard/watch/staleness_monitor.ts";
import { fetchOf } from "../../../support/server/cluster_client.ts";
import { message, textKey } from "../../../server/api/kv_connect/kv_client.ts";
import { fewOf } from "../../../support/share.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import {
  eventsThrough,
  join,
  keysIn,
  placedCluster,
  unplacedCluster,
  watchAt,
} from "../../router/placed_cluster.ts";

const scope = { range: {} };
const layouts = [
  ["one shard", () => unplacedCluster({ shardCount: 1 })],
  ["two shards", unplacedCluster],
  ["placed shards", placedCluster],
] as const;

function monitored(latencyMs: number) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const state = { isDown: false, watches: [scope], probeCount: 0, staleCount: 0 };
  const shard = {
    async version() {
      state.probeCount++;
      await clock.sleep(latencyMs);
      if (state.isDown) throw new Error("No leader");
      return 1;
    },
  };
  const monitor = new StalenessMonitor({
    clock,
    shardsOf: () => [shard],
    watches: () => state.watches,
    onStale: () => state.staleCount++,
    onFatal(error) {
      throw error;
    },
  });
  monitor.start();
  return { scheduler, state, monitor };
}

Deno.test("StalenessMonitor tolerates a replica that is 7 s behind, but not 10 s", async () => {
  for (const [latencyMs, isStale] of [[7_000, false], [10_000, true]] as const) {
    const { scheduler, state } = monitored(latencyMs);
    await scheduler.run(60_000);
    equal(state.staleCount > 0, isStale);
  }
});

Deno.test("StalenessMonitor probes an unconfirmed shard without watches, until it recovers", async () => {
  const { scheduler, state, monitor } = monitored(1);
  state.isDown = true;
  await scheduler.run(2_000);
  state.watches = [];
  await scheduler.run(7_500);
  equal(monitor.isStale(scope), true);
  state.isDown = false;
  await scheduler.run(2_000);
  equal(monitor.isStale(scope), false);
  state.probeCount = 0;
  await scheduler.run(60_000);
  equal(state.probeCount, 0);
});

// Guarantee: REQ-4
Deno.test("A partitioned node ends watches, long polls and kv.watch within 10 s", async () => {
  for (const [layout, open] of fewOf(1, layouts)) {
    await using cluster = await open();
    const fetch = fetchOf(cluster);
    const ends: Record<string, string> = {};
    const start = async (path: string, init?: RequestInit) => {
      const response = await fetch(`http://127.0.0.1${path}`, init);
      const text = await response.text();
      ends[path] = `${response.status}${text.includes("no_leader") ? " no_leader" : ""}`;
    };
    const started = [
      start("/v1/watch"),
      start("/v1/kv/k?wait=5m"),
      start("/v1/queue/q/take?wait=5m", { method: "POST" }),
      start("/v2/watch", { method: "POST", body: message([1, message([1, textKey("a")])]) }),
    ];
    await cluster.run(1_600);
    cluster.world.hub.isolate("a");
    await cluster.run(7_000);
    deepEqual({ ...ends }, {}, `${layout}: ${JSON.stringify(ends)}`);
    // Its read of the queue must not delay the error of the first worker.
    started.push(start("/v1/queue/q/take?wait=4m", { method: "POST" }));
    await cluster.run(3_000);
    deepEqual(ends, {
      "/v1/watch": "200 no_leader",
      "/v1/kv/k?wait=5m": "503 no_leader",
      "/v1/queue/q/take?wait=5m": "503 no_leader",
      "/v1/queue/q/take?wait=4m": "503 no_leader",
      "/v2/watch": "200",
    });
    await Promise.all(started);
    cluster.world.hub.heal();
  }
});

// Guarantee: REQ-4
Deno.test("A partition ends watches on the old leader and a learner only, and they resume without a gap", async () => {
  await using cluster = await unplacedCluster({ shardCount: 1 });
  const { hub, scheduler } = cluster.world;
  await join(cluster, "d", "learner");
  const [leader] = cluster.names.filter((name) => cluster.member(name).node.cluster.isDataLeader);
  const [other] = cluster.names.filter((name) => name !== leader);
  const kept = await watchAt(cluster, other);
  const cut = [];
  for (const name of [leader, "d"]) cut.push({ name, watch: await watchAt(cluster, name) });
  for (const { name } of cut) hub.isolate(name);
  await cluster.run(10_000);
  await cluster.put("k", "1", other);
  for (const { name, watch } of cut) {
    await rejects(scheduler.until(watch.next(), 1), { code: "no_leader" });
    const { database } = cluster.member(name).node;
    throws(() => database.watch({ ...scope, withPrevious: false, owner: "test" }), {
      code: "no_leader",
    });
  }
  const [{ version }] = await eventsThrough(cluster, kept, 0);
  hub.heal();
  await cluster.run(2_000);
  for (const { name, watch } of cut) {
    const resumed = await watchAt(cluster, name, { from: watch.version });
    deepEqual((await eventsThrough(cluster, resumed, version)).map(({ key }) => key), ["k"]);
  }
});

Deno.test("The loss of a placed shard ends only the watches that need it", async () => {
  await using cluster = await placedCluster();
  const { scheduler } = cluster.world;
  const [key] = keysIn(cluster, 0);
  const all = await watchAt(cluster, "a");
  const one = await watchAt(cluster, "a", { range: { start: key, end: `${key}\0` } });
  cluster.kill("c");
  await cluster.run(10_000);
  await rejects(scheduler.until(all.next(), 1), { code: "no_leader" });
  await cluster.put(key, "1");
  await cluster.run(200);
  equal((await scheduler.until(one.next()))?.kind, "events");
});
