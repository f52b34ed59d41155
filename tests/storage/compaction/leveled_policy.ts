/**
 * Leveled compaction and its common refinements, as baselines for `tree_model.ts`. Without options it is the
 * policy of release ca9cb042.
 *
 * @module
 */
import { level0Closure, overlap, planDown } from "../../../storage/merge/picker.ts";
import type { TableMeta } from "../../../storage/sstable/table_footer.ts";
import { type Policy, sizeOf } from "./tree_model.ts";

export interface LeveledOptions {
  readonly fanout?: number;
  readonly baseBytes?: number;
  readonly level0FileCount?: number;
  /** Derives the limits of the middle levels from the size of the largest level. */
  readonly isDynamic?: boolean;
  /** Picks the table with the least overlap in the next level instead of going round-robin. */
  readonly isLeastOverlap?: boolean;
  /** Divides each level's score by that of the next, as Pebble does. */
  readonly isScoreRelative?: boolean;
  /** Ends an output at a grandparent boundary after this many full tables. */
  readonly grandparentCount?: number;
}

export function leveledPolicy(given: LeveledOptions = {}): Policy {
  const { level0FileCount = 4, grandparentCount = 10 } = given;
  return (state) => {
    const { levels, pointers, options } = state;
    const scores = sizeScores(levels.map(sizeOf), given);
    scores[0] = levels[0].length / level0FileCount;
    const priorities = scores.slice(0, -1).map((score, level) =>
      score < 1 ? 0 : score / (given.isScoreRelative ? Math.max(0.01, scores[level + 1]) : 1)
    );
    const level = priorities.indexOf(Math.max(...priorities));
    if (priorities[level] === 0) return undefined;
    const tables = levels[level];
    const costOf = (table: TableMeta): number =>
      given.isLeastOverlap
        ? sizeOf(levels[level + 1].filter((other) => overlap(table, other))) / table.sizeBytes
        : Number(table.smallestKey <= (pointers[level] ?? ""));
    const costs = tables.map(costOf);
    const upper = level === 0 ? level0Closure(tables) : [tables[costs.indexOf(Math.min(...costs))]];
    const plan = planDown(state, level, { upper, reason: "level_size" });
    const inputs = plan.inputs.flat();
    const splitKeys: string[] = [];
    let bytes = 0;
    for (const table of levels[level + 2] ?? []) {
      if (!inputs.some((input) => overlap(input, table))) continue;
      bytes += table.sizeBytes;
      if (bytes <= grandparentCount * options.tableSizeBytesTarget) continue;
      splitKeys.push(table.smallestKey);
      bytes = table.sizeBytes;
    }
    return { ...plan, splitKeys };
  };
}

function sizeScores(
  sizes: readonly number[],
  { fanout = 10, baseBytes = 2 ** 27, isDynamic }: LeveledOptions,
): number[] {
  const last = sizes.findLastIndex((size) => size > 0);
  const even = (Math.max(...sizes.slice(1)) / baseBytes) ** (1 / Math.max(1, last - 1));
  return sizes.map((size, level) => {
    const factor = isDynamic && level < last ? Math.min(fanout, Math.max(2, even)) : fanout;
    return size / (baseBytes * factor ** (level - 1));
  });
}
