import { deepEqual, equal, ok } from "node:assert/strict";
import type { AdminCommand } from "../../../server/node/mod.ts";
import { LoadedCluster } from "./loaded_cluster.ts";
import { isSweep } from "../../support/share.ts";

const light = { clientCount: 1, periodMs: 2_000, isCostOnly: true };
const heavy = { clientCount: 24 };

async function order(cluster: LoadedCluster, command: AdminCommand): Promise<void> {
  const { oracle, scheduler } = cluster;
  const running = oracle.node?.cluster.run(command, oracle.deadline(5_000));
  ok((await scheduler.until(Promise.resolve(running)))?.isDone);
}

async function expectTogether(cluster: LoadedCluster, cause: string): Promise<void> {
  const { layout } = await cluster.status();
  deepEqual([layout, cluster.leaders], [`together: ${cause}`, [cluster.oracle.name]]);
}

Deno.test("leaders spread under load, keep the capacity, do not oscillate, and gather slowly", {
  ignore: !isSweep,
}, async () => {
  using forced = new LoadedCluster({ leaderLayout: "spread" });
  await forced.settle();
  const capacity = await forced.load(30_000, heavy);

  using cluster = new LoadedCluster();
  await cluster.settle();
  await cluster.load(10_000, light);
  await expectTogether(cluster, "default");
  const rising = await cluster.load(25_000, heavy);
  const spread = await cluster.status();
  deepEqual([spread.layout, cluster.leaders.length], ["spread: load", 3]);
  const rate = await cluster.load(30_000, heavy);
  ok(rate >= 0.95 * capacity && rate > 1.2 * rising, `${rising}, then ${rate} of ${capacity}`);

  // Each thread is now half idle, but a single one would be saturated again.
  await cluster.load(330_000, { clientCount: 1, periodMs: 230, isCostOnly: true });
  deepEqual(await cluster.status(), spread);
  await cluster.load(280_000, light);
  deepEqual(await cluster.status(), spread);
  await cluster.load(40_000, light);
  await expectTogether(cluster, "default");

  const gathered = await cluster.status();
  for (let count = 0; count < 3; count++) {
    await cluster.load(3_000, { clientCount: 4 });
    await cluster.load(12_000, light);
  }
  deepEqual(await cluster.status(), gathered, "bursts move nothing");
});

Deno.test("leaders stay together while no machine has idle CPU, or a setting says so", async () => {
  using cluster = new LoadedCluster();
  await cluster.settle();
  cluster.isMachineBusy = true;
  await cluster.load(30_000, heavy);
  await expectTogether(cluster, "default");
  await order(cluster, { kind: "set", settings: { leaderLayout: "together" } });
  cluster.isMachineBusy = false;
  await cluster.load(30_000, heavy);
  await expectTogether(cluster, "setting");
});

Deno.test("leaders that an operator has placed stay under load, until a layout is set", async () => {
  using cluster = new LoadedCluster();
  const [, other] = await cluster.settle();
  await order(cluster, { kind: "transfer", to: other.name });
  await cluster.load(75_000, { ...heavy, isCostOnly: true });
  await expectTogether(cluster, "operator");
  equal(cluster.oracle, other);
  await order(cluster, { kind: "set", settings: { leaderLayout: "auto" } });
  await cluster.load(25_000, heavy);
  deepEqual([(await cluster.status()).layout, cluster.leaders.length], ["spread: load", 3]);

  cluster.oracle.kill();
  await cluster.scheduler.run(10_000);
  equal((await cluster.status()).layout, "spread: load", "the next oracle knows the choice");
});

Deno.test("leaders move to a distant node that receives most requests, and stay there", async () => {
  using cluster = new LoadedCluster();
  cluster.network.weather.delayMs = 10;
  const [first, other] = await cluster.settle();
  await cluster.receive(45_000, () => 100);
  equal(cluster.oracle, first);
  await cluster.receive(45_000, (member) => member === other ? 100 : 20);
  await expectTogether(cluster, "clients");
  equal(cluster.oracle, other);
  const moved = await cluster.status();
  await cluster.receive(45_000, (member) => member === other ? 100 : 150);
  deepEqual(await cluster.status(), moved);
});

Deno.test("leaders gather again after a failover and a drain, but never on a witness", async () => {
  using cluster = new LoadedCluster({ roles: ["witness", "data", "data"] });
  await cluster.settle();
  for (let count = 0; count < 3; count++) {
    const { oracle } = cluster;
    oracle.kill();
    await cluster.scheduler.run(10_000);
    await expectTogether(cluster, "default");
    const before = await cluster.status();
    oracle.start();
    await cluster.scheduler.run(5_000);
    deepEqual(await cluster.status(), before, "a node that returns gets no shard");
  }
  const drained = cluster.oracle;
  await order(cluster, { kind: "drain", name: drained.name });
  await cluster.scheduler.run(10_000);
  await expectTogether(cluster, "default");
  ok(cluster.oracle !== drained);
});

Deno.test(
  "leaders spread from a node under a CPU limit, and gather only if the work fits that limit",
  { ignore: !isSweep },
  async () => {
    using cluster = new LoadedCluster();
    const [oracle] = await cluster.settle();
    cluster.cpuShares.set(oracle, 0.3);
    const load = { clientCount: 1, periodMs: 700, isCostOnly: true };
    await cluster.load(25_000, load);
    const spread = await cluster.status();
    deepEqual([spread.layout, cluster.leaders.length], ["spread: load", 3]);
    ok(oracle.node);
    const view = await cluster.scheduler.until(oracle.node.cluster.view(oracle.deadline(1_000)));
    ok(view.leaderLayout?.reason.includes("30% of a core"), view.leaderLayout?.reason);
    await cluster.load(330_000, load);
    deepEqual(await cluster.status(), spread);
    await cluster.load(330_000, { ...load, periodMs: 2_500 });
    await expectTogether(cluster, "default");
  },
);
