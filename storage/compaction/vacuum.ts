/**
 * VACUUM by request: one sweep over a range of a tree, a merge at a time, between the urgent ones of the
 * compaction lane. Flushes, writes and reads go on beside it. The indexes of its keys are swept afterwards. A
 * request that covers the expiry index ends by dropping its obsolete entries.
 *
 * It also rewrites every table that is not under the first key of the disk: so keys are rotated.
 *
 * A tree runs one request at a time; the others wait for their turn. What was merged stays merged: a
 * request that met a full disk, or ended with the process, is taken up by the next one, which finds less
 * to do.
 *
 * | a request ends early at | and |
 * | --- | --- |
 * | `disk_full`, `io`, `corruption` of its merge | rejects; the lane goes on, and no write is refused for it |
 * | an urgent merge that fails and holds up the lane | rejects with that failure |
 * | `close` | rejects with `closed` |
 *
 * On completion, the range has no entry that was reclaimable at the durable horizons of the start.
 * Each merge takes one table and its overlap in the levels below, so VACUUM needs free space for
 * one slice (`picker.ts`) only.
 *
 * @module
 */
import { isBearable, type WorkLane } from "../reads/background.ts";
import { StorageError } from "../model/errors.ts";
import { expirySpace, type Horizons } from "../model/key_space.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import { entriesUnder } from "../model/index_patterns.ts";
import { indexesOf } from "../mvcc/drops.ts";
import { endOfPrefix, touchesPrefix, type TreeRange } from "../mvcc/retention.ts";
import type { Tree } from "../lsm/tree.ts";
import type { ReclaimMemory } from "./dead_estimate.ts";
import { type MergeFigures, type Merger, noFigures } from "./merger.ts";
import { hasExpiryEntries } from "./obsolete_expiries.ts";
import {
  type CompactionPlan,
  type CompactionState,
  firstReaching,
  level0Closure,
  nextBelow,
  overlap,
  planDown,
  planDownInPieces,
  planInPlace,
} from "../merge/picker.ts";

/** Options of a vacuum. */
export interface VacuumRequest {
  /** The first tree key; all if not given. */
  readonly start?: string;
  /** The first tree key after the range; no end if not given. */
  readonly end?: string;
  /** Limit on bytes read and written a second, together; 0 for none; the tree's option if not given. */
  readonly ioBytesPerSecond?: number;
  /** Called between merges. Must not throw. */
  onProgress?(progress: VacuumProgress): void;
}

/** Progress of a vacuum, in bytes of tables. */
export interface VacuumProgress {
  /** Bytes that were merged. */
  readonly doneBytes: number;
  /** Merged bytes and those still to be looked at. Grows as tables go down to levels not swept yet. */
  readonly totalBytes: number;
}

/** Sums over the merges of a vacuum. */
export type VacuumOutcome = Readonly<MergeFigures>;

interface Run {
  readonly request: VacuumRequest;
  /** Those that have not ended. */
  readonly sweeps: VacuumSweep[];
  /** The tables still to be searched for obsolete expiry entries; undefined until the sweeps have ended. */
  unpruned?: TableMeta[];
  /** Searches that other merges may still interrupt. Under constant load, a search might never finish. */
  restartCount: number;
  readonly figures: MergeFigures;
  isEnded: boolean;
  failure?: StorageError;
}

const restartCountMax = 16;

/** Requested VACUUMs of one tree. */
export class Vacuum {
  readonly #tree: Tree;
  readonly #merger: Merger;
  #run: Run | undefined;

  constructor(tree: Tree, merger: Merger) {
    this.#tree = tree;
    this.#merger = merger;
  }

  get isRunning(): boolean {
    return this.#run !== undefined;
  }

  /** As `Engine.vacuum()`. @param lane Calls `step`. */
  async run(request: VacuumRequest, lane: WorkLane): Promise<VacuumOutcome> {
    while (this.#run !== undefined) await this.#progress(lane);
    const { metas, applied } = this.#tree.files;
    const ofOtherKeys = this.#tree.files.tablesOfOtherKeys();
    const sweeps = rangesOf(request, applied.horizons).map((range) =>
      new VacuumSweep({
        ...range,
        lastFlushed: Math.max(0, ...metas[0].map(({ number }) => number)),
        horizons: applied.horizons,
        memory: this.#merger.memory,
        ofOtherKeys,
      })
    );
    const run: Run = {
      request,
      sweeps,
      figures: { ...noFigures },
      restartCount: restartCountMax,
      isEnded: false,
    };
    this.#run = run;
    try {
      lane.retry();
      lane.wake();
      while (!run.isEnded) await this.#progress(lane);
      if (run.failure !== undefined) throw again(run.failure);
      return run.figures;
    } finally {
      this.#end(run);
    }
  }

  /** Does one merge of the request that has its turn. @returns Whether there is one. */
  async step(): Promise<boolean> {
    const run = this.#run;
    if (run === undefined) return false;
    try {
      if (!await this.#merge(run)) this.#end(run);
    } catch (error) {
      this.#end(run);
      if (!(error instanceof StorageError)) throw error;
      run.failure = error;
      if (!isBearable(error)) throw error;
    }
    return true;
  }

  async #merge(run: Run): Promise<boolean> {
    const { request, sweeps, figures } = run;
    const merger = this.#merger;
    const add = (merged: MergeFigures) => {
      for (const name of Object.keys(merged) as (keyof MergeFigures)[]) {
        figures[name] += merged[name];
      }
    };
    add(await merger.dropDead() ?? noFigures);
    const sweep = sweeps.at(0);
    const plan = sweep === undefined ? await this.#nextPruning(run) : sweep.next(merger.state);
    if (plan !== undefined) {
      const { vacuumIoBytesPerSecond } = this.#tree.options;
      add(await merger.run(plan, request.ioBytesPerSecond ?? vacuumIoBytesPerSecond));
      sweep?.done(plan);
    } else sweeps.shift();
    const doneBytes = figures.readBytes;
    const remainingBytes = sweeps.reduce((sum, one) => sum + one.remainingBytes(merger.state), 0);
    request.onProgress?.({ doneBytes, totalBytes: doneBytes + remainingBytes });
    if (sweeps.length > 0) return true;
    const { start = "", end } = request;
    const hasIndex = touchesPrefix({ start, end }, expirySpace);
    run.unpruned ??= hasIndex ? merger.state.levels.flat().filter(hasExpiryEntries) : [];
    return run.unpruned.length > 0;
  }

  async #nextPruning(run: Run): Promise<CompactionPlan | undefined> {
    const [table, ...rest] = run.unpruned ?? [];
    const live = this.#merger.state.levels.flat();
    if (live.includes(table)) {
      const plan = await this.#merger.planExpiryPruning(table, reason);
      if (plan === "unfinished") return undefined;
      // A table of level 0 moves down first.
      if (plan === "none" || plan.obsoleteExpiries !== undefined) run.unpruned = rest;
      return plan === "none" ? undefined : plan;
    }
    // Another merge has taken it. Flushes since the start have only newer entries.
    const heirs = live.filter((one) =>
      hasExpiryEntries(one) && overlap(one, table) && one.oldestVersion <= table.newestVersion
    );
    run.unpruned = run.restartCount-- > 0 ? [...new Set([...heirs, ...rest])] : rest;
    return undefined;
  }

  /** Resolves once the lane has got on. Rejects if it waits after an urgent merge that failed. */
  async #progress({ failure, isBusy }: WorkLane): Promise<void> {
    const { lifecycle } = this.#tree;
    if (failure !== undefined && !isBusy) throw again(failure);
    await lifecycle.progress;
    lifecycle.check();
  }

  #end(run: Run): void {
    run.isEnded = true;
    if (this.#run === run) this.#run = undefined;
  }
}

/** Returns the range of a request, and those of the indexes that may have entries of its keys. */
function rangesOf({ start = "", end }: VacuumRequest, horizons: Horizons): TreeRange[] {
  const range = { start, end };
  const prefix = start !== "" && end !== undefined && end <= endOfPrefix(start) ? start : "";
  const entries = indexesOf(horizons)
    .filter((index) => touchesPrefix(range, index.prefix) && !touchesPrefix(range, index.start))
    .flatMap(({ start, declared }) => declared ? entriesUnder(declared, prefix) ?? [] : start);
  return [range, ...entries.map((start) => ({ start, end: endOfPrefix(start) }))];
}

/** Several callers may meet one failure: each gets an error with a stack of its own. */
function again({ code, message }: StorageError): StorageError {
  return new StorageError(code, `Cannot vacuum: ${message}`);
}

const reason = "vacuum";

/** Input of a {@linkcode VacuumSweep}. */
export interface SweepConfig {
  /** The first tree key; "" for all. */
  readonly start: string;
  /** The first tree key after the range; undefined for no end. */
  readonly end: string | undefined;
  /** The largest number of a table in level 0 at the begin: later ones are left out. */
  readonly lastFlushed: number;
  /** As of the begin. */
  readonly horizons: Horizons;
  readonly memory: ReclaimMemory;
  /** Numbers of the tables that are rewritten even if nothing in them is dead. A move keeps the number. */
  readonly ofOtherKeys?: ReadonlySet<number>;
}

/** Plans the merges of one pass through a tree, from the top level down. */
export class VacuumSweep {
  readonly #config: SweepConfig;
  #level = 0;
  /** Tables of the level that end before this key are done. */
  #place: string;

  constructor(config: SweepConfig) {
    this.#config = config;
    this.#place = config.start;
  }

  /** Returns the next plan, for the tables as they are now; undefined at the end. */
  next(state: CompactionState): CompactionPlan | undefined {
    if (this.#level === 0) {
      const plan = this.#nextOfLevel0(state);
      if (plan !== undefined) return plan;
      this.#level = 1;
    }
    // Ends: each round goes a table or a level on.
    while (this.#level < state.levels.length) {
      const tables = state.levels[this.#level];
      const slot = firstReaching(tables, this.#place);
      if (slot === tables.length || !this.#isInRange(tables[slot])) {
        this.#level++;
        this.#place = this.#config.start;
        continue;
      }
      const plan = this.#planFor(state, tables[slot]);
      if (plan !== undefined) return plan;
      this.#place = behind(tables[slot]);
    }
    return undefined;
  }

  /** Notes that a plan of `next` was carried out. */
  done({ level, outputLevel, splitKeys, inputs: [upper] }: CompactionPlan): void {
    // The pieces of a table that was cut up come next. They overlap less, so none is cut up again.
    const isCutUp = outputLevel === level && splitKeys.length > 0;
    if (level > 0 && !isCutUp) this.#place = behind(upper[upper.length - 1]);
  }

  /** Returns about how many bytes of tables are still to be looked at. */
  remainingBytes({ levels }: CompactionState): number {
    let bytes = 0;
    for (const [level, tables] of levels.entries()) {
      if (level < this.#level) continue;
      for (const table of tables) {
        const isSwept = level === 0
          ? table.number > this.#config.lastFlushed
          : level === this.#level && table.largestKey < this.#place;
        if (!isSwept && this.#isInRange(table)) bytes += table.sizeBytes;
      }
    }
    return bytes;
  }

  #nextOfLevel0(state: CompactionState): CompactionPlan | undefined {
    for (const table of state.levels[0]) {
      if (table.number > this.#config.lastFlushed || !this.#isInRange(table)) continue;
      const upper = level0Closure(state.levels[0], table);
      const isAlone = upper.length === 1 && nextBelow(state.levels, 0, table).length === 0;
      if (!isAlone || this.#isDue(table)) return planDown(state, 0, { upper, reason });
    }
    return undefined;
  }

  #planFor(state: CompactionState, table: TableMeta): CompactionPlan | undefined {
    if (nextBelow(state.levels, this.#level, table).length > 0) {
      return planDownInPieces(state, this.#level, { table, reason, sizeRatioMax: Infinity });
    }
    return this.#isDue(table) ? planInPlace(state, this.#level, { table, reason }) : undefined;
  }

  #isDue(table: TableMeta): boolean {
    const { ofOtherKeys, memory, horizons } = this.#config;
    return ofOtherKeys?.has(table.number) === true || memory.mayDrop(table, horizons);
  }

  #isInRange({ smallestKey, largestKey }: TableMeta): boolean {
    const { start, end } = this.#config;
    return largestKey >= start && (end === undefined || smallestKey < end);
  }
}

function behind({ largestKey }: TableMeta): string {
  return `${largestKey}\0`;
}
