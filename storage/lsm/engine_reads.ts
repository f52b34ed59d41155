/**
 * Reads over the tables of a tree.
 *
 * Every version of a key in an upper table is above those in the tables below it. So level 0 is asked
 * newest first and deeper levels after it, and the first entry that is found is the newest.
 *
 * @module
 */
import type { Steps } from "../env/mod.ts";
import type { Drop } from "../model/catalog.ts";
import { type Cursor, type FoundEntry, versionMax } from "../model/cursor.ts";
import { CursorMover } from "../reads/cursor_mover.ts";
import { MergeCursor } from "../reads/merge_cursor.ts";
import { findTable, SstableCursor } from "../reads/sstable_cursor.ts";
import { ReadAheadBuffer } from "../cache/read_ahead_buffer.ts";
import type { SstableReader } from "../reads/sstable_reader.ts";
import type { TableSet } from "./version_set.ts";
import { hidesAll } from "../mvcc/drops.ts";
import { LeapingCursor } from "../mvcc/leaping_cursor.ts";
import { endOfPrefix, type TreeRange } from "../mvcc/retention.ts";
import { multiGet } from "../reads/multi_get.ts";
import { mapReads } from "../reads/read_ahead.ts";
import type { ContentEntry } from "../mvcc/range_content.ts";
import type { Tree } from "./tree.ts";
import type { ReadTask } from "../reads/read_task.ts";
import { type OrMiss, orThrow } from "../cache/block_miss.ts";

/**
 * Returns the newest entry of a key at or below a version.
 *
 * @throws {StorageError} `corruption`, `io`.
 */
export function findInTables(
  set: TableSet,
  { key, version }: { key: string; version: number },
): FoundEntry | undefined {
  return orThrow(searchTables(set, key, version));
}

/** As `findInTables`, but returns a miss. That ends the search too: a deeper table has only older entries. */
export function searchTables(
  set: TableSet,
  key: string,
  version: number,
): OrMiss<FoundEntry | undefined> {
  const { levels } = set;
  for (const table of levels[0]) {
    const found = table.find(key, version);
    if (found !== undefined) return found;
  }
  for (let level = 1; level < levels.length; level++) {
    const found = set.tableFor(level, key)?.find(key, version);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** See `multiGet`. */
export function searchMemory(
  { files, memtables }: Pick<Tree, "files" | "memtables">,
  keys: readonly string[],
  version: number,
): (FoundEntry | undefined)[] {
  const set = files.readable;
  const runs: ((key: string) => SstableReader | undefined)[] = [];
  for (const table of set.levels[0]) runs.push(() => table);
  for (let level = 1; level < set.levels.length; level++) {
    if (set.levels[level].length > 0) runs.push((key) => set.tableFor(level, key));
  }
  return multiGet({ memtables: memtables.all, runs }, keys, version);
}

/** Tables that share no key, in key order. */
export interface TableRun {
  readonly level: number;
  readonly tables: readonly SstableReader[];
}

/** Returns the tables that reach into a range and above a version, as sorted runs, newest first. */
export function runsInside({ levels }: TableSet, { start, end }: TreeRange, after = 0): TableRun[] {
  const runs: TableRun[] = [];
  for (let level = 0; level < levels.length; level++) {
    const tables = levels[level].filter(({ meta }) =>
      meta.largestKey >= start && (end === undefined || meta.smallestKey < end) &&
      meta.newestVersion > after
    );
    // Tables of level 0 may overlap.
    if (level === 0) runs.push(...tables.map((table) => ({ level, tables: [table] })));
    else if (tables.length > 0) runs.push({ level, tables });
  }
  return runs;
}

/**
 * Returns a cursor over all current entries of a range above a version. It may show other entries too, and may leave
 * out those that the drops hide.
 */
export function openCursor(
  { files, memtables }: Pick<Tree, "files" | "memtables">,
  range: TreeRange,
  { after = 0, drops = [], isFullScan = false, takesOutlines = false }: {
    readonly after?: number;
    readonly drops?: readonly Drop[];
    /** Uses large reads, and does not fill the block cache. */
    readonly isFullScan?: boolean;
    /** Large values may be shortened. Only for a `VisibleCursor`, which completes them. */
    readonly takesOutlines?: boolean;
  } = {},
): Disposable & { inner: Cursor } {
  const set = files.readable.hold();
  const sources = memtables.cursors(drops.length === 0 ? undefined : { drops, range });
  for (const { tables } of runsInside(set, range, after)) {
    if (drops.length === 0) {
      const buffer = isFullScan
        ? new ReadAheadBuffer(fullScanReadBytes, { isReused: false })
        : undefined;
      sources.push(
        new SstableCursor(tables, {
          end: range.end,
          buffer,
          fillCache: !isFullScan,
          takesOutlines,
        }),
      );
      continue;
    }
    const shown = tables.filter(({ meta }) => !hidesAll(drops, meta, versionMax));
    if (shown.length === 0) continue;
    const partOf = (key: string) => shown[findTable(shown, key)].meta;
    const cursor = new SstableCursor(shown, { end: range.end, takesOutlines });
    sources.push(new LeapingCursor(cursor, { drops, range, partOf }));
  }
  const inner = sources.length === 1 ? sources[0] : new MergeCursor(sources);
  return { inner, [Symbol.dispose]: () => set.release() };
}

/** By prefix, whether a set of tables has no entry with it. */
const vacancies = new WeakMap<TableSet, Map<string, boolean>>();
const vacancyCountMax = 1_024;

/** See `Engine.isVacant`. @throws {StorageError} `corruption`, `io`. */
export function isVacant(
  { files, memtables }: Pick<Tree, "files" | "memtables">,
  prefix: string,
): boolean {
  const hasEntry = (cursor: Cursor) => {
    cursor.seek(prefix, versionMax);
    return cursor.isValid && cursor.key.startsWith(prefix);
  };
  if (memtables.all.some((memtable) => hasEntry(memtable.cursor()))) return false;
  const set = files.readable;
  let known = vacancies.get(set);
  if (known === undefined || known.size > vacancyCountMax) vacancies.set(set, known = new Map());
  let isEmpty = known.get(prefix);
  if (isEmpty === undefined) {
    const range = { start: prefix, end: endOfPrefix(prefix) };
    const cursors = runsInside(set, range).map(({ tables }) => new SstableCursor(tables, range));
    known.set(prefix, isEmpty = !mapReads(cursors, hasEntry).includes(true));
  }
  return isEmpty;
}

/** The versions above `after`, up to `through`. */
export interface VersionSpan {
  readonly after: number;
  readonly through: number;
  /** The first key that is wanted; the first of the tree by default. */
  readonly start?: string;
  /** Makes the walk pause instead of blocking on a slow disk. */
  readonly task?: ReadTask;
}

const passedPerStep = 256;
const fullScanReadBytes = 65_536;
/** Versions of a key that are reversed in memory. More are read backwards, which costs two seeks in every run. */
const reversedCountMax = 256;
const reversedBytesMax = 1_048_576;

/** See `Engine.entries`. @throws {StorageError} As the cursor. */
export function* entriesIn(
  cursor: Cursor,
  { after, through, start = "", task }: VersionSpan,
): Generator<ContentEntry | undefined, void, undefined> {
  const current = (): ContentEntry => {
    const { key, version, kind, source, valueStart, valueEnd } = cursor;
    return { key, version, kind, value: source.subarray(valueStart, valueEnd) };
  };
  const isWanted = (key: string) =>
    cursor.isValid && cursor.key === key && cursor.version > after && cursor.version <= through;
  const span = { after, through };
  let passedCount = 0;
  using mover = new CursorMover(cursor, task);
  yield* mover.seek(start, versionMax);
  while (cursor.isValid) {
    const { key } = cursor;
    const newest = isWanted(key) ? current() : undefined;
    yield* mover.nextIn(span);
    if (newest === undefined) {
      if (++passedCount % passedPerStep === 0) yield undefined;
    } else if (!isWanted(key)) {
      yield newest;
    } else {
      const versions = [newest];
      let sizeBytes = newest.value.length;
      while (isWanted(key) && versions.length < reversedCountMax && sizeBytes < reversedBytesMax) {
        sizeBytes += cursor.valueEnd - cursor.valueStart;
        versions.push(current());
        yield* mover.next();
      }
      if (!isWanted(key)) {
        yield* versions.reverse();
        continue;
      }
      // A key may have more versions than fit into memory.
      yield* mover.seekBefore(key, after);
      for (; isWanted(key); yield* mover.previous()) yield current();
      yield* mover.seek(`${key}\0`, versionMax);
    }
  }
}

/** A range of tree keys, and the versions above `after`, up to `through`. */
export type RangeSpan = Pick<VersionSpan, "after" | "through" | "task"> & {
  readonly start: string;
  readonly end: string;
};

/** See `Engine.hasWrites`. */
export function* hasWritesIn(
  tree: Pick<Tree, "files" | "memtables">,
  span: RangeSpan,
): Steps<boolean> {
  const { start, end, after, through, task } = span;
  using opened = openCursor(tree, { start, end }, { after });
  const { inner } = opened;
  using mover = new CursorMover(inner, task, { start, end });
  yield* mover.seek(start, versionMax);
  for (let count = 1; inner.isValid && inner.key < end; yield* mover.nextIn(span)) {
    if (inner.version > after && inner.version <= through) return true;
    if (count++ % passedPerStep === 0) yield;
  }
  return false;
}

/** A range whose first key begins at `startVersion`. */
export type ResumedSpan = RangeSpan & { readonly startVersion: number };

/** See `Engine.rawEntries`. */
export function* rawEntriesIn(
  tree: Pick<Tree, "files" | "memtables">,
  span: ResumedSpan,
): Generator<(FoundEntry & { readonly key: string }) | undefined, void, undefined> {
  const { start, startVersion, end, after, task } = span;
  using opened = openCursor(tree, { start, end }, { after });
  const { inner } = opened;
  using mover = new CursorMover(inner, task, { start, end });
  yield* mover.seek(start, startVersion);
  for (; inner.isValid && inner.key < end; yield* mover.nextIn(span)) yield inner;
}

/** A walk over the versions of one key, newest first. */
export interface VersionWalk {
  readonly from: number;
  readonly task: ReadTask;
  /** After `afterCount` entries, the walk leaves out those above `version`, except for the oldest of them. */
  readonly skip?: { readonly afterCount: number; readonly version: number };
}

/** See `Engine.versionsInSteps`. */
export function* versionsInSteps(
  tree: Pick<Tree, "files" | "memtables">,
  key: string,
  { from, task, skip }: VersionWalk,
): Generator<FoundEntry | undefined, void, undefined> {
  const range = { start: key, end: `${key}\0` };
  using opened = openCursor(tree, range);
  const { inner } = opened;
  using mover = new CursorMover(inner, task, range);
  yield* mover.seek(key, Math.min(from, tree.memtables.newestVersion));
  for (let count = 0; inner.isValid && inner.key === key; count++, yield* mover.next()) {
    if (count === skip?.afterCount && inner.version > skip.version) {
      yield* mover.seekBefore(key, skip.version);
    }
    yield inner;
  }
}
