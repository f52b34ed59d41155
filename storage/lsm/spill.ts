/**
 * Spilling: bounds the memory of a log entry that writes more than a memtable holds.
 *
 * The entry is suspended while the flush lane moves its writes so far into a _staged_ table. Reads search staged
 * tables like a frozen memtable, but no manifest names them. The flush that follows the entry's commit installs them,
 * in the same edit as its applied state. So an entry is durable whole or not at all, as is any other: after a crash its
 * staged tables are orphans, and it is applied again from its start.
 *
 * Invariants:
 *
 *  1. A spill begins only when no memtable is frozen. So staged tables are newer than all installed tables and older
 *     than all memtables, and they hold the writes of one entry.
 *  2. Snapshots, backups, compactions and repairs never see a staged table.
 *
 * @module
 */
import { buggify, coverageMark } from "../env/mod.ts";
import type { Memtable } from "../memtable/memtable.ts";
import type { Cursor } from "../model/cursor.ts";
import { repeated } from "../model/lifecycle.ts";
import type { WorkLane } from "../reads/background.ts";
import { MergeCursor } from "../reads/merge_cursor.ts";
import { SstableCursor } from "../reads/sstable_cursor.ts";
import type { SstableReader } from "../reads/sstable_reader.ts";
import { committedBudgetFactor } from "./admission.ts";
import { readingBack, writeTable } from "./flush_job.ts";
import type { Tree } from "./tree.ts";

/** Multiple of the memory budget from which smaller entries spill too. New writes stop at the same point. */
const pressureFactor = 2;
/** Under that pressure, an entry spills at this part of a memtable, because every tree may be applying one. */
const pressureFraction = 1 / 32;
/** Multiple of the memory budget from which entries that were admitted earlier wait for a flush. */
const backlogFactor = 2.5;
/** Memory that entries may take beyond the limit of committed ones while flushes fail: a prepare and its commit. */
const unspilledBytesMax = 128 * 1_048_576;

/** See `Engine.isSpillDue`. */
export function isSpillDue(tree: Tree, flushLane: WorkLane): boolean {
  const { memtables: { entryBytes }, memory, options: { memtableSizeBytesMax } } = tree;
  if (entryBytes === 0) return false;
  const sizeBytesMax = memory.usedBytes < pressureFactor * memory.capacityBytes
    ? memtableSizeBytesMax
    : pressureFraction * Math.min(memtableSizeBytesMax, memory.capacityBytes);
  if (entryBytes < sizeBytesMax && !buggify("entry_spilled")) return false;
  return flushLane.failure === undefined || !mayStayInMemory(tree);
}

/** See `Engine.spill`. */
export async function spill(tree: Tree, flushLane: WorkLane): Promise<void> {
  const { files, memtables, lifecycle } = tree;
  const request = memtables.requestSpill();
  flushLane.wake();
  flushLane.retry();
  while (memtables.spillRequest === request) {
    const { failure, isBusy } = flushLane;
    if (failure !== undefined && !isBusy) {
      memtables.cancelSpill();
      // The log still has the entry, so applying it again replaces a damaged staged table.
      const isDamaged = files.staged.some(({ damagedBlocks }) => damagedBlocks.size > 0);
      if (!isDamaged && mayStayInMemory(tree)) return;
      throw repeated(failure);
    }
    await lifecycle.progress;
    lifecycle.check();
  }
}

/** See `Engine.flushBacklog`. */
export function flushBacklog(tree: Tree, flushLane: WorkLane): Promise<void> | undefined {
  const { memtables: { frozen }, memory, options, lifecycle } = tree;
  if (frozen.length === 0 || flushLane.failure !== undefined) return undefined;
  const isBehind = frozen.length > options.frozenMemtableCountMax ||
    memory.usedBytes >= backlogFactor * memory.capacityBytes;
  return isBehind && lifecycle.refusal === undefined ? lifecycle.progress : undefined;
}

/**
 * Carries out the requested spill, if there is one. The writes of earlier entries in the same memtable are flushed.
 *
 * @returns Whether there was one.
 * @throws {StorageError} As a flush. The memtable stays.
 */
export async function spillOnce(tree: Tree): Promise<boolean> {
  if (tree.memtables.spillRequest === undefined) return false;
  return await tree.memory.flushes.run(() => spillActive(tree));
}

async function spillActive(tree: Tree): Promise<boolean> {
  const { files, memtables, counters, lifecycle } = tree;
  const request = memtables.spillRequest;
  if (request === undefined || lifecycle.refusal !== undefined) return false;
  if (memtables.frozen.length > 0) return true;
  const { memtable, committedCount, applied } = request;
  const isRolledBack = (): boolean => memtables.spillRequest !== request;
  // Level 0 is ordered by table numbers, and the earlier entries come first.
  const earlierNumber = files.reserveTableNumbers(2);
  const merged = files.staged.slice(0, mergedCountOf(tree));
  using _held = files.readable.hold();
  const writing = writeTable(
    tree,
    withTables(memtable.cursor({ from: committedCount }), merged),
    {
      tableNumber: earlierNumber + 1,
      sizeBytes: merged.reduce((sum, { meta }) => sum + meta.sizeBytes, memtable.sizeBytes),
    },
  );
  const own = await readingBack(writing.then((meta) => files.openUnlisted(meta)));
  let isStaged = false;
  const stage = (): void => {
    if (isRolledBack()) return;
    files.stage([own, ...files.staged.slice(merged.length)]);
    memtables.spilled();
    isStaged = true;
    counters.flushedBytes += own.meta.sizeBytes;
    coverageMark("entry_spilled");
    coverageMark("staged_tables_merged", merged.length > 0);
  };
  try {
    if (committedCount === 0) stage();
    else if (!isRolledBack()) {
      const meta = await writeEarlier(tree, memtable, { committedCount, earlierNumber });
      const onInForce = (): void => {
        // A rollback has frozen a copy of exactly these writes.
        if (isRolledBack()) memtables.dropOldest();
        else stage();
      };
      await readingBack(files.install({ applied, added: [{ level: 0, meta }], onInForce }));
      counters.flushCount++;
      counters.flushedBytes += meta.sizeBytes;
    }
  } finally {
    if (!isStaged) files.discard(own);
  }
  return true;
}

function writeEarlier(
  tree: Tree,
  memtable: Memtable,
  { committedCount, earlierNumber }: Readonly<Record<"committedCount" | "earlierNumber", number>>,
): ReturnType<typeof writeTable> {
  return writeTable(tree, memtable.cursor({ to: committedCount }), {
    tableNumber: earlierNumber,
    sizeBytes: memtable.sizeBytes,
    entryCount: committedCount,
  });
}

/**
 * Returns how many of the newest staged tables the next spill merges with its own writes. They are merged as the digits
 * of a counter carry, so their number grows only logarithmically: a cursor keeps a block of each in memory.
 */
function mergedCountOf({ memtables, options }: Tree): number {
  const base = Math.max(2, options.level0FileCountSlow);
  let count = 0;
  for (let number = memtables.entrySpillCount + 1; number % base === 0; number /= base) {
    count += base - 1;
  }
  return count;
}

function withTables(newest: Cursor, tables: readonly SstableReader[]): Cursor {
  if (tables.length === 0) return newest;
  const cursors = tables.map((table) => new SstableCursor([table], { fillCache: false }));
  return new MergeCursor([newest, ...cursors]);
}

/** While flushes fail, an entry goes on in memory as long as it can: deletes behind it may free the disk. */
function mayStayInMemory({ memory }: Tree): boolean {
  return memory.usedBytes < committedBudgetFactor * memory.capacityBytes + unspilledBytesMax;
}
