/**
 * Plans compactions: sizes and key ranges in, a plan out. Pure; `merger.ts` carries plans out.
 *
 * The policy is size-tiered within each key range. Levels have no size limits; they are slots for sorted runs.
 *
 * 1. Level 0 is merged into level 1 once it has enough files. A small tree has no other levels.
 * 2. In a larger tree, a table that overlaps nothing in the next level moves there without being rewritten.
 * 3. A table that cannot leave level 1 this way is merged with the runs of similar size below it, all in one
 *    pass. That frees the levels in between for the following runs.
 * 4. While the upper levels hold more than the bottom one, they are merged into it. This limits the space that
 *    overwritten values of equal size take to about that of the retained data, even without autovacuum.
 *
 * `autovacuum.ts` and `vacuum.ts` choose tables for other reasons and make their plans here.
 *
 * Invariants:
 *
 *  1. Of any key, a plan takes all entries that are older than those it takes, down to its output
 *     level: entries that stay above are newer, tables that stay below are in `deeperRanges`.
 *  2. A result file stays within one **slice**, a key range with a bounded amount of data in all levels below
 *     it. A later merge therefore rewrites a slice, never a whole level.
 *
 * The choice of runs follows RocksDB's universal compaction. `tests/bench/compaction_policies.ts` compares the
 * policy with leveled compaction.
 *
 * @module
 */
import { buggify, invariant, partitionPoint } from "../env/mod.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import type { KeyRange } from "../mvcc/collect.ts";
import { levelCount, type TreeOptions } from "../model/options.ts";

/** A level is too full, VACUUM asks for the merge, by itself or by request, or a table is damaged. */
export type CompactionReason = "level0_count" | "level_size" | "reclaim" | "vacuum" | "repair";

/** The tables of a tree, as planning needs them. */
export interface CompactionState {
  /** Level 0 in any order, each deeper one in key order. */
  readonly levels: readonly (readonly TableMeta[])[];
  readonly options: TreeOptions;
  /** Per level `nextPointer` of the last plan carried out for it; "" before the first. */
  readonly pointers: readonly string[];
  /** Merges take fewer levels at once on a nearly full disk. Undefined if it is not known. */
  readonly freeSpaceBytes?: number;
}

/** One merge to do. */
export interface CompactionPlan {
  readonly level: number;
  /** Newest first; tables of one inner array do not overlap and are in key order. */
  readonly inputs: readonly (readonly TableMeta[])[];
  readonly removed: readonly { readonly level: number; readonly number: number }[];
  /** A deeper level, or the same one if a table is rewritten in place. */
  readonly outputLevel: number;
  /** Key ranges of tables deeper than the output that may hold keys of the inputs. */
  readonly deeperRanges: readonly KeyRange[];
  /** Keys at which a result file ends: invariant 2. */
  readonly splitKeys: readonly string[];
  /** True if the inputs overlap nothing: then a version edit moves them, unread. */
  readonly isTrivialMove: boolean;
  readonly reason: CompactionReason;
  /** The key after which the next plan for `level` begins; "" if that does not change. */
  readonly nextPointer: string;
  /** For a single input: 1 for each of its expiry entries, in order, that is to be dropped. */
  readonly obsoleteExpiries?: Uint8Array;
}

type Levels = CompactionState["levels"];

/** The tree gains a level whenever it grows by this factor. Each level saves writes and costs scans a seek. */
const growthPerLevel = 3;
/** A run joins a merge if it is at most this fraction of the fanout times the size of the runs above it. */
const fanoutFraction = 0.6;
/** The minimum size of a slice in full tables, and the number of slices from which on they grow instead. */
const sliceTableCountMin = 2;
const sliceCountMax = 128;
/** Multiples of the minimum slice size at which a slice is cut through a table, and a merge takes no more levels. */
const sliceSizeFactorMax = 4;
const mergeSizeFactorMax = 6;
/** A table that overlaps more full tables of the next level is split before it is merged. */
const overlapTableCountMax = 20;
/** Bounds the time that one version edit takes. */
const movedTableCountMax = 256;
/** This many adjacent tables are joined if each has less than this fraction of the target size. */
const smallTableCount = 8;
const smallTableFraction = 1 / 16;

/** Returns the most urgent plan, or undefined if none is due. */
export function pickCompaction(state: CompactionState): CompactionPlan | undefined {
  const { levels, options } = state;
  invariant(levels.length === levelCount, () => `A tree has ${levelCount} levels`);
  const bottom = bottomLevelOf(levels, options);
  const move = planMove(state, bottom);
  if (move !== undefined) return move;
  // Merging level 0 rewrites what is left in level 1, so it waits unless writers are being throttled. It also
  // waits while level 1 is the larger one, which bounds the debt.
  const isLevel0First = levels[0].length >= options.level0FileCountSlow &&
      totalSizeBytes(levels[0]) >= totalSizeBytes(levels[1]) ||
    levels[0].length > 0 && buggify("merge_early");
  const merge = isLevel0First ? undefined : planRunMerge(state, bottom);
  if (merge !== undefined) return merge;
  return isLevel0First || levels[0].length >= options.level0FileCountCompact
    ? planDown(state, 0, { upper: level0Closure(levels[0]), reason: "level0_count" })
    : undefined;
}

/** Returns about how many bytes must be moved down before no merge is due. */
export function compactionDebtBytes(levels: Levels, options: TreeOptions): number {
  const bottom = bottomLevelOf(levels, options);
  return (levels[0].length >= options.level0FileCountCompact ? totalSizeBytes(levels[0]) : 0) +
    (bottom > 1 ? Math.max(totalSizeBytes(levels[1]), upperExcessBytes(levels, bottom)) : 0);
}

/** Returns the deepest level that a tree of some size needs. */
export function levelFor(sizeBytes: number, { level1SizeBytesMax }: TreeOptions): number {
  if (sizeBytes < level1SizeBytesMax) return 1;
  // Level 1 is kept empty from here on, so two runs need levels 2 and 3.
  let level = 3;
  let limit = growthPerLevel * level1SizeBytesMax;
  for (; limit <= sizeBytes && level < levelCount - 1; limit *= growthPerLevel) level++;
  return level;
}

/** Returns the plan that merges tables of a level with those of the next that they overlap. */
export function planDown(
  state: CompactionState,
  level: number,
  { upper, reason }: { upper: readonly TableMeta[]; reason: CompactionReason },
): CompactionPlan {
  invariant(upper.length > 0 && level + 1 < levelCount, "A plan has an input and a next level");
  const lower = overlapping(state.levels[level + 1], rangeOf(upper));
  return planOf(state, { level, outputLevel: level + 1, upper, lower: [lower], reason });
}

/**
 * Returns the plan that merges a table below level 0 into deeper levels, or first splits it if it overlaps too
 * much: the next level may have grown since the table was written, or the table was moved from level 0 unsplit.
 *
 * @param chosen The next level always takes part. Each further level does while its overlap is at most
 * `sizeRatioMax` times the inputs so far, and the merge stays small enough.
 */
export function planDownInPieces(
  state: CompactionState,
  level: number,
  chosen: { table: TableMeta; reason: CompactionReason; sizeRatioMax?: number },
): CompactionPlan {
  const { table, reason, sizeRatioMax = 0 } = chosen;
  const lower = [overlapping(state.levels[level + 1], table)];
  const usableBytes = (state.freeSpaceBytes ?? Infinity) / 2;
  const overlapBytesMax = overlapTableCountMax * state.options.tableSizeBytesTarget;
  const isWide = totalSizeBytes(lower[0]) > Math.min(overlapBytesMax, usableBytes) &&
    splitKeysOf(state, level, table).length > 0;
  if (isWide) return planInPlace(state, level, chosen);
  const mergeBytesMax = Math.min(mergeSizeFactorMax * sliceSizeBytesMin(state), usableBytes);
  for (const tables of state.levels.slice(level + 2)) {
    const taken = [table, ...lower.flat()];
    const takenBytes = totalSizeBytes(taken);
    // The range grows with each level, so that no entry passes an older one: invariant 1.
    const run = overlapping(tables, rangeOf(taken));
    const runBytesMax = Math.min(sizeRatioMax * takenBytes, mergeBytesMax - takenBytes);
    if (run.length === 0 || totalSizeBytes(run) >= runBytesMax) break;
    lower.push(run);
  }
  return planOf(state, { level, outputLevel: level + lower.length, upper: [table], lower, reason });
}

export function planInPlace(
  state: CompactionState,
  level: number,
  { table, reason }: { table: TableMeta; reason: CompactionReason },
): CompactionPlan {
  invariant(
    level > 0,
    "A file's number tells its age in level 0: none is rewritten alone there",
  );
  return planOf(state, { level, outputLevel: level, upper: [table], lower: [], reason });
}

/** Returns the plans that rewrite all tables of some ranges, each on its level: level 0 as a whole. */
export function planRewrite(
  state: CompactionState,
  ranges: readonly { readonly start: string; readonly end: string }[],
): CompactionPlan[] {
  const isTouched = ({ smallestKey, largestKey }: TableMeta) =>
    ranges.some(({ start, end }) => largestKey >= start && smallestKey < end);
  return state.levels.flatMap((tables, level) => {
    const touched = tables.filter(isTouched);
    if (touched.length === 0) return [];
    const groups = level === 0 ? [tables] : touched.map((table) => [table]);
    return groups.map((upper) =>
      planOf(state, { level, outputLevel: level, upper, lower: [], reason: "repair" })
    );
  });
}

/** Returns the level down to which tables move. */
function bottomLevelOf(levels: Levels, options: TreeOptions): number {
  const needed = levelFor(sizeBytesOfLevels(levels.slice(1)), options);
  return needed === 1 ? 1 : Math.max(needed, levels.findLastIndex((tables) => tables.length > 0));
}

/** Returns by how much the levels between level 0 and the bottom are larger than the bottom. */
function upperExcessBytes(levels: Levels, bottom: number): number {
  return sizeBytesOfLevels(levels.slice(1, bottom)) - totalSizeBytes(levels[bottom]);
}

/** Returns the plan that moves tables into gaps of the next level, deepest level first. */
function planMove(state: CompactionState, bottom: number): CompactionPlan | undefined {
  for (let level = bottom - 1; level > 0; level--) {
    const upper = state.levels[level]
      .filter((table) => overlapping(state.levels[level + 1], table).length === 0)
      .slice(0, movedTableCountMax);
    if (upper.length === 0) continue;
    return planOf(state, { level, outputLevel: level + 1, upper, lower: [], reason: "level_size" });
  }
  return undefined;
}

/** Returns the next merge below level 0, in a tree where no table can move. */
function planRunMerge(state: CompactionState, bottom: number): CompactionPlan | undefined {
  if (bottom === 1) return undefined;
  const { levels } = state;
  const isTopHeavy = upperExcessBytes(levels, bottom) > 0;
  if (!isTopHeavy && levels[1].length === 0) return planJoin(state);
  const level = levels.findIndex((tables, index) => index > 0 && tables.length > 0);
  const table = nextTable(state, level);
  const sizeRatioMax = isTopHeavy
    ? Infinity
    : Math.max(1, fanoutFraction * fanoutBelow(levels, table));
  return planDownInPieces(state, level, { table, reason: "level_size", sizeRatioMax });
}

/** Returns the geometric mean of the growth from run to run below a table of level 1. */
function fanoutBelow(levels: Levels, table: TableMeta): number {
  const runs = levels.slice(2).map((tables) => overlapping(tables, table))
    .filter((run) => run.length > 0);
  return (1 + sizeBytesOfLevels(runs) / table.sizeBytes) ** (1 / runs.length);
}

/**
 * Returns the plan that joins small adjacent tables of one slice. Ascending keys, such as those of change records,
 * produce tables that never overlap, so no other merge would take them.
 */
function planJoin(state: CompactionState): CompactionPlan | undefined {
  const smallBytes = smallTableFraction * state.options.tableSizeBytesTarget;
  for (let level = 2; level < levelCount; level++) {
    let upper: TableMeta[] = [];
    for (const table of state.levels[level]) {
      if (Math.max(table.sizeBytes, table.payloadBytes) >= smallBytes) upper = [];
      else upper.push(table);
      if (upper.length < smallTableCount) continue;
      if (splitKeysOf(state, level, rangeOf(upper)).length === 0) {
        return planOf(state, { level, outputLevel: level, upper, lower: [], reason: "level_size" });
      }
      upper = [];
    }
  }
  return undefined;
}

function planOf(
  state: CompactionState,
  { upper, lower, ...given }: Pick<CompactionPlan, "level" | "outputLevel" | "reason"> & {
    readonly upper: readonly TableMeta[];
    /** The inputs from each following level. */
    readonly lower: Levels;
  },
): CompactionPlan {
  const { level, outputLevel, reason } = given;
  const isMove = outputLevel > level;
  // Files of level 0 may overlap: each is a run of its own, the newest first.
  const runs = level === 0
    ? [...upper].sort((left, right) => right.number - left.number).map((table) => [table])
    : [upper];
  const merged = rangeOf([...upper, ...lower.flat()]);
  const inputs = [...runs, ...lower.filter((run) => run.length > 0)];
  return {
    ...given,
    inputs,
    removed: [upper, ...lower].flatMap((tables, depth) =>
      tables.map(({ number }) => ({ level: level + depth, number }))
    ),
    deeperRanges: allBelow(state.levels, outputLevel, merged)
      .map(({ smallestKey, largestKey }) => ({ smallestKey, largestKey })),
    // Additional files in level 0 would throttle writers.
    splitKeys: outputLevel === 0 ? [] : splitKeysOf(state, outputLevel, merged),
    isTrivialMove: isMove && inputs.length === 1 && reason !== "reclaim",
    nextPointer: isMove && level > 0 ? rangeOf(upper).largestKey : "",
  };
}

/**
 * Returns a file of level 0, the oldest if not given, with all that overlap it, directly or through
 * others: of any key then all versions go down together, and none is overtaken by an older one.
 */
export function level0Closure(tables: readonly TableMeta[], first?: TableMeta): TableMeta[] {
  const oldest = first ??
    tables.reduce((left, right) => left.number < right.number ? left : right);
  let chosen = [oldest];
  // Ends: each round but the last adds a file.
  for (;;) {
    const range = rangeOf(chosen);
    const grown = tables.filter((table) => overlap(table, range));
    if (grown.length === chosen.length) return grown;
    chosen = grown;
  }
}

/** Returns the tables that overlap a range in the first level below a level that has any. */
export function nextBelow(
  levels: readonly (readonly TableMeta[])[],
  level: number,
  range: KeyRange,
): TableMeta[] {
  for (const tables of levels.slice(level + 1)) {
    const found = overlapping(tables, range);
    if (found.length > 0) return found;
  }
  return [];
}

/** Returns the slot of the first table of a deeper level whose last key is at or after a key. */
export function firstReaching(tables: readonly TableMeta[], key: string): number {
  return partitionPoint(tables, ({ largestKey }) => largestKey < key);
}

export function overlap(left: KeyRange, right: KeyRange): boolean {
  return left.smallestKey <= right.largestKey && left.largestKey >= right.smallestKey;
}

/** Returns the first table after the level's pointer, or the first of all. */
function nextTable(state: CompactionState, level: number): TableMeta {
  const tables = state.levels[level];
  const pointer = state.pointers[level] ?? "";
  const next = tables.find((table) => table.smallestKey > pointer) ?? tables.at(0);
  invariant(next !== undefined, () => `Level ${level} is too full, so it has a table`);
  return next;
}

/** Returns the tables of a deeper level that overlap a range, in key order. */
function overlapping(tables: readonly TableMeta[], range: KeyRange): TableMeta[] {
  const first = firstReaching(tables, range.smallestKey);
  let end = first;
  while (end < tables.length && tables[end].smallestKey <= range.largestKey) end++;
  return tables.slice(first, end);
}

/** Returns the tables of all deeper levels that overlap a range. */
function allBelow(levels: Levels, level: number, range: KeyRange): TableMeta[] {
  return levels.slice(level + 1).flatMap((tables) => overlapping(tables, range));
}

/**
 * Returns the keys at which result files of a level end. It prefers keys that no deeper table spans, so that
 * successive runs share their boundaries and a merge does not widen from level to level.
 */
function splitKeysOf(state: CompactionState, level: number, range: KeyRange): string[] {
  const sliceBytes = sliceSizeBytesMin(state);
  const below = allBelow(state.levels, level, range)
    .sort((left, right) => left.smallestKey < right.smallestKey ? -1 : 1);
  const keys: string[] = [];
  let bytes = 0;
  let coveredThrough = "";
  for (const { smallestKey, largestKey, sizeBytes } of below) {
    const bytesMin = smallestKey > coveredThrough ? sliceBytes : sliceSizeFactorMax * sliceBytes;
    if (bytes >= bytesMin && smallestKey > range.smallestKey) {
      keys.push(smallestKey);
      bytes = 0;
    }
    if (largestKey > coveredThrough) coveredThrough = largestKey;
    bytes += sizeBytes;
  }
  return keys;
}

function sliceSizeBytesMin(
  { levels, options, freeSpaceBytes = Infinity }: CompactionState,
): number {
  // The largest slice must fit in half of the free space.
  const fittingBytes = freeSpaceBytes / 2 / sliceSizeFactorMax;
  return Math.max(
    sliceTableCountMin * options.tableSizeBytesTarget,
    Math.min(sizeBytesOfLevels(levels) / sliceCountMax, fittingBytes),
  );
}

function rangeOf(tables: readonly TableMeta[]): KeyRange {
  let { smallestKey, largestKey } = tables[0];
  for (const table of tables) {
    if (table.smallestKey < smallestKey) smallestKey = table.smallestKey;
    if (table.largestKey > largestKey) largestKey = table.largestKey;
  }
  return { smallestKey, largestKey };
}

function sizeBytesOfLevels(levels: Levels): number {
  return levels.reduce((total, tables) => total + totalSizeBytes(tables), 0);
}

/** Adds up the sizes of the files. */
export function totalSizeBytes(tables: readonly TableMeta[]): number {
  return tables.reduce((total, table) => total + table.sizeBytes, 0);
}
