/**
 * Waits until the shard leaders of a cluster have stopped moving.
 *
 * @module
 */
import type { ClusterPicture, ClusterProcesses } from "../cluster/cluster_processes.ts";
import { until } from "./ankylo_node.ts";

type Leaders = Pick<ClusterPicture, "metaLeader" | "shardLeaders">;

/** Several times the interval between leader transfers in a new cluster. */
const stableMs = 10_000;

/**
 * Returns a function that judges successive observations. Leaders have settled as soon as all are on
 * the oracle's node, where a new cluster gathers them. Any other layout must last for a while.
 */
export function settlementJudge(): (leaders: Leaders | undefined, nowMs: number) => boolean {
  let layout = "";
  let sinceMs = 0;
  return (leaders, nowMs) => {
    const names = [leaders?.metaLeader ?? null, ...leaders?.shardLeaders ?? []];
    if (names.join() !== layout) [layout, sinceMs] = [names.join(), nowMs];
    if (names.length === 1 || names.includes(null)) return false;
    // A single shard needs no oracle, and its leader stays where it was elected.
    return names.length === 2 || new Set(names).size === 1 || nowMs - sinceMs >= stableMs;
  };
}

/** Waits until the leaders have settled. @returns The number of nodes that lead shards. */
export async function untilLeadersSettle(processes: ClusterProcesses): Promise<number> {
  const isSettled = settlementJudge();
  let leaders: Leaders | undefined;
  await until("the shard leaders to settle", async () => {
    leaders = await processes.picture(processes.running[0]);
    return isSettled(leaders, performance.now());
  }, 250);
  return new Set(leaders?.shardLeaders).size;
}
