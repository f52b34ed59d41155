import { deepEqual, ok } from "node:assert/strict";
import { isLongRun, isSweep } from "../../../support/share.ts";
import { PlainCluster } from "../plain_cluster.ts";
import { plainStage } from "../plain_stage.ts";
import { ElectionClients } from "./election_clients.ts";
import { LockClients } from "./lock_clients.ts";

/** Runs a workload alone, with one crash of a node. Returns what a repetition must reproduce. */
async function simulate(
  Workload: typeof LockClients | typeof ElectionClients,
  durationMs: number,
): Promise<number[]> {
  using cluster = new PlainCluster(1, { roles: ["data", "data", "data"], shardCount: 2 });
  const { scheduler, network } = cluster;
  const [leader] = await cluster.settle();
  const stage = plainStage(cluster, 2);
  const clients = new Workload(stage);
  const running = clients.run();
  await scheduler.run(durationMs / 2);
  leader.kill();
  await scheduler.run(1_000);
  leader.start();
  await scheduler.run(durationMs / 2);
  stage.isOver = true;
  await scheduler.until(running, 30_000);
  await scheduler.until(clients.judge(), 120_000);
  deepEqual(stage.notes.wrongs, []);
  ok(clients.checkedCount > durationMs / 5_000, `${clients.checkedCount} holders`);
  const { committed, refused } = clients.fencedCounts;
  ok(
    durationMs < 40_000 || (committed > 0 && refused > 0),
    `${committed}, ${refused} fenced writes`,
  );
  return [clients.checkedCount, scheduler.nowMs, scheduler.firedCount, network.sentCount];
}

const long = { ignore: !isLongRun };

// Guarantee: LCK-1, LCK-2, LCK-3
Deno.test(
  "a lock has one holder while its clients are cut off, paused or killed",
  long,
  async () => {
    await simulate(LockClients, 40_000);
  },
);

// Guarantee: LCK-1
Deno.test("candidates lead in order, and observers agree on an election", long, async () => {
  await simulate(ElectionClients, 40_000);
});

Deno.test("the real client repeats its run in the simulator", { ignore: !isSweep }, async () => {
  for (const Workload of [LockClients, ElectionClients]) {
    deepEqual(await simulate(Workload, 6_000), await simulate(Workload, 6_000));
  }
});
