/**
 * Finds the obsolete entries of the expiry index, so that a merge can drop them before they are due.
 *
 * A write leaves its key's previous index entry alone. A key that is touched often, or deleted long before its expiry,
 * would therefore keep an entry for each of its versions. Such an entry is **obsolete**: readers check the value, find
 * that it does not expire at that version, and ignore the entry. Replicas may thus drop it at different times.
 *
 * Invariants:
 *
 *  1. Only entries at or below the durable expiry horizon are dropped. Their values have been flushed, even in the
 *     target of a split, which receives the index before the values.
 *  2. The write that makes an entry obsolete is at or below that horizon too. A full backup copies tables with writes
 *     above its version, and a restore discards those writes but reuses the index.
 *
 * @module
 */
import { type FoundEntry, versionMax } from "../model/cursor.ts";
import { findInTables } from "../lsm/engine_reads.ts";
import { invariant, Slices } from "../env/mod.ts";
import { expirySpace, type Horizons } from "../model/key_space.ts";
import { BlockCursor } from "../sstable/block_reader.ts";
import { DeathCause } from "../sstable/death_sketch.ts";
import { mapReads, readWithoutBlocking } from "../reads/read_ahead.ts";
import type { SstableReader } from "../reads/sstable_reader.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import { dropsOf, hiddenThrough } from "../mvcc/drops.ts";
import { dueOf, expiringKeyOf, expiryOf } from "../mvcc/expiry.ts";
import type { Tree } from "../lsm/tree.ts";
import {
  type CompactionPlan,
  type CompactionReason,
  type CompactionState,
  level0Closure,
  planDown,
  planInPlace,
} from "../merge/picker.ts";

/** A consistent state of a tree. */
export interface TreeView {
  readonly horizons: Horizons;
  readonly expiryFlag: number | undefined;
  /** Returns the newest entry of a key at or below a version. */
  find(key: string, version: number): FoundEntry | undefined;
}

interface IndexEntry {
  readonly key: string;
  readonly version: number;
}

/** The progress of a search through one table. */
interface Search {
  /** One flag for each of the table's expiry entries, in order. */
  readonly flags: Uint8Array;
  entryCount: number;
  block: number;
}

/** Bounds the time for which a search delays urgent merges. */
const stepMsMax = 100;
const lookupCountAtOnce = 32;
const threadShare = 0.25;

/** Returns the state of a tree as of its last flush. Valid until the next `await`. */
export function flushedView({ files, options }: Tree): TreeView {
  return {
    horizons: files.applied.horizons,
    expiryFlag: options.table.expiryFlag,
    find: (key, version) => findInTables(files.current, { key, version }),
  };
}

/**
 * Returns a version as of which an entry of the expiry index is obsolete; `Infinity` if it is not. The result is at or
 * below the expiry horizon exactly if the entry may be dropped.
 *
 * @throws {StorageError}
 */
export function obsoleteSince(entry: IndexEntry, view: TreeView): number {
  const latest = replacedAt(entry, view, versionMax);
  const horizon = view.horizons.expiryVersion;
  if (latest === Infinity || latest <= horizon || entry.version > horizon) return latest;
  // The newest version of a key that is touched constantly is always above the horizon.
  return Math.min(latest, replacedAt(entry, view, horizon));
}

/** Returns the version of the write or drop that makes an entry obsolete for a read at `at`, or `Infinity`. */
function replacedAt({ key, version }: IndexEntry, view: TreeView, at: number): number {
  const due = dueOf(key);
  if (view.expiryFlag === undefined || due === Infinity) return Infinity;
  const valueKey = expiringKeyOf(key);
  const last = Math.min(at, due - 1);
  const value = view.find(valueKey, last);
  if (value === undefined) return version;
  const { kind, source, valueStart, valueEnd } = value;
  const written = Math.max(version, value.version);
  if (expiryOf(valueKey, kind, source, valueStart, valueEnd, view.expiryFlag) !== due) {
    return written;
  }
  const dropped = hiddenThrough(dropsOf(view.horizons), valueKey, last);
  if (value.version <= dropped) return Math.max(version, dropped);
  // A write that keeps the expiry repeats the entry.
  const repeated = written > version ? view.find(key, at)?.version ?? 0 : 0;
  return repeated > version ? repeated : Infinity;
}

/** Tells whether a table has entries of the expiry index. */
export function hasExpiryEntries({ deaths }: TableMeta): boolean {
  return deaths.some(({ cause }) => cause === DeathCause.expiry);
}

/** Searches tables for obsolete entries. Used only in the compaction lane, where no table can disappear. */
export class ObsoleteExpiries {
  readonly #tree: Tree;
  readonly #searches = new WeakMap<TableMeta, Search>();

  constructor(tree: Tree) {
    this.#tree = tree;
  }

  /**
   * Continues the search of a live table.
   *
   * @returns At its end, the next merge towards dropping what it found, or `"none"`.
   * @throws {StorageError} `corruption`, `io`.
   */
  async step(
    table: TableMeta,
    { reason, stateOf }: { reason: CompactionReason; stateOf(): CompactionState },
  ): Promise<CompactionPlan | "none" | "unfinished"> {
    const search = await this.#search(table);
    if (search === undefined) return "unfinished";
    const state = stateOf();
    const level = state.levels.findIndex((tables) => tables.includes(table));
    const hasAny = search.flags.includes(1);
    if (hasAny && level === 0) {
      return planDown(state, 0, { upper: level0Closure(state.levels[0], table), reason });
    }
    this.#searches.delete(table);
    if (!hasAny) return "none";
    return { ...planInPlace(state, level, { table, reason }), obsoleteExpiries: search.flags };
  }

  /** Returns the search once it is complete. */
  async #search(meta: TableMeta): Promise<Search | undefined> {
    const { files, clock } = this.#tree;
    const table = files.current.tables().find((one) => one.meta === meta);
    invariant(table !== undefined, "A table that is searched is live");
    const index = await readWithoutBlocking(() => table.index);
    const span = index.blocksIn({ start: expirySpace, end: `${expirySpace}\xff` });
    const search = this.#searches.get(meta) ??
      { flags: new Uint8Array(meta.entryCount), entryCount: 0, block: span.first };
    this.#searches.set(meta, search);
    const slices = new Slices(clock, { threadShare });
    const endMs = clock.monotonicMs() + stepMsMax;
    while (search.block < span.first + span.count) {
      if (clock.monotonicMs() > endMs) return undefined;
      const entries = await readWithoutBlocking(() => entriesOf(table, search.block));
      for (let first = 0; first < entries.length; first += lookupCountAtOnce) {
        const flags = await readWithoutBlocking(() => {
          const view = flushedView(this.#tree);
          return mapReads(
            entries.slice(first, first + lookupCountAtOnce),
            (entry) => Number(obsoleteSince(entry, view) <= view.horizons.expiryVersion),
          );
        });
        search.flags.set(flags, search.entryCount + first);
        await slices.next();
      }
      search.entryCount += entries.length;
      search.block++;
    }
    return search;
  }
}

function entriesOf(table: SstableReader, block: number): IndexEntry[] {
  const cursor = new BlockCursor();
  const entries: IndexEntry[] = [];
  cursor.setBlock(table.loadBlock(block, false));
  for (cursor.seekToFirst(); cursor.isValid; cursor.next()) {
    if (cursor.key[0] === expirySpace) entries.push({ key: cursor.key, version: cursor.version });
  }
  return entries;
}
