/**
 * Jobs for tests of what merges sstables.
 *
 * @module
 */
import type { CompactionJob } from "../../../storage/merge/compaction.ts";
import type { CompactionPlan } from "../../../storage/merge/picker.ts";
import type { TableMeta } from "../../../storage/sstable/table_footer.ts";
import { noHorizons } from "../../../storage/mvcc/retention.ts";
import { treeOptions } from "../../../storage/model/options.ts";
import { smallTableOptions } from "../sstable/table_fixture.ts";

/** Returns an urgent merge of some runs into level 1 that drops nothing. Its tables count from 100. */
export function jobOf(
  inputs: readonly (readonly TableMeta[])[],
  given: Partial<Omit<CompactionJob, "plan">> & {
    readonly plan?: Partial<CompactionPlan>;
    readonly tableSizeBytesTarget?: number;
  } = {},
): CompactionJob {
  const { plan, tableSizeBytesTarget = 1_024, ...rest } = given;
  return {
    directory: "d",
    horizons: noHorizons,
    tableNumbers: { first: 100, count: 50 },
    options: treeOptions({ table: smallTableOptions, tableSizeBytesTarget }),
    ioBytesPerSecond: 0,
    ...rest,
    plan: {
      level: 0,
      inputs,
      removed: [],
      outputLevel: 1,
      deeperRanges: [],
      splitKeys: [],
      isTrivialMove: false,
      reason: "level0_count",
      nextPointer: "",
      ...plan,
    },
  };
}
