/**
 * Bounds the dead fraction of a whole tree, by the samples of its tables (`dead_survey.ts`).
 *
 * Above the bound, it picks the table with the largest dead fraction. The tables that hide its entries are merged down
 * to it, the topmost first, so that it is rewritten once. Below the bound, the regular compactions are cheaper.
 *
 * Invariant: at fixed horizons the merges come to an end. Each takes a table down a level, splits it for that purpose,
 * or drops a sampled entry.
 *
 * @module
 */
import { expirySpace, type Horizons } from "../model/key_space.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import {
  type CompactionPlan,
  type CompactionState,
  level0Closure,
  nextBelow,
  planDown,
  planDownInPieces,
  planInPlace,
} from "../merge/picker.ts";
import { isDead, isDeletion, type SampledEntry, shareOf } from "./table_sample.ts";

/** Input of `pickForSpace`. */
export interface SpaceState extends CompactionState {
  readonly horizons: Horizons;
  /** The dead fraction at which autovacuum rewrites a single table. */
  readonly threshold: number;
  sampleOf(table: TableMeta): readonly SampledEntry[];
  /** Returns the newest table above another that may have one of some keys. */
  topmostWith(keys: readonly string[], above: TableMeta): TableMeta | undefined;
}

/** A merge, or a table whose obsolete expiry entries are to be searched for. */
export type SpaceWork = CompactionPlan | { readonly withObsoleteExpiries: TableMeta };

/**
 * Turns the default threshold into a bound of one third. Another tenth can wait for a flush (`upkeep.ts`), which leaves
 * room for sampling error below one half.
 */
const boundFactor = 4 / 3;
const boundMax = 0.99;

/** Returns the next merge of a tree that is above the bound. */
export function pickForSpace(state: SpaceState): SpaceWork | undefined {
  const { levels, horizons, threshold } = state;
  let sizeBytes = 0;
  let deadBytes = 0;
  const candidates = levels.flat().map((table) => {
    const dead = state.sampleOf(table)
      .filter((entry) => isDead(entry, { horizons, scope: "flushed" }));
    const share = shareOf(dead);
    sizeBytes += table.sizeBytes;
    deadBytes += table.sizeBytes * share;
    return { table, dead, share };
  }).filter(({ share }) => share >= Math.min(threshold, boundMax));
  if (deadBytes < Math.min(boundFactor * threshold, boundMax) * sizeBytes) return undefined;
  for (const candidate of candidates.sort((left, right) => right.share - left.share)) {
    const plan = planFor(state, candidate);
    if (plan !== undefined) return plan;
  }
  return undefined;
}

function planFor(
  state: SpaceState,
  { table, dead }: { readonly table: TableMeta; readonly dead: readonly SampledEntry[] },
): SpaceWork | undefined {
  const { levels, horizons } = state;
  const own = dead.filter((entry) => isDead(entry, { horizons, scope: "own" }));
  const hidden = dead.filter((entry) => !own.includes(entry));
  const obsolete = hidden.filter(({ key }) => key[0] === expirySpace);
  if (3 * shareOf(obsolete) > shareOf(dead)) return { withObsoleteExpiries: table };
  const upper = shareOf(hidden) - shareOf(obsolete) > shareOf(own)
    ? state.topmostWith(hidden.map(({ key }) => key).filter((key) => key[0] !== expirySpace), table)
    : undefined;
  if (upper !== undefined) return planDescent(state, upper);
  if (own.length === 0) return undefined;
  const level = levels.findIndex((tables) => tables.includes(table));
  const needsDescent = 2 * shareOf(own.filter(isDeletion)) > shareOf(own) &&
    nextBelow(levels, level, table).length > 0;
  return level === 0 || needsDescent
    ? planDescent(state, table)
    : planInPlace(state, level, { table, reason: "reclaim" });
}

function planDescent(state: SpaceState, table: TableMeta): CompactionPlan {
  const { levels } = state;
  const reason = "reclaim";
  const level = levels.findIndex((tables) => tables.includes(table));
  if (level === 0) return planDown(state, 0, { upper: level0Closure(levels[0], table), reason });
  const plan = planDownInPieces(state, level, { table, reason, sizeRatioMax: Infinity });
  // A gap in the next level is crossed without a rewrite.
  return { ...plan, isTrivialMove: plan.outputLevel > level && plan.inputs.length === 1 };
}
