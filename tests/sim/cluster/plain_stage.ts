/**
 * Lets the workloads of the cluster simulator run alone on a plain cluster.
 *
 * @module
 */
import { SeededRandom } from "../../../storage/env/mod.ts";
import { type ClusterStage, noClusterNotes } from "./cluster_clients.ts";
import type { PlainCluster } from "./plain_cluster.ts";
import { runKinds } from "./run_kind.ts";

/** Returns a stage with the settings of an ordinary run. */
export function plainStage({ scheduler, members }: PlainCluster, seed: number): ClusterStage {
  const { shardCount, common: { retentionMs } } = members[0].world;
  return {
    scheduler,
    random: new SeededRandom(seed).fork("clients"),
    kind: { ...runKinds[0], shardCount },
    retentionMs,
    members: () => members,
    notes: noClusterNotes(),
    isOver: false,
  };
}
