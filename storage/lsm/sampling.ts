/**
 * Samples of a tree: some live values of a range, all with the same chance, for a bounded number of reads.
 *
 * Each entry has a random **rank** from 0 to 1. The sample is the live values whose ranks are below a limit.
 *
 *  1. The limit begins as the share of the range's blocks that may be read.
 *  2. So many blocks are read, at even distances from a random start. Their entries get ranks below that share. The
 *     entries of all other blocks count as above it.
 *  3. The memtables are walked in full: their size is bounded.
 *  4. An entry below the limit goes to the sink if it is the newest of its key, and a value that has neither expired
 *     nor been dropped. The sink lowers the limit whenever it is full.
 *
 * Nobody else notices: the block cache is not used, and a block that cannot be read is passed over.
 *
 * Source: Cohen and Kaplan, "Summarizing data using bottom-k sketches" (PODC 2007).
 *
 * @module
 */
import { type Cursor, EntryKind, versionMax } from "../model/cursor.ts";
import { runsInside } from "./engine_reads.ts";
import { type Random, Slices, type Steps, sumBy } from "../env/mod.ts";
import { BlockCursor } from "../sstable/block_reader.ts";
import type { Memtable } from "../memtable/memtable.ts";
import { readWithoutBlocking } from "../reads/read_ahead.ts";
import { findTable } from "../reads/sstable_cursor.ts";
import type { SstableReader } from "../reads/sstable_reader.ts";
import type { BlockSpan } from "../sstable/table_index.ts";
import type { TableSet } from "./version_set.ts";
import { hiddenThrough, hidesAll } from "../mvcc/drops.ts";
import { expiryOf } from "../mvcc/expiry.ts";
import type { Bounds } from "../reads/range_size.ts";
import type { Tree } from "./tree.ts";

/** Takes the values of a sample. */
export interface SampleSink {
  /** Ranks from this one on are not wanted. It only falls. In the end it is each value's chance to be in the sample. */
  limit: number;
  /** Returns the remaining work if the value is large. @param entry Valid only during the call. */
  add(entry: Readonly<Cursor>, rank: number): Steps | void;
}

/** A request for a sample. */
export interface SampleRequest extends Bounds {
  /** Values that have expired at this version are left out. */
  readonly version: number;
  readonly random: Random;
  /** Most blocks to take entries from, and their bytes. */
  readonly blockCountMax: number;
  readonly sizeBytesMax: number;
  readonly sink: SampleSink;
  /** The part of the thread that it may take. */
  readonly threadShare?: number;
  readonly signal?: AbortSignal;
}

/** The blocks of one table that may have keys of a range. */
interface Span extends BlockSpan {
  readonly table: SstableReader;
  /** The place of its run: those before it are newer. */
  readonly run: number;
}

const entriesPerLook = 256;
const sizeBytesPerLook = 16_384;
/** About as many entries as a block of an index has. */
const entriesPerBorder = 128;

/** The running draws of a tree. Each keeps the files of the tables with which it began. */
export class Draws {
  readonly #tree: Tree;
  readonly #running = new Set<{ set: TableSet; slices: Slices; done: Promise<number> }>();

  constructor(tree: Tree) {
    this.#tree = tree;
  }

  /** Draws a sample of the tree as it is now. Returns the number of blocks that could not be read. */
  async run(request: SampleRequest): Promise<number> {
    const tree = this.#tree;
    const slices = new Slices(tree.clock, request);
    const draw = { set: tree.files.current, slices, done: sampleTree(tree, request, slices) };
    this.#running.add(draw);
    try {
      return await draw.done;
    } finally {
      this.#running.delete(draw);
    }
  }

  /** Runs the draws that began with older tables at full speed, and waits for them. Never rejects. */
  async finishOutdated(): Promise<void> {
    const outdated = [...this.#running].filter(({ set }) => set !== this.#tree.files.current);
    for (const { slices } of outdated) slices.makeHaste();
    await Promise.allSettled(outdated.map(({ done }) => done));
  }
}

/**
 * Returns keys that cut a range into parts of a block or less, in no order. Above `countMax` blocks the parts are
 * larger. Reads no data block.
 */
export async function bordersIn(tree: Tree, range: Bounds, countMax: number): Promise<string[]> {
  const memtables = tree.memtables.all;
  using set = tree.files.current.hold();
  const spans = await readWithoutBlocking(() => spansOf(runsInside(set, range), range));
  const share = Math.min(1, countMax / sumBy(spans, ({ count }) => count));
  const slices = new Slices(tree.clock);
  const borders: string[] = [];
  for (const memtable of memtables) {
    const cursor = memtable.cursor();
    cursor.seek(range.start, versionMax);
    for (let count = 1; cursor.isValid && cursor.key < range.end; count++, cursor.next()) {
      if (count % entriesPerBorder !== 0) continue;
      borders.push(cursor.key);
      await slices.next();
    }
  }
  for (const { table, block } of evenlyOf(spans, share, 0)) {
    if (!table.hasMetadata) await slices.next();
    const border = await readWithoutBlocking(() => table.index.rangeOf(block, "").end);
    if (border > range.start && border < range.end) borders.push(border);
    if (borders.length % entriesPerLook === 0) await slices.next();
  }
  return borders;
}

async function sampleTree(tree: Tree, request: SampleRequest, slices: Slices): Promise<number> {
  const { start, end, random, sink } = request;
  const { drops, newestVersion } = tree.memtables;
  const memtables = tree.memtables.all;
  using set = tree.files.current.hold();
  const runs = runsInside(set, request).map(({ tables }) => new RunReader(tables));
  const spans = (await readWithoutBlocking(() => spansOf(runs, request)))
    .filter(({ table }) => !hidesAll(drops, table.meta, versionMax));
  const share = Math.min(
    1,
    request.blockCountMax / sumBy(spans, ({ count }) => count),
    request.sizeBytesMax / sumBy(spans, ({ sizeBytes }) => sizeBytes),
  );
  sink.limit = Math.min(sink.limit, share);
  // Run between blocks: a block is not valid across a pause.
  const deferred: Steps[] = [];
  const runDeferred = async () => {
    for (const steps of deferred.splice(0)) for (const _ of steps) await slices.next();
  };
  const isCandidate = (entry: Cursor, rank: number, newer: readonly Memtable[]) => {
    const { key, kind, source, valueStart, valueEnd } = entry;
    if (rank >= sink.limit || kind !== EntryKind.value) return false;
    const due = expiryOf(key, kind, source, valueStart, valueEnd, tree.options.table.expiryFlag);
    if (due <= request.version || entry.version <= hiddenThrough(drops, key, versionMax)) {
      return false;
    }
    return !newer.some((memtable) => memtable.get(key, newestVersion) !== undefined);
  };
  const add = (entry: Cursor, rank: number) => {
    const steps = sink.add(entry, rank);
    if (steps !== undefined) deferred.push(steps);
  };
  for (const [place, memtable] of memtables.entries()) {
    const newer = memtables.slice(0, place);
    const cursor = memtable.cursor();
    let last: string | undefined;
    cursor.seek(start, versionMax);
    for (let count = 1, sizeBytes = 0; cursor.isValid && cursor.key < end; cursor.next()) {
      if (cursor.key !== last && cursor.version <= newestVersion) {
        last = cursor.key;
        const rank = random.fraction();
        if (isCandidate(cursor, rank, newer)) add(cursor, rank);
      }
      sizeBytes += cursor.valueEnd - cursor.valueStart;
      if (deferred.length > 0) await runDeferred();
      if (++count < entriesPerLook && sizeBytes < sizeBytesPerLook) continue;
      count = sizeBytes = 0;
      await slices.next();
    }
  }
  for (const { table, run, block } of evenlyOf(spans, share, random.fraction())) {
    const cursor = await runs[run].read(table, block);
    let last: string | undefined;
    for (cursor?.seek(start, versionMax); cursor?.isValid && cursor.key < end; cursor.next()) {
      const { key } = cursor;
      // The newer versions of a block's first key may be in the block before.
      const isNewest = last === undefined
        ? table.index.find(key, versionMax) === block
        : key !== last;
      last = key;
      if (!isNewest) continue;
      const rank = share * random.fraction();
      if (!isCandidate(cursor, rank, memtables)) continue;
      if (!await mayAnyHave(runs.slice(0, run), key)) add(cursor, rank);
    }
    if (deferred.length > 0) await runDeferred();
    await slices.next();
    tree.lifecycle.check();
  }
  return sumBy(runs, ({ unreadCount }) => unreadCount);
}

/** Reads the blocks of tables that share no key. Keeps the last one: keys are mostly asked for in order. */
class RunReader {
  readonly tables: readonly SstableReader[];
  unreadCount = 0;
  readonly #cursor = new BlockCursor();
  #last: { table: SstableReader; block: number; isRead: boolean } | undefined;

  constructor(tables: readonly SstableReader[]) {
    this.tables = tables;
  }

  /** Returns a cursor over a block, valid until the next call; undefined if it cannot be read. */
  async read(table: SstableReader, block: number): Promise<BlockCursor | undefined> {
    if (this.#last?.table !== table || this.#last.block !== block) {
      const found = await table.peekBlock(block);
      if (found === undefined) this.unreadCount++;
      else this.#cursor.setBlock(found);
      this.#last = { table, block, isRead: found !== undefined };
    }
    return this.#last.isRead ? this.#cursor : undefined;
  }

  /** Tells whether the tables have an entry of a key, or its block cannot be read. */
  async mayHave(key: string): Promise<boolean> {
    const table = this.tables.at(findTable(this.tables, key));
    if (table === undefined) return false;
    const block = await readWithoutBlocking(() =>
      table.mayContain(key) ? table.index.find(key, versionMax) : undefined
    );
    if (block === undefined) return false;
    const cursor = await this.read(table, block);
    cursor?.seek(key, versionMax);
    return cursor === undefined || (cursor.isValid && cursor.key === key);
  }
}

async function mayAnyHave(runs: readonly RunReader[], key: string): Promise<boolean> {
  for (const run of runs) if (await run.mayHave(key)) return true;
  return false;
}

function spansOf(runs: readonly Pick<RunReader, "tables">[], range: Bounds): Span[] {
  return runs.flatMap(({ tables }, run) =>
    tables.map((table) => ({ table, run, ...table.blocksIn(range) }))
  );
}

/** Yields a share of the blocks, at even distances. @param phase From 0 to 1: the place of the first. */
function* evenlyOf(spans: readonly Span[], share: number, phase: number) {
  let at = phase / share;
  for (const { table, run, first, count } of spans) {
    for (; at < count; at += 1 / share) yield { table, run, block: first + Math.floor(at) };
    at -= count;
  }
}
