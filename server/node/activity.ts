/**
 * The few statistics of a node that are sampled continuously. Unlike `nodeStatistics`, they do not visit any table.
 *
 * @module
 */
import { sumBy } from "../../storage/env/mod.ts";
import { type MemoryStatistics, memoryStatistics, type StatisticsSources } from "./statistics.ts";

/** Counters of the current shards, which fall when a shard leaves the node, and gauges. */
export interface NodeActivity {
  readonly counts: {
    readonly compactionReadBytes: number;
    readonly compactionWrittenBytes: number;
    /** Commands that were refused by their condition or check. */
    readonly failedCheckCount: number;
    /** Aborted attempts of cross-shard transactions. */
    readonly abortCount: number;
  };
  readonly lockedKeyCount: number;
  readonly memory: MemoryStatistics;
}

/** Returns the activity of a node, summed over its shards. */
export function nodeActivity(sources: StatisticsSources): NodeActivity {
  const { shards, router } = sources;
  return {
    counts: {
      compactionReadBytes: sumBy(shards, ({ engine }) => engine.counters.compactionReadBytes),
      compactionWrittenBytes: sumBy(shards, ({ engine }) => engine.counters.compactionWrittenBytes),
      failedCheckCount: sumBy(shards, ({ replica }) => replica.counts.conflict),
      abortCount: router.transactions.counts.givenUpCount,
    },
    lockedKeyCount: sumBy(shards, ({ replica }) => replica.locks.keyCount),
    memory: memoryStatistics(sources),
  };
}
