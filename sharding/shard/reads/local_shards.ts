/**
 * Runs an unordered read shard by shard, while this node has all shards.
 *
 * @module
 */
import { Slices } from "../../../storage/env/mod.ts";
import type { KeyRange } from "../api/database.ts";
import type { PlacedExecutor, ReadContext, ServingShard } from "./dispatcher.ts";

/** Options of {@linkcode readLocalShards}. */
export interface LocalShardsOptions extends Pick<ReadContext, "clock" | "onStep"> {
  readonly range: KeyRange;
  readonly placed: Pick<PlacedExecutor, "isPlaced" | "localShardsOf">;
  /** How many shards are read at once. Each takes a time slice in every event-loop iteration. */
  readonly concurrency: number;
}

/**
 * Returns one result for each shard of a range. The caller must pin the version that it reads.
 *
 * If a split or a merge replaces shards meanwhile, their results are discarded and their successors are read.
 *
 * @returns Undefined if the shards were placed meanwhile. The caller must then call their replicas.
 */
export async function readLocalShards<Result>(
  read: (shard: ServingShard) => Result | Promise<Result>,
  { range, placed, concurrency, clock, onStep }: LocalShardsOptions,
): Promise<Result[] | undefined> {
  const results = new Map<ServingShard, Result>();
  const slices = new Slices(clock);
  const readFrom = async (queue: ServingShard[]): Promise<void> => {
    for (let shard = queue.shift(); shard !== undefined; shard = queue.shift()) {
      try {
        if (shard.replica.isServing) results.set(shard, await read(shard));
        if (queue.length === 0 || !slices.isOver) continue;
        await slices.pause();
        onStep?.(0);
      } catch (error) {
        // This also stops the concurrent readers.
        queue.length = 0;
        // The tree of a replaced shard may have been closed.
        if (shard.replica.isServing) throw error;
      }
    }
  };
  while (!placed.isPlaced) {
    const shards = placed.localShardsOf(range);
    const queue = shards.filter((shard) => !results.has(shard));
    if (queue.length === 0) return shards.map((shard) => results.get(shard) as Result);
    await Promise.all(Array.from({ length: concurrency }, () => readFrom(queue)));
  }
  return undefined;
}
