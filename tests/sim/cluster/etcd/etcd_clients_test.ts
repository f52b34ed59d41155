import { deepEqual, ok } from "node:assert/strict";
import { numbersTo, withShare } from "../../../support/share.ts";
import { isolate } from "../leases/lease_cluster.ts";
import { PlainCluster } from "../plain_cluster.ts";
import { plainStage } from "../plain_stage.ts";
import { drawJob } from "../resharding_operator.ts";
import type { SimMember } from "../sim_member.ts";
import { drawItem } from "../workload_tools.ts";
import { EtcdClients } from "./etcd_clients.ts";
import { positionOf } from "./history.ts";

/** Runs the workload alone and at a high rate, while a leader is cut off and another fault follows. */
async function simulate(seed: number, shardCount: number): Promise<void> {
  const leaderLayout = seed % 2 === 0 ? "spread" : undefined;
  using cluster = new PlainCluster(seed, {
    roles: ["data", "data", "data"],
    shardCount,
    leaderLayout,
  });
  const { scheduler, members, network } = cluster;
  await cluster.settle();
  const plain = plainStage(cluster, seed);
  const stage = { ...plain, kind: { ...plain.kind, thinkMsMax: 50 } };
  const clients = new EtcdClients(stage);
  const running = clients.run();
  const reshard = (member: SimMember): void => {
    const admin = member.node?.cluster;
    admin?.run(drawJob(admin.shardMap, stage.random), member.deadline(500)).catch(() => {});
  };
  const faults: ((member: SimMember) => void)[] = [
    (member) => isolate(cluster, member),
    drawItem(stage, [
      (member: SimMember) => member.kill(),
      (member: SimMember) => member.pause(),
      reshard,
    ]),
  ];
  for (const strike of faults) {
    await scheduler.run(1_800);
    const leader = members.find(({ isLeading }) => isLeading) ?? members[0];
    strike(leader);
    await scheduler.run(1_500);
    network.cuts.clear();
    leader.resume();
    leader.start();
  }
  await scheduler.run(1_000);
  stage.isOver = true;
  await scheduler.until(running, 30_000);
  await scheduler.until(clients.judge(), 120_000);
  deepEqual(stage.notes.wrongs, []);
  ok(clients.checkedCount >= 50, `${clients.checkedCount} responses`);
  for (const { calls, watches } of clients.histories) {
    const behind = watches.filter((watch) =>
      calls.some(({ revision }) => revision > positionOf(watch))
    );
    deepEqual(behind.map(({ request }) => request), [], "Every watch reaches the end of its round");
  }
}

for (const [layout, shardCount] of [["one shard", 1], ["three shards", 3]] as const) {
  Deno.test(
    `the etcd port agrees with its model under faults, with ${layout}`,
    withShare({ few: 1, sweep: 6 }, async (share) => {
      for (const seed of share.of(numbersTo(100))) await simulate(seed, shardCount);
    }),
  );
}
