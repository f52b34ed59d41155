/**
 * The counters of shards that have left this node: by a split, a merge or a move.
 *
 * The figures of a node are sums over its shards. These stay in the sums, so that no counter falls.
 *
 * @module
 */
import type { RaftGroupStatistics } from "../../consensus/mod.ts";
import { DurationHistogram } from "../../storage/env/mod.ts";
import { EngineCounters, type EngineStatistics } from "../../storage/mod.ts";
import { sumOf } from "./figures.ts";
import type { ShardParts } from "./shard.ts";

/** The counters among the figures of a group, before anything has happened. */
export const noGroupCounts = {
  proposalCount: 0,
  entryCount: 0,
  entryBytes: 0,
  refusedCount: 0,
  droppedCount: 0,
  throttledMs: 0,
  leadCount: 0,
  installedCount: 0,
  entryWait: new DurationHistogram().statistics(),
} satisfies Partial<RaftGroupStatistics>;

/** The same for a tree. The block cache belongs to the node, and keeps its own. */
const noTreeCounts = {
  ...new EngineCounters(),
  installWait: new DurationHistogram().statistics(),
} satisfies Partial<EngineStatistics>;

/** Figures of shards that only rise. */
export type ShardCounts = ReturnType<typeof countsOf>;

/** Adds up the counters of shards that serve no longer. */
export class FormerShards {
  #counts: ShardCounts | undefined;

  /** Undefined until a shard has left. */
  get counts(): ShardCounts | undefined {
    return this.#counts;
  }

  /** Takes a shard at the moment at which it leaves the sums. */
  add(shard: ShardParts): void {
    this.#counts = plus(countsOf(shard), this.#counts);
  }
}

/** Returns figures with some counters added to them. */
export function plus<Figures extends object>(figures: Figures, counts?: object): Figures {
  return counts === undefined ? figures : sumOf([figures, counts]) as Figures;
}

function countsOf(
  { replica, group, engine, repair, gate, leader, comparison, expiry }: ShardParts,
) {
  return {
    commands: { ...replica.counts, ...expiry.counts },
    group: fieldsOf(group.statistics(), noGroupCounts),
    tree: fieldsOf(engine.statistics(), noTreeCounts),
    damage: { ...repair.counts, isDamaged: false },
    cluster: {
      reads: { ...gate.counts },
      forwarding: { ...leader.counts },
      comparison: { ...comparison.counts },
    },
  };
}

/** Returns those fields of some figures that a pattern has. */
function fieldsOf<Pattern extends object>(figures: NoInfer<Pattern>, pattern: Pattern): Pattern {
  return Object.fromEntries(Object.entries(figures).filter(([name]) => name in pattern)) as Pattern;
}
