/**
 * Runs {@linkcode LeaseClients} alone against dense pauses, partitions, crashes, clock jumps, splits and merges.
 *
 * @module
 */
import type { ClusterStage } from "../cluster_clients.ts";
import { PlainCluster } from "../plain_cluster.ts";
import { plainStage } from "../plain_stage.ts";
import { withRarity } from "../rarities.ts";
import { drawJob } from "../resharding_operator.ts";
import { drawItem } from "../workload_tools.ts";
import { LeaseClients } from "./lease_clients.ts";
import { isolate } from "./lease_cluster.ts";

/** The result of a run. */
export interface LeaseReport {
  readonly violations: readonly string[];
  readonly leaseCount: number;
  readonly renewalCount: number;
}

/** Runs one seed. */
export async function simulateLeases(seed: number, faultCount: number): Promise<LeaseReport> {
  using _ = withRarity("lease_swept_early");
  const roles = ["data", "data", "data"] as const;
  const leaderLayout = seed % 2 === 0 ? "spread" : undefined;
  using cluster = new PlainCluster(seed, {
    roles,
    shardCount: 1 + seed % 3,
    isHeadless: true,
    leaderLayout,
  });
  const { scheduler, members } = cluster;
  await cluster.settle();
  const stage = plainStage(cluster, seed);
  const clients = new LeaseClients(stage, { holderCount: 5 });
  const running = clients.run();
  for (let count = 0; count < faultCount; count++) await strike(cluster, stage);
  stage.isOver = true;
  await scheduler.until(running, 60_000);
  await cluster.write(members[0], 60_000);
  await scheduler.until(clients.judge(), 120_000);
  const { checkedCount: leaseCount, renewalCount } = clients;
  return { violations: stage.notes.wrongs, leaseCount, renewalCount };
}

async function strike(cluster: PlainCluster, stage: ClusterStage): Promise<void> {
  const { scheduler, members, network } = cluster;
  const { random } = stage;
  const member = drawItem(stage, members);
  const reshard = () => {
    const admin = member.node?.cluster;
    admin?.run(drawJob(admin.shardMap, random), member.deadline(500)).catch(() => {});
  };
  drawItem(stage, [
    () => member.pause(),
    () => members.forEach((one) => one.pause()),
    () => isolate(cluster, member),
    () => network.cuts.add(`${member.address}>${drawItem(stage, members).address}`),
    () => member.kill(),
    () => members.forEach((one) => one === member || one.kill()),
    () => member.jump(random.below(120_000) - 60_000),
    () => members.forEach((one) => one.jump(30_000)),
    reshard,
    () =>
      void member.node?.cluster.run({ kind: "transfer", to: member.name }, member.deadline(500))
        .catch(() => {}),
  ])();
  await scheduler.run(random.below(4_000));
  network.cuts.clear();
  for (const one of members) {
    one.resume();
    one.start();
  }
  await scheduler.run(500 + random.below(2_500));
}
