/**
 * Carries out compaction plans: has the executor merge, and installs the result.
 *
 * VACUUM drops by the horizons of the last *flush*, not of the last commit. After a crash the entries
 * after that flush are applied again, and must find the same state as the first time, such as a
 * remembered request that the horizon of a later entry has passed.
 *
 * @module
 */
import { invariant } from "../env/mod.ts";
import { isUnreadable, withWanted } from "../model/errors.ts";
import { runInSlices } from "../reads/read_task.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import { optionsForShare } from "../model/options.ts";
import type { Tree } from "../lsm/tree.ts";
import type { CompactionJob, CompactionOutcome } from "../merge/compaction.ts";
import { isWhollyDead, ReclaimMemory } from "./dead_estimate.ts";
import { DroppedEntries } from "./dropped.ts";
import { ObsoleteExpiries } from "./obsolete_expiries.ts";
import type { CompactionPlan, CompactionReason, CompactionState } from "../merge/picker.ts";

/** Sums over some merges. */
export interface MergeFigures {
  /** Bytes of the merged tables, and of their results. */
  readBytes: number;
  writtenBytes: number;
  /** Entries that VACUUM dropped, and bytes of their keys and values. */
  droppedCount: number;
  droppedBytes: number;
  /** Tables that were merged, moved or removed. */
  tableCount: number;
}

/** Tables in level 0, beyond those that start a compaction, at which compactions are falling behind. */
const backlogTableCount = 2;

export const noFigures: Readonly<MergeFigures> = {
  readBytes: 0,
  writtenBytes: 0,
  droppedCount: 0,
  droppedBytes: 0,
  tableCount: 0,
};

/** Merges tables of one tree, one plan at a time. */
export class Merger {
  readonly memory: ReclaimMemory;
  /** The inputs of the last merge that could not read one of them. */
  suspects: readonly number[] = [];
  readonly #tree: Tree;
  readonly #dropped: DroppedEntries;
  readonly #expiries: ObsoleteExpiries;
  #job: CompactionJob | undefined;

  constructor(tree: Tree) {
    this.#tree = tree;
    this.#dropped = new DroppedEntries(tree);
    this.#expiries = new ObsoleteExpiries(tree);
    this.memory = new ReclaimMemory((table, horizons) => this.#dropped.shareOf(table, horizons));
  }

  get state(): CompactionState {
    const { files, disk, directory, memory } = this.#tree;
    const options = optionsForShare(this.#tree.options, memory);
    const freeSpaceBytes = disk.freeSpaceBytes(directory);
    return { levels: files.metas, options, pointers: files.pointers, freeSpaceBytes };
  }

  get isMerging(): boolean {
    return this.#job !== undefined;
  }

  /**
   * Carries out a plan, with a limit on bytes a second or 0 for none.
   *
   * @throws {StorageError} As the executor and `TreeFiles.install`; the tree is as it was.
   */
  async run(plan: CompactionPlan, ioBytesPerSecond: number): Promise<MergeFigures> {
    const { files, counters } = this.#tree;
    if (plan.isTrivialMove) {
      const tables = plan.inputs.flat();
      await this.#install(plan, tables);
      counters.movedCount += tables.length;
      return { ...noFigures, tableCount: tables.length };
    }
    const { horizons } = files.applied;
    const outcome = await this.merge(this.prepare({ plan, horizons, ioBytesPerSecond }));
    await this.#install(plan, outcome.outputs);
    this.memory.note(outcome.outputs, { horizons, deeperRanges: plan.deeperRanges });
    return this.#count(plan, outcome);
  }

  /** Removes the tables of which nothing is left to keep, unread. @returns Undefined if there is none. */
  async dropDead(): Promise<MergeFigures | undefined> {
    const { files, counters, logger } = this.#tree;
    const { horizons } = files.applied;
    const removed: { level: number; number: number }[] = [];
    const figures = { ...noFigures };
    for (const [level, tables] of files.metas.entries()) {
      for (const table of tables) {
        if (!isWhollyDead(table, horizons)) continue;
        removed.push({ level, number: table.number });
        figures.tableCount++;
        figures.droppedCount += table.entryCount;
        figures.droppedBytes += table.payloadBytes;
      }
    }
    if (removed.length === 0) return undefined;
    await files.install({ removed });
    counters.droppedTableCount += figures.tableCount;
    counters.droppedCount += figures.droppedCount;
    counters.droppedBytes += figures.droppedBytes;
    logger.log("info", "tables_dropped", { ...figures });
    return figures;
  }

  /** Forgets the drops that hide nothing any more. @returns A merge that is due because too many are left. */
  forgetDrops(): CompactionPlan | undefined {
    return this.#dropped.forget(this.state, this.memory);
  }

  /** Continues the search for a table's obsolete expiry entries. See `ObsoleteExpiries.step`. */
  planExpiryPruning(
    table: TableMeta,
    reason: CompactionReason,
  ): Promise<CompactionPlan | "none" | "unfinished"> {
    return this.#expiries.step(table, { reason, stateOf: () => this.state });
  }

  /** Lifts the limit of the running merge. If a stall is near, it also stops syncing in pieces. */
  makeHaste(): void {
    if (this.#job === undefined) return;
    this.#tree.executor.lift(this.#job);
    if (this.#isStallNear) this.#tree.executor.hurry?.(this.#job);
  }

  get #isStallNear(): boolean {
    const { files, options: { level0FileCountCompact, level0FileCountSlow } } = this.#tree;
    return files.current.levels[0].length >=
      Math.min(level0FileCountCompact + backlogTableCount, level0FileCountSlow);
  }

  /** Puts tables in the place of a plan's inputs. */
  #install(plan: CompactionPlan, outputs: readonly TableMeta[]): Promise<void> {
    const { level, outputLevel, removed, nextPointer } = plan;
    const added = outputs.map((meta) => ({ level: outputLevel, meta }));
    const pointers = nextPointer === "" ? [] : [{ level, key: nextPointer }];
    return this.#tree.files.install({ removed, added, pointers });
  }

  /** Completes a job, and reserves the numbers of its result. */
  prepare(order: Omit<CompactionJob, "directory" | "options" | "tableNumbers">): CompactionJob {
    const { disk, files, options, directory } = this.#tree;
    const { inputs, splitKeys } = order.plan;
    // Compressed inputs may become many more uncompressed outputs. Numbers cost nothing.
    const count = 64 + splitKeys.length +
      16 * Math.ceil(sizeBytesOf(inputs.flat()) / options.tableSizeBytesTarget);
    const first = files.reserveTableNumbers(count);
    return {
      ...order,
      directory,
      options,
      tableNumbers: { first, count },
      isStallNear: this.#isStallNear,
      keys: disk.keys?.list(),
    };
  }

  /** Merges. The caller installs the result. @throws {StorageError} As the executor; no file is left. */
  async merge(job: CompactionJob): Promise<CompactionOutcome> {
    const { files, executor } = this.#tree;
    const { first, count } = job.tableNumbers;
    this.#job = job;
    try {
      const outcome = await executor.run(job);
      for (const { number } of outcome.outputs) {
        const isOwn = number >= first && number < first + count;
        invariant(isOwn, () => `A merge keeps to its numbers: ${number}`);
      }
      return outcome;
    } catch (error) {
      files.removeTables(first, count);
      if (isUnreadable(error)) this.suspects = job.plan.inputs.flat().map(({ number }) => number);
      // A merge has readers of its own, and `io` may also be a failed write: only a second read starts a repair.
      const isUnexplained = isUnreadable(error) && error.code === "io" && !files.damage;
      if (isUnexplained) await this.findDamage();
      throw withWanted(error, "merge tables", sizeBytesOf(job.plan.inputs.flat()));
    } finally {
      this.#job = undefined;
    }
  }

  /** Reads the tables of a failed merge, so that all their damaged blocks are known. @throws {StorageError} `closed`. */
  async findDamage(): Promise<void> {
    const { files, clock, lifecycle } = this.#tree;
    using set = files.current.hold();
    for (const table of set.tables()) {
      // The reload of evicted metadata may have failed only once.
      const isUnconfirmed = table.isLost && !table.hasMetadata;
      if (!isUnconfirmed && !this.suspects.includes(table.meta.number)) continue;
      const onPause = () => lifecycle.check();
      await runInSlices((task) => table.findDamage(task), { clock, onPause });
    }
  }

  #count({ reason, level, inputs }: CompactionPlan, outcome: CompactionOutcome): MergeFigures {
    const { counters, logger } = this.#tree;
    const { outputs, droppedCount, droppedBytes, throttledMs } = outcome;
    const tables = inputs.flat();
    const readBytes = sizeBytesOf(tables);
    const writtenBytes = sizeBytesOf(outputs);
    counters.compactionCount++;
    counters.compactionReadBytes += readBytes;
    counters.compactionWrittenBytes += writtenBytes;
    counters.droppedCount += droppedCount;
    counters.droppedBytes += droppedBytes;
    if (reason === "reclaim" || reason === "vacuum") {
      counters.throttledMs += throttledMs;
      counters.vacuumCount++;
      counters.vacuumReadBytes += readBytes;
      counters.vacuumWrittenBytes += writtenBytes;
    }
    const inputCount = tables.length;
    const outputCount = outputs.length;
    const shown = { reason, level, inputCount, outputCount, droppedCount };
    logger.log("info", "compaction_finished", shown);
    return { readBytes, writtenBytes, droppedCount, droppedBytes, tableCount: tables.length };
  }
}

function sizeBytesOf(tables: readonly TableMeta[]): number {
  return tables.reduce((total, { sizeBytes }) => total + sizeBytes, 0);
}
