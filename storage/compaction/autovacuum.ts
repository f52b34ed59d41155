/**
 * Autovacuum: while nothing else is to do, merges tables to free the space of entries that VACUUM may drop.
 *
 * It merges a table once such **dead** entries are a certain part of it, the **threshold**:
 *
 * | table | part that counts | merge |
 * | --- | --- | --- |
 * | nothing below it | dead bytes, or the number of dead tombstones | rewritten in its level |
 * | with tables below it | dead bytes without tombstones | rewritten in its level |
 * | | the number of dead tombstones, if they hide more bytes than they take | merged into the next level |
 * | | entries below that its own entries hide, once all of the table is at or below the horizon | merged into the next level |
 * | of level 0 | dead bytes of all tables in the merge | merged into level 1 |
 *
 * The threshold falls in a straight line while free space falls from a tenth of the tree's size to a
 * fiftieth.
 *
 * How much a table hides in the tables below is estimated from a few of its blocks and from the bloom
 * filters of those tables, which are in memory. That assumes entries of equal size. What these rules miss
 * is left to `space_bound.ts`.
 *
 * Invariant: at fixed horizons the merges come to an end. A rewrite in its level leaves nothing to drop
 * (`dead_estimate.ts`), and every other merge takes a table one level down.
 *
 * @module
 */
import { sumBy } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import { hasHistory, type Horizons } from "../model/key_space.ts";
import { BlockCursor } from "../sstable/block_reader.ts";
import { mapReads, readWithoutBlocking } from "../reads/read_ahead.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import { findTable } from "../reads/sstable_cursor.ts";
import type { TableSet } from "../lsm/version_set.ts";
import type { TreeOptions } from "../model/options.ts";
import type { Tree } from "../lsm/tree.ts";
import { isSettled, type ReclaimMemory } from "./dead_estimate.ts";
import { type DeadSurvey, locate } from "./dead_survey.ts";
import type { Merger } from "./merger.ts";
import {
  type CompactionPlan,
  type CompactionState,
  level0Closure,
  nextBelow,
  planDown,
  planDownInPieces,
  planInPlace,
} from "../merge/picker.ts";
import { pickForSpace, type SpaceWork } from "./space_bound.ts";

/** The threshold when space runs out. */
const deadRatioMin = 0.05;
/** Free space over the tree's size at which the threshold begins to fall, and is lowest. */
const pressureStart = 0.1;
const pressureEnd = 0.02;
/** Blocks that are sampled, evenly over a table: one read of the disk each. */
const blockCountMax = 8;
const keysPerBlock = 32;
/** The pause after a merge has run out of space, if no flush ends it earlier. */
const retryMs = 30_000;

export class Autovacuum {
  /** Why the last step found no disk space. Other failures are those of the compaction lane. */
  failure: string | undefined;
  readonly #tree: Tree;
  readonly #merger: Merger;
  readonly #survey: DeadSurvey;
  /** Results of `shadowShare`. They hold as long as the table stays in its level: older entries only leave. */
  readonly #shadowShares = new WeakMap<TableMeta, { level: number; share: number }>();
  #isRunning = false;
  /** Set after a failure, until the next flush or retry. */
  #failedAtMs: number | undefined;

  constructor(tree: Tree, { merger, survey }: { merger: Merger; survey: DeadSurvey }) {
    this.#survey = survey;
    this.#tree = tree;
    this.#merger = merger;
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** Tries again after a failure: the tree has changed. */
  resume(): void {
    this.#failedAtMs = undefined;
  }

  /** Tries again if a failure is long enough ago: an idle tree never flushes. @returns Whether it does. */
  retry(): boolean {
    const isDue = this.#tree.clock.monotonicMs() - (this.#failedAtMs ?? Infinity) >= retryMs;
    if (isDue) this.resume();
    return isDue;
  }

  /**
   * Does one merge, if one is worth it.
   *
   * @param overdue Is done even if autovacuum is off: it keeps the catalog small.
   * @returns Whether there was one.
   */
  async step(overdue?: CompactionPlan): Promise<boolean> {
    const { clock, options, logger } = this.#tree;
    if (this.#failedAtMs !== undefined) return false;
    if (!options.isAutovacuumOn && overdue === undefined) {
      this.failure = undefined;
      return false;
    }
    let failure: string | undefined;
    try {
      if (await this.#merger.dropDead() !== undefined) return true;
      const work = overdue ?? await readWithoutBlocking(() => this.#pick());
      if (work === undefined) return false;
      this.#isRunning = true;
      const plan = "inputs" in work ? work : await this.#planPruning(work.withObsoleteExpiries);
      if (plan !== undefined) await this.#merger.run(plan, options.vacuumIoBytesPerSecond);
    } catch (error) {
      // No write is refused because there was no room to reclaim room.
      if (!(error instanceof StorageError) || error.code !== "disk_full") throw error;
      this.#failedAtMs = clock.monotonicMs();
      failure = error.message;
      logger.log("warn", "reclaim_failed", { code: error.code, message: error.message });
    } finally {
      this.failure = failure;
      this.#isRunning = false;
    }
    return true;
  }

  #pick(): SpaceWork | undefined {
    const { files } = this.#tree;
    const { state: tables, memory } = this.#merger;
    const { freeSpaceBytes } = tables;
    const hasShortage = this.#tree.headroom?.shortage !== undefined;
    const state = { ...tables, freeSpaceBytes, hasShortage, horizons: files.applied.horizons };
    return pickReclaim({
      ...state,
      memory,
      shadowShareOf: (level, table) => this.#shadowShareOf(level, table),
    }) ?? pickForSpace({
      ...state,
      threshold: thresholdOf(state),
      sampleOf: (table) => this.#survey.sampleOf(table),
      topmostWith: (keys, above) =>
        locate(files.current, above)?.newer
          .findLast((table) => keys.some((key) => table.mayContain(key)))?.meta,
    });
  }

  async #planPruning(table: TableMeta): Promise<CompactionPlan | undefined> {
    const plan = await this.#merger.planExpiryPruning(table, "reclaim");
    if (plan === "none") this.#survey.forget(table);
    return typeof plan === "string" ? undefined : plan;
  }

  #shadowShareOf(level: number, table: TableMeta): number {
    const known = this.#shadowShares.get(table);
    if (known?.level === level) return known.share;
    const share = shadowShare(this.#tree.files.current, { level, number: table.number });
    this.#shadowShares.set(table, { level, share });
    return share;
  }
}

/** Input of `pickReclaim`. */
export interface ReclaimState extends CompactionState {
  readonly horizons: Horizons;
  readonly memory: ReclaimMemory;
  /** Returns `shadowShare` of a table. */
  readonly shadowShareOf: (level: number, table: TableMeta) => number;
  /** Undefined if it is not known. */
  readonly freeSpaceBytes: number | undefined;
  /** Set while writes are refused for lack of headroom. They wait for any space that can be reclaimed. */
  readonly hasShortage?: boolean;
}

interface Candidate {
  readonly ratio: number;
  readonly plan: () => CompactionPlan;
}

/** Returns the merge that reclaims the largest part, or undefined if none is worth it. */
export function pickReclaim(state: ReclaimState): CompactionPlan | undefined {
  const threshold = thresholdOf(state);
  let best: Candidate | undefined;
  for (const [level, tables] of state.levels.entries()) {
    for (const table of tables) {
      const candidate = level === 0
        ? candidateOfLevel0(state, table)
        : candidateOf(state, level, table);
      if (candidate.ratio >= threshold && candidate.ratio > (best?.ratio ?? 0)) best = candidate;
    }
  }
  return best?.plan();
}

/** Returns the dead part from which on a table is merged. */
export function autovacuumThreshold(
  { autovacuumDeadRatio }: TreeOptions,
  space: { freeBytes: number | undefined; sizeBytes: number },
): number {
  if (space.freeBytes === undefined || space.sizeBytes === 0) return autovacuumDeadRatio;
  const lowest = Math.min(autovacuumDeadRatio, deadRatioMin);
  const free = space.freeBytes / space.sizeBytes;
  const ease = Math.min(1, Math.max(0, (free - pressureEnd) / (pressureStart - pressureEnd)));
  return lowest + (autovacuumDeadRatio - lowest) * ease;
}

function thresholdOf(
  { levels, options, freeSpaceBytes, hasShortage }:
    & CompactionState
    & Pick<ReclaimState, "hasShortage">,
): number {
  const sizeBytes = levels.flat().reduce((total, table) => total + table.sizeBytes, 0);
  return autovacuumThreshold(options, { freeBytes: hasShortage ? 0 : freeSpaceBytes, sizeBytes });
}

function candidateOf(state: ReclaimState, level: number, table: TableMeta): Candidate {
  const chosen = { table, reason: "reclaim" } as const;
  const debt = state.memory.debtOf([table], state.horizons);
  const tombstoneRatio = debt.tombstoneCount / table.entryCount;
  const inPlace = () => planInPlace(state, level, chosen);
  const below = nextBelow(state.levels, level, table);
  if (below.length === 0) {
    return { ratio: Math.max(debt.sizeBytes / table.payloadBytes, tombstoneRatio), plan: inPlace };
  }
  const inPlaceRatio = (debt.sizeBytes - debt.tombstoneBytes) / table.payloadBytes;
  const downRatio = Math.max(tombstoneRatio, shadowRatio(state, level, { upper: [table], below }));
  return inPlaceRatio >= downRatio
    ? { ratio: inPlaceRatio, plan: inPlace }
    : { ratio: downRatio, plan: () => planDownInPieces(state, level, chosen) };
}

/** A merge of level 0 takes all along that overlaps: it must be worth reading that as well. */
function candidateOfLevel0(state: ReclaimState, table: TableMeta): Candidate {
  const upper = level0Closure(state.levels[0], table);
  const plan = planDown(state, 0, { upper, reason: "reclaim" });
  const inputs = plan.inputs.flat();
  const debt = state.memory.debtOf(inputs, state.horizons);
  const entryCount = inputs.reduce((total, one) => total + one.entryCount, 0);
  const below = inputs.filter((one) => !upper.includes(one));
  const ratio = Math.max(
    debt.sizeBytes / payloadOf(inputs) + shadowRatio(state, 0, { upper, below }),
    debt.tombstoneCount / entryCount,
  );
  return { ratio, plan: () => plan };
}

/**
 * Returns the part of a merge that is dead because the upper tables have newer entries of the same
 * keys. It reads keys only if that part can be large enough: usually a level is ten times as large as
 * the one above, so the part is small.
 */
function shadowRatio(
  state: ReclaimState,
  level: number,
  { upper, below }: { upper: readonly TableMeta[]; below: readonly TableMeta[] },
): number {
  const settled = upper.filter((table) => isSettled(table, state.horizons));
  const total = payloadOf(upper) + payloadOf(below);
  if (payloadOf(settled) / total < deadRatioMin) return 0;
  const shadowed = sumBy(
    settled,
    (table) => state.shadowShareOf(level, table) * table.payloadBytes,
  );
  return Math.min(shadowed, total / 2) / total;
}

function payloadOf(tables: readonly TableMeta[]): number {
  return tables.reduce((total, { payloadBytes }) => total + payloadBytes, 0);
}

/**
 * Estimates the part of a table's entries, from 0 to 1, that are user keys or entries of indexes which older
 * tables may hold.
 *
 * @param set Held or current.
 * @throws {StorageError} `corruption`, `io`.
 */
export function shadowShare(
  set: TableSet,
  { level, number }: { level: number; number: number },
): number {
  const table = set.levels[level].find(({ meta }) => meta.number === number);
  if (table === undefined) return 0;
  // In level 0 a lower number is older.
  const older = level > 0 ? [] : set.levels[0].filter(({ meta }) => meta.number < number);
  const deeper = set.levels.slice(level + 1);
  const mayLieBelow = (key: string) =>
    older.some((one) => one.mayContain(key)) ||
    deeper.some((tables) => tables.at(findTable(tables, key))?.mayContain(key));
  const { blockCount } = table;
  const sampledCount = Math.min(blockCountMax, blockCount);
  const cursor = new BlockCursor();
  let entryCount = 0;
  let shadowingCount = 0;
  const blocks = Array.from(
    { length: sampledCount },
    (_, slot) => Math.floor(slot * blockCount / sampledCount),
  );
  for (const loaded of mapReads(blocks, (block) => table.loadBlock(block, false))) {
    cursor.setBlock(loaded);
    cursor.seekToFirst();
    let lastKey: string | undefined;
    for (let taken = 0; taken < keysPerBlock && cursor.isValid; taken++, cursor.next()) {
      const { key } = cursor;
      entryCount++;
      if (key !== lastKey && hasHistory(key) && mayLieBelow(key)) {
        shadowingCount++;
      }
      lastKey = key;
    }
  }
  return shadowingCount / entryCount;
}
