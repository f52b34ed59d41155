/**
 * Swarm testing: each seed enables its own subset of workloads and faults.
 *
 * A run with everything enabled spends little time on any one combination, and some features hide the bugs of
 * others. Source: Groce et al., "Swarm Testing" (ISSTA 2012), as applied in TigerBeetle's simulator.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";
import { clusterFaultNames } from "./cluster_nemesis.ts";
import { type FaultPlan, lanes } from "./fault_schedule.ts";
import { hasOneShard, type RunKind } from "./run_kind.ts";
import { type WorkloadName, workloadNames, workloads } from "./workloads.ts";

/** What one run enables. */
export interface Swarm extends FaultPlan {
  readonly workloads: readonly WorkloadName[];
}

/** One run in this many has every workload. The others have each with a probability of a half. */
const completeShare = 8;

/** Each lane is off in one run in this many, because some bugs need a long-lived leader or process. */
const laneOffShare = 5;

/** A run has about five main faults. With few to choose from, each is repeated. */
const faultCounts: readonly number[] = [3, 6, 12, 24, Infinity];

/** Returns every workload that a kind of run can have, and every fault. */
export function completeSwarm(kind: RunKind): Swarm {
  const isPossible = (name: WorkloadName): boolean =>
    workloads[name].needsShards !== true || !hasOneShard(kind);
  return { workloads: workloadNames.filter(isPossible), faults: clusterFaultNames, lanes };
}

/** Draws the subsets of one run. */
export function drawSwarm(random: Random, kind: RunKind): Swarm {
  const all = completeSwarm(kind);
  const isComplete = random.below(completeShare) === 0;
  // Each name has a stream of its own, so adding a workload or a fault changes no other choice.
  const ranks = new Map(all.faults.map((name) => [name, random.fork(name).below(2 ** 30)]));
  const faults = all.faults.toSorted((left, right) =>
    (ranks.get(left) ?? 0) - (ranks.get(right) ?? 0)
  );
  return {
    workloads: all.workloads.filter((name) => isComplete || random.fork(name).below(2) === 0),
    faults: faults.slice(0, faultCounts[random.below(faultCounts.length)]),
    lanes: lanes.filter((lane) => random.fork(`${lane} lane`).below(laneOffShare) > 0),
  };
}
