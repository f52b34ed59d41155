/**
 * Keeps a recent version closed in all shards of a node, so that it can still read ranges once it is cut off. An idle
 * shard closes versions only on request.
 *
 * @module
 */
import { ShardError } from "../../sharding/shard/model/errors.ts";
import { toShardError } from "../../sharding/shard/model/failures.ts";
import { type Clock, PeriodicTask } from "../../storage/env/mod.ts";
import type { NodeParts } from "./node_parts.ts";

const periodMs = 1_000;

/** Starts the task. It sends nothing unless a shard has been written since the last read of all shards. */
export function keepLocalSnapshot(
  parts: Pick<NodeParts, "shards" | "router" | "standby">,
  clock: Clock,
): PeriodicTask {
  const run = async (): Promise<void> => {
    const { shards, router, standby } = parts;
    if (shards.length < 2 || router.isPlaced || standby?.isActive === true) return;
    const needed = shards.map(({ replica, gate }) =>
      Math.max(replica.lastVersion, gate.eventualVersionMin({}))
    );
    if (router.replica.closedVersion >= Math.max(1, ...needed)) return;
    try {
      await router.gate.version({ deadlineMs: clock.monotonicMs() + periodMs, range: {} });
    } catch (error) {
      // The missing leader is reported elsewhere.
      if (!(toShardError(error) instanceof ShardError)) throw error;
    }
  };
  const task = new PeriodicTask({ clock, periodMs, run });
  task.start();
  return task;
}
