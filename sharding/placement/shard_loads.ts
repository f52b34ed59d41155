/**
 * Recent sizes and write rates of shards. The balancer uses medians, so that a burst or a compaction moves nothing.
 *
 * @module
 */
import type { ShardView } from "../cluster/state/member.ts";

/** What a shard demands of each of its replicas. */
export interface ShardLoad {
  readonly sizeBytes: number;
  readonly writesPerSecond: number;
}

/** By shard ID. A shard is missing if no replica has reported. */
export type ShardLoads = ReadonlyMap<number, ShardLoad>;

/** Writes per second below which a node's load hardly matters. */
export const busyWritesMin = 1_000;

const sampleCountMax = 9;

/** A sliding window of samples for each shard. */
export class LoadHistory {
  #samples = new Map<number, readonly ShardLoad[]>();
  #medians: ShardLoads | undefined;

  /** Adds a sample of all current shards, and forgets the others. */
  add(shards: readonly ShardView[]): void {
    this.#medians = undefined;
    this.#samples = new Map(shards.map(({ id, sizeBytes, writesPerSecond = 0 }) => {
      const before = this.#samples.get(id) ?? [];
      if (sizeBytes === undefined) return [id, before];
      return [id, [...before, { sizeBytes, writesPerSecond }].slice(-sampleCountMax)];
    }));
  }

  /** Replaces the history with one sample. */
  reset(loads: ShardLoads): void {
    this.#medians = loads;
    this.#samples = new Map(loads.entries().map(([id, load]) => [id, [load]]));
  }

  medians(): ShardLoads {
    if (this.#medians !== undefined) return this.#medians;
    const loads = new Map<number, ShardLoad>();
    for (const [id, samples] of this.#samples) {
      if (samples.length === 0) continue;
      loads.set(id, {
        sizeBytes: median(samples.map(({ sizeBytes }) => sizeBytes)),
        writesPerSecond: median(samples.map(({ writesPerSecond }) => writesPerSecond)),
      });
    }
    return this.#medians = loads;
  }
}

function median(values: number[]): number {
  return values.sort((left, right) => left - right)[(values.length - 1) >> 1];
}
