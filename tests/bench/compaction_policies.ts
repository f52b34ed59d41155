/**
 * Compares compaction policies on a model of a tree, without I/O. The results are deterministic.
 *
 * ```sh
 * deno run tests/bench/compaction_policies.ts [GIGABYTES] [COMPACTOR_MB_PER_SECOND]
 * ```
 *
 * @module
 */
import { log, table } from "node:console";
import { pickCompaction } from "../../storage/merge/picker.ts";
import { leveledPolicy } from "../storage/compaction/leveled_policy.ts";
import { keyOrders, type Load, type Policy, TreeModel } from "../storage/compaction/tree_model.ts";

const policies: Record<string, Policy> = {
  "leveled": leveledPolicy(),
  "dynamic level sizes": leveledPolicy({ isDynamic: true }),
  "least overlap": leveledPolicy({ isLeastOverlap: true }),
  "relative scores": leveledPolicy({ isScoreRelative: true }),
  "512 MiB base level": leveledPolicy({ baseBytes: 2 ** 29 }),
  "8 level-0 files": leveledPolicy({ level0FileCount: 8 }),
  "grandparent cuts": leveledPolicy({ grandparentCount: 2 }),
  "combined, fanout 5": leveledPolicy({
    fanout: 5,
    baseBytes: 2 ** 28,
    level0FileCount: 8,
    isDynamic: true,
    isLeastOverlap: true,
    grandparentCount: 2,
  }),
  "tiered (in use)": pickCompaction,
};

if (import.meta.main) {
  const [gigabytes = 10, megabytesPerSecond = 300] = Deno.args.map(Number);
  const orders = Object.keys(keyOrders) as Load["order"][];
  const load = { sizeBytes: gigabytes * 1e9, compactorBytesPerSecond: megabytesPerSecond * 1e6 };
  const writes: Record<string, object> = {};
  const costs: Record<string, object> = {};
  const round = (value: number): number => Number(value.toFixed(2));
  for (const [name, policy] of Object.entries(policies)) {
    const results = Object.fromEntries(
      orders.map((order) => [order, new TreeModel().load(policy, { ...load, order })]),
    );
    writes[name] = Object.fromEntries(
      orders.map((order) => [order, round(results[order].writeAmplification)]),
    );
    const { random, overwrite, reload } = results;
    costs[name] = {
      "slowest tenth": round(random.rateMin),
      "sorted runs": round(random.runCount),
      "tables": random.tableCount,
      "largest merge MB": Math.round(random.mergeBytesMax / 1e6),
      "space, overwrite": round(overwrite.spaceAmplification),
      "space, reload": round(reload.spaceAmplification),
    };
  }
  log("Bytes written by compaction per byte loaded");
  table(writes);
  log("Other costs, under the random load unless named");
  table(costs);
}
