/**
 * A sample of a table's entries, weighted by their size on disk, with the newer versions of their keys.
 *
 * A death sketch describes one table and knows no keys. A sample also covers entries that another table or a memtable
 * hides, and applies each key's own retention rule. It is drawn from the hidden side, so one tombstone over a huge value
 * counts for the whole value.
 *
 * Reads here bypass the block cache, and skip blocks that cannot be read.
 *
 * @module
 */
import { EntryKind, versionMax } from "../model/cursor.ts";
import { SeededRandom } from "../env/mod.ts";
import { expirySpace, hasHistory, type Horizons, lockSpace } from "../model/key_space.ts";
import { type Block, BlockCursor } from "../sstable/block_reader.ts";
import type { Memtable } from "../memtable/memtable.ts";
import { readWithoutBlocking } from "../reads/read_ahead.ts";
import type { SstableReader } from "../reads/sstable_reader.ts";
import { Collector } from "../mvcc/collect.ts";
import { dropsOf, hiddenThrough } from "../mvcc/drops.ts";
import { dueOf, expiringKeyOf, expiryOf } from "../mvcc/expiry.ts";
import { ruleOf } from "../mvcc/retention.ts";
import type { Tree } from "../lsm/tree.ts";
import { flushedView, obsoleteSince } from "./obsolete_expiries.ts";

/** Where newer versions are looked for: the entry's own table, all tables, or memtables too. */
export type Scope = "own" | "flushed" | "applied";

/**
 * One sampled entry. Each scope lists the versions that follow it, ascending, at most `keptCount`. An entry of the
 * expiry index lists the version as of which it is obsolete, if any (`obsolete_expiries.ts`).
 */
export interface SampledEntry extends Record<Scope, readonly number[]> {
  readonly key: string;
  readonly version: number;
  readonly kind: EntryKind;
  readonly expiry: number;
  readonly sizeBytes: number;
  /** The number of newer versions that make it dead; 0 in key spaces where none do. */
  readonly keptCount: number;
  /** The fraction of the table that it represents. */
  readonly share: number;
  /** Set if an expiry entry that was found obsolete stays so. */
  isFinal?: boolean;
}

/** Called before each block read. It may pause, or reject to end the work. */
export type Pace = () => Promise<void>;

/** Reads a block at the survey's pace. Resolves to undefined if it cannot be read. */
export type ReadBlock = (table: SstableReader, block: number) => Promise<Block | undefined>;

/** Rules that keep more versions than this are left to the sketches. */
const keptCountMax = 4_096;
/** Approximately what a block stores for an entry besides its key and value. */
const entryOverheadBytes = 8;
const noVersions: readonly number[] = [];

/** Draws one entry from each of `count` equal parts of a table's data. @throws {StorageError} */
export async function drawSample(
  table: SstableReader,
  { count, horizons, expiryFlag, read }: {
    readonly count: number;
    readonly horizons: Horizons;
    readonly expiryFlag: number | undefined;
    readonly read: ReadBlock;
  },
): Promise<SampledEntry[]> {
  const index = await readWithoutBlocking(() => table.index);
  // A fixed stride could fall in step with a pattern in the data.
  const random = new SeededRandom(table.meta.number);
  const offsets = Array.from(
    { length: count },
    (_, slot) => Math.floor((slot + random.fraction()) * index.dataEnd / count),
  );
  const entries: SampledEntry[] = [];
  const cursor = new BlockCursor();
  for (const [block, inside] of Map.groupBy(offsets, (at) => index.firstFrom(at + 1) - 1)) {
    const loaded = await read(table, block);
    if (loaded === undefined) continue;
    const handle = index.handleOf(block);
    const weightOf = () =>
      entryOverheadBytes + cursor.key.length + cursor.valueEnd - cursor.valueStart;
    let total = 0;
    cursor.setBlock(loaded);
    for (cursor.seekToFirst(); cursor.isValid; cursor.next()) total += weightOf();
    const points = inside.map((at) => (at - handle.offset) / handle.sizeBytes * total);
    let end = 0;
    for (cursor.seekToFirst(); points.length > 0 && cursor.isValid; cursor.next()) {
      end += weightOf();
      let hitCount = 0;
      for (; points[0] < end; points.shift()) hitCount++;
      if (hitCount === 0) continue;
      const { key, version, kind, source, valueStart, valueEnd } = cursor;
      const entry: SampledEntry = {
        key,
        version,
        kind,
        expiry: expiryOf(key, kind, source, valueStart, valueEnd, expiryFlag),
        sizeBytes: key.length + valueEnd - valueStart,
        keptCount: keptCountOf(key, horizons),
        share: hitCount / count,
        own: noVersions,
        flushed: noVersions,
        applied: noVersions,
      };
      if (entry.keptCount > 0 && table.meta.shadowedCount > 0) {
        const found = await versionsAbove(entry, { table, read, known: { block, loaded } });
        entry.own = entry.flushed = entry.applied = joined(entry, noVersions, found);
      }
      entries.push(entry);
    }
  }
  return entries;
}

/** Adds the versions in a newer table. Call it for older tables first. @throws {StorageError} */
export async function findNewerInTable(
  entries: readonly SampledEntry[],
  { table, read }: { readonly table: SstableReader; readonly read: ReadBlock },
): Promise<void> {
  const candidates = await readWithoutBlocking(() =>
    entries.filter(({ key, flushed, keptCount }) =>
      flushed.length < keptCount && table.mayContain(key)
    )
  );
  for (const entry of candidates) {
    const found = await versionsAbove(entry, { table, read });
    entry.flushed = joined(entry, entry.flushed, found);
    entry.applied = joined(entry, entry.applied, found);
  }
}

/** Adds the versions in a memtable, up to `lastVersion`. Call it for older memtables first. */
export function findNewerInMemtable(
  entries: readonly SampledEntry[],
  { memtable, lastVersion }: { readonly memtable: Memtable; readonly lastVersion: number },
): void {
  if (memtable.entryCount === 0) return;
  const cursor = memtable.cursor();
  for (const entry of entries) {
    const { key, version, keptCount } = entry;
    if (key[0] === expirySpace && entry.applied.length === 0) {
      const value = memtable.get(expiringKeyOf(key), Math.min(lastVersion, dueOf(key) - 1));
      if (value !== undefined && value.version > version) entry.applied = [value.version];
    }
    if (entry.applied.length >= keptCount || memtable.get(key, versionMax) === undefined) continue;
    const found: number[] = [];
    cursor.seekBefore(key, version);
    for (; cursor.isValid && cursor.key === key && found.length < keptCount; cursor.previous()) {
      if (cursor.version <= lastVersion) found.push(cursor.version);
    }
    entry.applied = joined(entry, entry.applied, found);
  }
}

/** Marks the expiry entries that are obsolete as of the last flush. @throws {StorageError} */
export async function findObsoleteExpiries(
  entries: readonly SampledEntry[],
  { tree, pace }: { readonly tree: Tree; readonly pace: Pace },
): Promise<void> {
  for (const entry of entries) {
    if (entry.key[0] !== expirySpace) continue;
    // Above the horizon, a value may be missing only because it has not been copied yet.
    if (entry.isFinal) continue;
    await pace();
    const horizon = tree.files.applied.horizons.expiryVersion;
    const since = await readWithoutBlocking(() => obsoleteSince(entry, flushedView(tree)));
    entry.isFinal = since <= horizon;
    entry.flushed = since < Infinity ? [since] : noVersions;
    entry.applied = entry.flushed;
  }
}

/** Tells whether a merge of everything in a scope, down to the deepest level, would drop an entry. */
export function isDead(
  entry: SampledEntry,
  { horizons, scope }: { readonly horizons: Horizons; readonly scope: Scope },
): boolean {
  const { key, version, kind, expiry, keptCount } = entry;
  const newer = entry[scope];
  if (key[0] === expirySpace && newer.length > 0 && newer[0] <= horizons.expiryVersion) return true;
  const isCurrent = keptCount > 0 && newer.length === 0 && !isDeletion(entry);
  if (isCurrent && hiddenThrough(dropsOf(horizons), key, versionMax) === 0) return false;
  const collector = new Collector({ horizons, deeperRanges: [] });
  for (let slot = newer.length - 1; slot >= 0; slot--) {
    collector.drops(key, newer[slot], EntryKind.value, Infinity);
  }
  return collector.drops(key, version, kind, expiry);
}

/** Tells whether an entry is a tombstone or expires. It then has to stay while it may hide a deeper entry. */
export function isDeletion({ kind, expiry }: SampledEntry): boolean {
  return kind === EntryKind.tombstone || expiry < Infinity;
}

/** Returns the fraction of a table that some of its sampled entries represent. */
export function shareOf(entries: readonly SampledEntry[]): number {
  return entries.reduce((total, { share }) => total + share, 0);
}

function keptCountOf(key: string, horizons: Horizons): number {
  if (!hasHistory(key) && key[0] !== lockSpace) return 0;
  return Math.min(keptCountMax, Math.max(1, ruleOf(horizons, key)?.versionCount ?? 1));
}

/** Returns the versions of a key in a table that follow an entry: the first `keptCount` at least. */
async function versionsAbove(
  { key, version, keptCount }: SampledEntry,
  { table, read, known }: {
    readonly table: SstableReader;
    readonly read: ReadBlock;
    readonly known?: { readonly block: number; readonly loaded: Block };
  },
): Promise<number[]> {
  const index = await readWithoutBlocking(() => table.index);
  const cursor = new BlockCursor();
  const found: number[] = [];
  // Newer versions sort first.
  for (let block = Math.min(index.find(key, version), index.blockCount - 1);; block--) {
    const loaded = block === known?.block ? known.loaded : await read(table, block);
    if (loaded === undefined) return found;
    cursor.seekIn(loaded, key, versionMax);
    for (; cursor.isValid && cursor.key === key && cursor.version > version; cursor.next()) {
      found.push(cursor.version);
    }
    const isFirst = block === 0 || index.find(key, versionMax) >= block;
    if (isFirst || found.length >= keptCount) return found;
  }
}

function joined(
  { keptCount }: SampledEntry,
  known: readonly number[],
  found: readonly number[],
): readonly number[] {
  if (found.length === 0) return known;
  return [...new Set([...known, ...found])].sort((left, right) => left - right).slice(0, keptCount);
}
