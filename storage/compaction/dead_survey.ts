/**
 * Keeps a sample of every table (`table_sample.ts`) up to date, and estimates dead bytes from the samples.
 *
 * A survey runs in the background on request. It samples each table once, and checks each sample once against each
 * newer table, by its Bloom filter first. A tree that has not changed costs nothing. Samples are kept in memory only.
 *
 * Samples only choose the tables to merge. What a merge drops never depends on them.
 *
 * @module
 */
import { StorageError } from "../model/errors.ts";
import type { Horizons } from "../model/key_space.ts";
import { findTable } from "../reads/sstable_cursor.ts";
import type { SstableReader } from "../reads/sstable_reader.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import type { TableSet } from "../lsm/version_set.ts";
import type { Tree } from "../lsm/tree.ts";
import { Slices } from "../env/mod.ts";
import { estimateDead, governingRules, type ReclaimMemory } from "./dead_estimate.ts";
import { hasExpiryEntries } from "./obsolete_expiries.ts";
import {
  drawSample,
  findNewerInMemtable,
  findNewerInTable,
  findObsoleteExpiries,
  isDead,
  type Pace,
  type ReadBlock,
  type SampledEntry,
  type Scope,
  shareOf,
} from "./table_sample.ts";

/** The sample size for a tree is divided among its tables by size, within these bounds. */
const treeSampleCount = 1_024;
const tableSampleCountMin = 16;
const tableSampleCountMax = 128;
const threadShare = 0.2;

interface TableSample {
  readonly entries: readonly SampledEntry[];
  /** The rules by count under which it was drawn. */
  readonly countRules: string;
  /** The newer tables that it was checked against. */
  readonly checked: WeakSet<TableMeta>;
  /** The index of the last flush for which its expiry entries were checked. */
  durableIndex?: number;
  /** Set if a read has failed that may succeed later. The next survey draws the sample again. */
  isPartial?: boolean;
}

/** The samples of one tree. */
export class DeadSurvey {
  readonly #tree: Tree;
  readonly #memory: ReclaimMemory;
  readonly #samples = new WeakMap<TableMeta, TableSample>();
  /** The state of the tree at the start of the last complete survey. */
  #surveyed: { readonly set: TableSet; readonly index: number } | undefined;
  #running: Promise<boolean> | undefined;
  #reading: Promise<unknown> | undefined;

  constructor(tree: Tree, memory: ReclaimMemory) {
    this.#tree = tree;
    this.#memory = memory;
  }

  /** Starts a survey unless one is running. Resolves to whether it has learned about new tables. Never rejects. */
  run(): Promise<boolean> {
    return this.#running ??= this.#survey().catch((error) => {
      if (!(error instanceof StorageError)) this.#tree.lifecycle.fail(error);
      return false;
    }).finally(() => this.#running = undefined);
  }

  /** Waits until the survey has let go of the files that it is reading now. */
  async finishReading(): Promise<void> {
    await this.#reading?.catch(() => {});
  }

  /** Returns no entries before a table's first survey. */
  sampleOf(table: TableMeta): readonly SampledEntry[] {
    return this.#samples.get(table)?.entries ?? [];
  }

  /** Discards a sample that has proved wrong. */
  forget(table: TableMeta): void {
    this.#samples.delete(table);
  }

  /** Estimates the bytes of keys and values that merges would drop from a table. */
  reclaimableBytes(table: TableMeta, view: { horizons: Horizons; scope: Scope }): number {
    const entries = this.sampleOf(table);
    const sampled = table.payloadBytes * shareOf(entries.filter((entry) => isDead(entry, view)));
    const rules = governingRules(table, view.horizons);
    const isSketchGuess = rules.length > 1 || rules.some(({ versionCount }) => versionCount > 1);
    if (isSketchGuess && entries.length > 0) return sampled;
    return Math.max(sampled, this.#memory.debtOf([table], view.horizons).sizeBytes);
  }

  /** Estimates the dead entries of some tables, including those that only another table or a memtable hides. */
  estimateDead(
    tables: readonly TableMeta[],
    horizons: Horizons,
  ): { entryCount: number; sizeBytes: number } {
    const total = { entryCount: 0, sizeBytes: 0 };
    for (const table of tables) {
      let { entryCount, sizeBytes } = estimateDead([table], horizons, this.#memory);
      for (const entry of this.sampleOf(table)) {
        if (entry.applied === entry.own || isDead(entry, { horizons, scope: "own" })) continue;
        if (!isDead(entry, { horizons, scope: "applied" })) continue;
        sizeBytes += entry.share * table.payloadBytes;
        entryCount += entry.share * table.payloadBytes / entry.sizeBytes;
      }
      total.entryCount += Math.min(entryCount, table.entryCount);
      total.sizeBytes += Math.min(sizeBytes, table.payloadBytes);
    }
    return total;
  }

  async #survey(): Promise<boolean> {
    const { files, memtables, clock, lifecycle } = this.#tree;
    const set = files.current;
    const { index } = memtables.applied;
    if (this.#surveyed?.set === set && this.#surveyed.index === index) return false;
    const slices = new Slices(clock, { threadShare });
    const pace = async () => {
      await slices.next();
      lifecycle.check();
    };
    const tables = files.metas.flat();
    const treeBytes = tables.reduce((total, { sizeBytes }) => total + sizeBytes, 0);
    let hasNews = false;
    let isComplete = true;
    for (const meta of tables) {
      await pace();
      lifecycle.check();
      const wanted = Math.ceil(treeSampleCount * meta.sizeBytes / treeBytes);
      const count = Math.min(tableSampleCountMax, Math.max(tableSampleCountMin, wanted));
      try {
        hasNews = await (this.#reading = this.#update(meta, { count, pace })) || hasNews;
        if (this.#samples.get(meta)?.isPartial === true) isComplete = false;
      } catch (error) {
        // One unreadable table must not hide the dead bytes of the others.
        if (!(error instanceof StorageError)) throw error;
        isComplete = false;
      }
    }
    if (isComplete) this.#surveyed = { set, index };
    return hasNews;
  }

  /** Brings the sample of a table up to date, unless the table is gone. Returns whether it used any table. */
  async #update(meta: TableMeta, { count, pace }: { count: number; pace: Pace }): Promise<boolean> {
    const { files, memtables, options } = this.#tree;
    const { horizons, lastVersion } = memtables.applied;
    const durableIndex = files.applied.index;
    // Taken together with the tables, so that a flush moves no version out of sight.
    const unflushed = memtables.all.reverse();
    using set = files.current.hold();
    const found = locate(set, meta);
    if (found === undefined) return false;
    const countRules = horizons.rules.filter(({ versionCount }) => versionCount > 1)
      .map(({ prefix, versionCount }) => `${versionCount} ${prefix}`).join();
    let sample = this.#samples.get(meta);
    let hasNews = false;
    let isPartial = false;
    const read: ReadBlock = async (table, block) => {
      await pace();
      const loaded = await table.peekBlock(block);
      isPartial ||= loaded === undefined && table.damage === undefined &&
        !table.damagedBlocks.has(block);
      return loaded;
    };
    if (sample?.countRules !== countRules || sample.isPartial === true) {
      const { expiryFlag } = options.table;
      const entries = await drawSample(found.table, { count, horizons, expiryFlag, read });
      sample = { entries, countRules, checked: new WeakSet(), isPartial };
      hasNews = true;
    }
    for (const table of found.newer) {
      if (sample.checked.has(table.meta)) continue;
      await findNewerInTable(sample.entries, { table, read });
      sample.isPartial = isPartial;
      sample.checked.add(table.meta);
      hasNews = true;
    }
    if (sample.durableIndex !== durableIndex && hasExpiryEntries(meta)) {
      await findObsoleteExpiries(sample.entries, { tree: this.#tree, pace });
      sample.durableIndex = durableIndex;
      hasNews = true;
    }
    for (const memtable of unflushed) {
      findNewerInMemtable(sample.entries, { memtable, lastVersion });
    }
    this.#samples.set(meta, sample);
    return hasNews;
  }
}

/** Returns a live table with the newer tables that overlap it, oldest first. */
export function locate(
  { levels }: TableSet,
  meta: TableMeta,
): { table: SstableReader; newer: SstableReader[] } | undefined {
  const newer: SstableReader[] = [];
  for (const [level, tables] of levels.entries()) {
    // Level 0 is sorted by age, newest first.
    for (let slot = level === 0 ? 0 : findTable(tables, meta.smallestKey);; slot++) {
      const table = tables.at(slot);
      if (table === undefined || level > 0 && table.meta.smallestKey > meta.largestKey) break;
      if (table.meta === meta) return { table, newer: newer.reverse() };
      if (table.meta.largestKey >= meta.smallestKey && table.meta.smallestKey <= meta.largestKey) {
        newer.push(table);
      }
    }
  }
  return undefined;
}
