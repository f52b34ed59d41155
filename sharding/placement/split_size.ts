/**
 * The size at which a shard is split automatically.
 *
 * Small shards are quick to split and to move, but each busy shard on a node makes its Raft entries smaller. The
 * default therefore grows with the replicas per node, and their number grows with the square root of the data.
 *
 * The default depends on the replication factor and on the numbers of shards and nodes, never on where replicas are, so
 * balancing does not change it. It has no large steps, so one merge or one more node does not start a wave of splits.
 *
 * @module
 */
import type { MetaState } from "../cluster/state/meta_state.ts";
import { dataMembers } from "../cluster/state/placement_state.ts";

const gibibyte = 1_073_741_824;
const bytesPerReplica = gibibyte / 2;
const defaultBytesMin = 2 * gibibyte;
/** A split or a move needs twice the shard's size in free space. */
const defaultBytesMax = 32 * gibibyte;

/** Returns the size from which a shard is split; 0 for never. */
export function splitSizeBytesOf({ settings, shards, members }: MetaState): number {
  if (settings.splitSizeBytes !== undefined) return settings.splitSizeBytes;
  // Splitting adds capacity only if the shards are placed.
  if (shards?.replicaCount === undefined) return 0;
  // Draining nodes count: a drain that is undone must not change the size twice.
  const nodeCount = Math.max(dataMembers(members).length, shards.replicaCount);
  const replicasPerNode = Math.floor(shards.current.length * shards.replicaCount / nodeCount);
  return Math.min(defaultBytesMax, Math.max(defaultBytesMin, replicasPerNode * bytesPerReplica));
}
