import { deepEqual, equal, match } from "node:assert/strict";
import type { NodeView } from "../../../../server/requests/context/context.ts";
import { ThreadMeter } from "../../../../server/telemetry/thread_meter.ts";
import { commonMemory, Commons } from "../../../../server/requests/context/commons.ts";
import { FrontHost } from "../../../../server/threads/front_host.ts";
import {
  checkMachine,
  serveMachine,
  vacuumMachine,
} from "../../../../server/requests/context/machine.ts";
import { Port, portEnds } from "../../../../server/transport/thread_channels/port.ts";
import { serveDatabase } from "../../../../server/threads/served_database.ts";
import { ShardError } from "../../../../server/node/mod.ts";
import { harness, idleNode } from "../../../support/server/harness.ts";

/** Returns the applications of two threads, of which the first asks the second. */
function machine(own: Partial<NodeView> = {}, further: Partial<NodeView> = {}) {
  const [first, second] = [own, further].map((work) => harness({}, idleNode(work)));
  const [near, far] = portEnds().map((end) => new Port(end, (error) => first.fatal.push(error)));
  serveMachine(far, second.server.context);
  const thread = {
    name: "node1.2",
    number: 2,
    port: near,
    waiting: undefined as string | undefined,
  };
  const context = Object.assign(first.server.context, { threads: [thread] });
  const ask = async (path: string) => await (await first.send("GET", path)).json();
  const close = () => [near, far].forEach((port) => port.close());
  return { first, second, thread, context, ask, [Symbol.dispose]: close };
}

Deno.test("checkMachine() adds up progress and figures, and names the folder of a problem", async () => {
  const checkOf = (problems: object[]): NodeView["check"] => (tell) => {
    tell?.({ checkedBytes: 1, totalBytes: 10 });
    return Promise.resolve({ isSound: problems.length === 0, tableCount: 2, problems });
  };
  using one = machine({ check: checkOf([]) }, { check: checkOf([{ file: "log" }]) });
  const told: object[] = [];
  deepEqual(await checkMachine(one.context, (progress) => told.push(progress)), {
    isSound: false,
    tableCount: 4,
    problems: [{ file: "threads/2/log" }],
  });
  deepEqual(told.at(-1), { doneBytes: 2, totalBytes: 20 });
});

Deno.test("vacuumMachine() shares the speed, and needs a shard on any thread", async () => {
  using one = machine(
    { vacuum: () => Promise.reject(new ShardError("no_shard", "None")) },
    { vacuum: ({ prefix, ioBytesPerSecond }) => Promise.resolve({ prefix, ioBytesPerSecond }) },
  );
  const found = await vacuumMachine(one.context, { prefix: "a", ioBytesPerSecond: 10 });
  deepEqual(found, { prefix: "a", ioBytesPerSecond: 5 });
});

Deno.test("Status and metrics show each data thread, and what all share only once", async () => {
  const tree = { levels: [{ sizeBytes: 20 }, { sizeBytes: 300 }], memtableBytes: 1 };
  const figures = (ledCount: number) => () => ({
    shards: { ledCount },
    disk: { freeBytes: 9 },
    tree,
  });
  using one = machine({ statistics: figures(1) }, { statistics: figures(3) });
  for (const { server, clock } of [one.first, one.second]) {
    const share = server === one.first.server ? 0 : 0.9;
    const startMs = clock.monotonicMs();
    const cpu = () => ({ thread: share * (clock.monotonicMs() - startMs) / 1_000, process: 0 });
    Object.assign(server.context, { meter: new ThreadMeter(clock, cpu) });
    clock.advance(2_000);
  }
  await one.second.send("GET", "/livez");
  const { threads, advice } = await one.ask("/v1/status");
  const load = { cpuSeconds: 1.8, requestCount: 1, busyRatio: 0.9, waitRatio: 0, delayMs: 0 };
  deepEqual(threads[1], {
    name: "node1.2",
    kind: "data",
    ...load,
    ledShardCount: 3,
    sizeBytes: 321,
  });
  match(advice, /^node1\.2 is saturated/);
  const lines = (await (await one.first.send("GET", "/metrics")).text()).split("\n");
  deepEqual(lines.filter((line) => /^ankylo_(shards_led|disk_free|thread_cpu)/.test(line)), [
    "ankylo_shards_led 1",
    'ankylo_shards_led{thread="node1.2"} 3',
    "ankylo_disk_free_bytes 9",
    'ankylo_thread_cpu_seconds_total{thread="main"} 0',
    'ankylo_thread_cpu_seconds_total{thread="node1.2"} 1.8',
  ]);
});

Deno.test("The counts of a front go on when it is started anew", async () => {
  const { server, app, database, clock, send } = harness();
  const serve = (port: Port) => serveDatabase(port, { database, clock });
  const commons = new Commons(commonMemory(1));
  const host = new FrontHost({ server, commons, handle: app.fetch, serve });
  const load = { cpuSeconds: 2, requestCount: 5, busyRatio: 0.9, delayMs: 1 };
  for (let life = 0; life < 2; life++) {
    const [near, far] = portEnds().map((end) => new Port(end, () => {}));
    host.add(near, 1);
    for (const name of ["state", "database_state"]) far.handle(name, () => {});
    await far.call("figures", { ...harness().server.takeFigures(), load });
    [near, far].forEach((port) => port.close());
    // The second time, it stops for lack of load.
    if (life === 0) host.countFailure(1);
  }
  const counts = { cpuSeconds: 4, requestCount: 10, restartCount: 1, isStopped: true };
  deepEqual((await (await send("GET", "/v1/status")).json()).threads, [
    { name: "front1", kind: "front", ...counts, busyRatio: 0, waitRatio: 0, delayMs: 0 },
  ]);
});

Deno.test("Probes and status speak for the worst thread", async () => {
  const keyed = (bytesByKeyId: Record<string, number>) => () => ({ keyId: "new", bytesByKeyId });
  using one = machine(
    { encryption: keyed({ new: 1 }) },
    { shortage: "no room", encryption: keyed({ new: 2, old: 4 }) },
  );
  Object.assign(one.first.cluster, { lagMs: 5 });
  Object.assign(one.second.cluster, { lagMs: 700 });
  equal((await one.ask("/replica")).lagMs, 700);
  equal((await one.ask("/readyz")).warning, "The disk is full: no room");
  deepEqual((await one.ask("/v1/status")).encryption.bytesByKeyId, { new: 3, old: 4 });
  one.thread.waiting = "it has not joined";
  equal((await one.ask("/replica")).lagMs, 5);
  match((await one.ask("/readyz")).warning, /node1\.2: it has not joined/);
});
