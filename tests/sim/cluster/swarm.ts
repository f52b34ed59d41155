/**
 * Swarm testing: each seed enables its own subset of workloads and faults.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";
import { drawSubset } from "../configuration/configuration.ts";
import { clusterFaultNames } from "./cluster_nemesis.ts";
import { type FaultPlan, lanes } from "./fault_schedule.ts";
import { hasOneShard, type RunKind } from "./run_kind.ts";
import { type WorkloadName, workloadNames, workloads } from "./workloads.ts";

/** What one run enables. */
export interface Swarm extends FaultPlan {
  readonly workloads: readonly WorkloadName[];
}

/** Each lane is off in one run in this many, because some bugs need a long-lived leader or process. */
const laneOffShare = 5;

/** Three nodes with two shards run six workloads at full speed. */
const fullSpeedLoadMax = 40;

/** Returns every workload that a kind of run can have, and every fault. */
export function completeSwarm(kind: RunKind): Swarm {
  const isPossible = (name: WorkloadName): boolean =>
    workloads[name].needsShards !== true || !hasOneShard(kind);
  return { workloads: workloadNames.filter(isPossible), faults: clusterFaultNames, lanes };
}

/** Returns the factor that keeps the clients of many workloads, on many nodes, about as cheap as those of few. */
export function slowdownOf(kind: RunKind, { workloads }: Swarm): number {
  // Indexes cost as much as all workloads together. Each node applies a write, and each shard serves a scan.
  const weight = 2 + workloads.length + (kind.isDeclaring === true ? 16 : 0);
  const size = kind.nodeCount + kind.shardCount + (kind.isResharded ? 2 : 0);
  return Math.max(1, size * weight / fullSpeedLoadMax);
}

/** Draws the subsets of one run. */
export function drawSwarm(random: Random, kind: RunKind): Swarm {
  const all = completeSwarm(kind);
  const faults = drawSubset(random.fork("faults"), all.faults, { countMin: 3 });
  // Floods make requests wait for memory, so a run with a limit draws them more often.
  const floodCount = kind.memoryLimitBytes < Infinity ? Math.floor(faults.length / 8) : 0;
  return {
    workloads: drawSubset(random.fork("workloads"), all.workloads, { countMin: 1 }),
    faults: [...faults, ...Array<string>(floodCount).fill("flood of requests")],
    lanes: lanes.filter((lane) => random.fork(`${lane} lane`).below(laneOffShare) > 0),
  };
}
