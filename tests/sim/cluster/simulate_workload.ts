/**
 * One seed of a single workload, alone and at a high rate, beside a few short faults. A mistake in its feature shows
 * in far fewer seeds than among the many workloads and long outages of `simulate_cluster.ts`.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { drawConfiguration, drawOne, drawSubset } from "../configuration/configuration.ts";
import { damages } from "../disk/disk_damage.ts";
import { type ClusterStage, runClusterClient } from "./cluster_clients.ts";
import { type ClusterCounts, judgeCluster } from "./cluster_judge.ts";
import { mendCluster } from "./cluster_nemesis.ts";
import { cut } from "./faults/fault.ts";
import { PlainCluster } from "./plain_cluster.ts";
import { plainStage } from "./plain_stage.ts";
import { drawJob, isResharded } from "./resharding_operator.ts";
import { clusterLimits } from "./run_kind.ts";
import type { SimMember } from "./sim_member.ts";
import { waitUntil } from "./workload_tools.ts";
import { type Workload, workloadNames, workloads } from "./workloads.ts";
import { judgeLeaks } from "../checkers/leak_judge.ts";

/** Begins a fault at a member. `mendCluster` ends it. */
type Strike = (member: SimMember, cluster: PlainCluster, stage: ClusterStage) => unknown;

const strikes: Readonly<Record<string, Strike>> = {
  "pause one": (member) => member.pause(),
  "pause all": (_, { members }) => members.forEach((one) => one.pause()),
  "cut off": (member, cluster) => cut(cluster, [member]),
  "cut one way": (member, { network, members }, { random }) =>
    network.cuts.add(`${member.address}>${drawOne(random, members).address}`),
  "power loss": (member, _, { random }) => member.kill(drawOne(random, damages)),
  "kill the others": (member, { members }) =>
    members.forEach((one) => one === member || one.kill()),
  "one clock jumps": (member, _, { random, notes }) => {
    notes.isTimeKept = false;
    member.jump(random.below(120_000) - 60_000);
  },
  "all clocks jump": (_, { members }, { notes }) => {
    notes.isTimeKept = false;
    for (const member of members) member.jump(30_000);
  },
  "split or merge": (member, _, { random }) => {
    const admin = member.node?.cluster;
    admin?.run(drawJob(admin.shardMap, random), member.deadline(500)).catch(() => {});
  },
  "transfer": (member) =>
    member.node?.cluster.run({ kind: "transfer", to: member.name }, member.deadline(500)).catch(
      () => {},
    ),
};

const durationMs = 6_000;
const waitMsMax = 120_000;

/** Runs one seed, and returns how much it has checked. By default, consecutive seeds take the workloads in turn. */
export async function simulateWorkload(
  seed: number,
  workload: Workload = workloads[workloadNames[seed % workloadNames.length]],
): Promise<Partial<ClusterCounts>> {
  const random = new SeededRandom(seed).fork("alone");
  const configuration = drawConfiguration(random, {
    ...clusterLimits,
    nodeCount: { max: 3 },
    shardCount: { min: workload.needsShards ? 2 : 1, max: 4 },
  });
  using cluster = new PlainCluster(seed, {
    roles: Array(configuration.nodeCount).fill("data"),
    shardCount: configuration.shardCount,
    common: { ...configuration, isRoomy: true },
    leaderLayout: drawOne(random, ["spread", undefined] as const),
  });
  const { scheduler, members } = cluster;
  await cluster.settle();
  const names = drawSubset(random.fork("faults"), Object.keys(strikes), { countMin: 2 });
  const plain = plainStage(cluster, seed);
  const isResharding = names.includes("split or merge");
  const kind = {
    ...plain.kind,
    ...configuration,
    durationMs,
    thinkMsMax: 50,
    isResharded: isResharding,
  };
  const stage: ClusterStage = { ...plain, kind };
  if (workload.prepare !== undefined) await scheduler.until(workload.prepare(stage), waitMsMax);
  const running = workload.start(stage);
  // Watches and snapshots need a writer beside them.
  const client = runClusterClient(stage, 0);
  for (const endMs = scheduler.nowMs + durationMs; scheduler.nowMs < endMs;) {
    await scheduler.run(1_000 + random.below(2_000));
    const leader = members.find(({ isLeading }) => isLeading) ?? members[0];
    const member = random.below(2) === 0 ? leader : drawOne(random, members);
    strikes[drawOne(random, names)](member, cluster, stage);
    await scheduler.run(random.below(drawOne(random, [500, 4_000])));
    mendCluster(cluster);
  }
  for (const member of members) await cluster.write(member, waitMsMax);
  await scheduler.until(waitUntil(stage, () => isResharded(members), Infinity), waitMsMax);
  stage.isOver = true;
  await scheduler.until(client, waitMsMax);
  const watchers = await scheduler.until(running.done, waitMsMax) ?? [];
  const own = running.judge && await scheduler.until(running.judge(), waitMsMax);
  const common = await judgeCluster(members, { notes: stage.notes, watchers }, scheduler);
  deepEqual(stage.notes.wrongs, []);
  await scheduler.until(judgeLeaks(members, scheduler));
  return { ...common, ...own };
}
