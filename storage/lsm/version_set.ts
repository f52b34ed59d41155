/**
 * The current set of tables, and older sets that a cursor or a compaction still reads.
 *
 * A {@linkcode TableSet} is immutable. Each durable edit makes a new one. The old one stays while
 * it is held. A table in no set is obsolete: its reader is closed and its file removed.
 *
 * Invariants:
 *
 *  1. Level 0 is sorted by table number, newest first. Deeper levels are sorted by key, and their
 *     tables share no key.
 *  2. The use count of a table is the number of sets that list it. The use count of a set is the
 *     number of its holders, plus one for the current set.
 *  3. A table becomes obsolete only after the edit that removed it is durable.
 *
 * @module
 */
import { invariant } from "../env/mod.ts";
import { levelCount } from "../model/options.ts";
import type { SstableReader } from "../reads/sstable_reader.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import type { VersionEdit } from "./version_edit.ts";

/** The tables of all levels at one time. A reader holds the set while it reads. */
export class TableSet {
  /** The tables by level. */
  readonly levels: readonly (readonly SstableReader[])[];
  readonly #onUnused: () => void;
  #useCount = 1;
  /** By level, built on first use. Searching these touches a third of the objects that the tables would. */
  #largestKeys: readonly (readonly string[])[] | undefined;

  /** @param onUnused Called once, by the last `release()`. */
  constructor(levels: readonly (readonly SstableReader[])[], onUnused: () => void) {
    this.levels = levels;
    this.#onUnused = onUnused;
  }

  /** Keeps the tables open and their files in place until `release()`. */
  hold(): this {
    invariant(this.#useCount > 0, "A set that is held is in use");
    this.#useCount++;
    return this;
  }

  release(): void {
    invariant(this.#useCount > 0, "A set is released as often as it is held");
    if (--this.#useCount === 0) this.#onUnused();
  }

  [Symbol.dispose](): void {
    this.release();
  }

  /** Returns the only table of a level below 0 that can hold a key. */
  tableFor(level: number, key: string): SstableReader | undefined {
    this.#largestKeys ??= this.levels.map((tables) => tables.map(({ meta }) => meta.largestKey));
    const keys = this.#largestKeys[level];
    let low = 0;
    for (let high = keys.length; low < high;) {
      const middle = (low + high) >>> 1;
      if (keys[middle] < key) low = middle + 1;
      else high = middle;
    }
    return low < keys.length ? this.levels[level][low] : undefined;
  }

  /** Returns all tables, from level 0 down. */
  tables(): SstableReader[] {
    return this.levels.flat();
  }

  /** Returns the descriptions of the tables of a level. */
  metas(level: number): TableMeta[] {
    return this.levels[level].map((table) => table.meta);
  }
}

/** The current set of tables and the older sets in use. */
export class VersionSet {
  readonly #onObsolete: (table: SstableReader) => void;
  readonly #useCounts = new Map<SstableReader, number>();
  #current: TableSet;
  #staged: readonly SstableReader[] = [];
  /** Undefined while no table is staged. */
  #withStaged: TableSet | undefined;

  /**
   * Starts without tables.
   *
   * @param onObsolete Called with an open table that no set lists any more.
   */
  constructor(onObsolete: (table: SstableReader) => void) {
    this.#onObsolete = onObsolete;
    this.#current = this.#setOf(Array.from({ length: levelCount }, () => []));
  }

  /** The current set. A caller that awaits something holds it before. */
  get current(): TableSet {
    return this.#current;
  }

  /** The current set, with the staged tables on top of its level 0. */
  get readable(): TableSet {
    return this.#withStaged ?? this.#current;
  }

  /** Tables that no manifest names yet (`spill.ts`), newest first. */
  get staged(): readonly SstableReader[] {
    return this.#staged;
  }

  /** Replaces the staged tables. One that is in no set any more becomes obsolete. */
  stage(tables: readonly SstableReader[]): void {
    const last = this.#withStaged;
    const [level0, ...deeper] = this.#current.levels;
    this.#staged = tables;
    this.#withStaged = tables.length === 0
      ? undefined
      : this.#setOf([[...tables, ...level0], ...deeper]);
    last?.release();
  }

  /** True while the current set, or an earlier one that is held, lists a table. */
  get hasTables(): boolean {
    return this.#useCounts.size > 0;
  }

  /**
   * Applies a durable edit.
   *
   * @param opened The added tables by number, except those that only change their level.
   */
  apply(
    edit: Pick<VersionEdit, "removed" | "added">,
    opened: ReadonlyMap<number, SstableReader>,
  ): void {
    const last = this.#current;
    const levels = last.levels.map((tables) => [...tables]);
    const removed = new Map<number, SstableReader>();
    for (const { level, number } of edit.removed) {
      const slot = levels[level].findIndex((table) => table.meta.number === number);
      invariant(slot >= 0, () => `Table ${number} is in level ${level} when it is removed`);
      removed.set(number, levels[level].splice(slot, 1)[0]);
    }
    for (const { level, meta } of edit.added) {
      const table = removed.get(meta.number) ?? opened.get(meta.number);
      invariant(table !== undefined, () => `Table ${meta.number} is open when it is added`);
      levels[level].push(table);
    }
    levels.forEach(sortLevel);
    this.#current = this.#setOf(levels);
    this.stage(this.#staged.filter((table) => !levels[0].includes(table)));
    last.release();
  }

  /** Releases the current set. Each table becomes obsolete with its last holder. */
  close(): void {
    this.stage([]);
    this.#current.release();
  }

  #setOf(levels: readonly (readonly SstableReader[])[]): TableSet {
    const tables = levels.flat();
    for (const table of tables) this.#useCounts.set(table, (this.#useCounts.get(table) ?? 0) + 1);
    return new TableSet(levels, () => tables.forEach((table) => this.#retire(table)));
  }

  #retire(table: SstableReader): void {
    const useCount = this.#useCounts.get(table) ?? 0;
    invariant(useCount > 0, () => `Table ${table.meta.number} is released too often`);
    if (useCount > 1) return void this.#useCounts.set(table, useCount - 1);
    this.#useCounts.delete(table);
    this.#onObsolete(table);
  }
}

function sortLevel(tables: SstableReader[], level: number): void {
  if (level === 0) {
    tables.sort((left, right) => right.meta.number - left.meta.number);
    return;
  }
  tables.sort((left, right) => left.meta.smallestKey < right.meta.smallestKey ? -1 : 1);
  for (let slot = 1; slot < tables.length; slot++) {
    const before = tables[slot - 1].meta;
    const behind = tables[slot].meta;
    invariant(
      before.largestKey < behind.smallestKey,
      () => `Tables ${before.number} and ${behind.number} of level ${level} share no key`,
    );
  }
}
