/**
 * One flush: writes the oldest frozen memtable to a new sstable and installs it with the state as of its
 * freeze, which makes both durable. The same edit installs the tables that its last entry has staged (`spill.ts`).
 *
 * @module
 */
import { invariant, pieceThreshold, Slices, SyncPacer } from "../env/mod.ts";
import { isCorruption, StorageError, withWanted } from "../model/errors.ts";
import type { Cursor } from "../model/cursor.ts";
import { SstableWriter } from "../sstable/sstable_writer.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import type { Tree } from "./tree.ts";

/** The longest that a slice may hold up requests: a write passes this thread several times. */
const flushSlices = { sliceMs: 1 };

/** The longest pause between two slices. */
const pauseMsMax = 4;

/** The job looks at the clock after so many entries, or so many bytes of keys and values. */
const entriesPerLook = 128;
const bytesPerLook = 65_536;

/** Writers are slowed at 1/2 of the next memtable and 5/4 of the memory budget. A flush hurries before that. */
const urgentFillFraction = 3 / 8;
const urgentBudgetFraction = 9 / 8;

/**
 * Carries out one flush, if one is due.
 *
 * @returns Whether there was one.
 * @throws {StorageError} `disk_full`, `io`: the memtable stays; `sync_failed`, `closed`.
 */
export async function flushOnce(tree: Tree): Promise<boolean> {
  if (tree.memtables.frozen.length === 0) return false;
  return await tree.memory.flushes.run(() => flushOldest(tree));
}

async function flushOldest(tree: Tree): Promise<boolean> {
  const { files, counters, memtables, lifecycle } = tree;
  const frozen = memtables.frozen.at(-1);
  if (frozen === undefined || lifecycle.refusal !== undefined) return false;
  const { applied } = frozen;
  const { entryCount, sizeBytes } = frozen.memtable;
  if (entryCount === 0) {
    await files.install({ applied, addsStaged: true });
  } else {
    const tableNumber = files.reserveTableNumbers(1);
    const meta = await writeTable(tree, frozen.memtable.cursor(), {
      tableNumber,
      sizeBytes,
      entryCount,
    });
    await readingBack(files.install({ applied, added: [{ level: 0, meta }], addsStaged: true }));
    counters.flushCount++;
    counters.flushedBytes += meta.sizeBytes;
  }
  memtables.dropOldest();
  return true;
}

/** Waits for work that reads a new table. If that is corrupt, no data is: the next attempt writes another file. */
export async function readingBack<Result>(reading: Promise<Result>): Promise<Result> {
  try {
    return await reading;
  } catch (error) {
    if (!isCorruption(error)) throw error;
    const message = `Cannot read back a new table: ${error.message}`;
    throw new StorageError("io", message, { cause: error });
  }
}

/** Writes all entries of a cursor to a new sstable and syncs it. Leaves no file if it fails. */
export async function writeTable(
  tree: Tree,
  cursor: Cursor,
  { tableNumber, sizeBytes, entryCount }: {
    readonly tableNumber: number;
    /** An estimate, for the message of a full disk. */
    readonly sizeBytes: number;
    readonly entryCount?: number;
  },
): Promise<TableMeta> {
  const { disk, clock, files, options, lifecycle } = tree;
  const path = files.pathOf(tableNumber);
  const pause = () => giveWay(tree);
  let writer: SstableWriter | undefined;
  try {
    writer = new SstableWriter({ disk, path, tableNumber, options: options.table });
    const slices = new Slices(clock, flushSlices);
    const syncPacer = new SyncPacer(clock);
    const lookSizeBytes = pieceThreshold(bytesPerLook);
    let count = 0;
    let entriesSinceLook = 0;
    let bytesSinceLook = 0;
    for (cursor.seekToFirst(); cursor.isValid; cursor.next()) {
      const { key, version, kind, source, valueStart, valueEnd } = cursor;
      writer.add(key, version, kind, source, valueStart, valueEnd);
      count++;
      entriesSinceLook++;
      bytesSinceLook += key.length + valueEnd - valueStart;
      if (entriesSinceLook < entriesPerLook && bytesSinceLook < lookSizeBytes) continue;
      entriesSinceLook = 0;
      bytesSinceLook = 0;
      if (writer.isSyncDue(syncPacer) && !isStallNear(tree)) await writer.syncPiece(syncPacer);
      else if (!slices.isOver) continue;
      await pause();
      if (lifecycle.refusal !== undefined) {
        throw new StorageError("closed", `Cannot finish ${path}: the engine is closing`);
      }
      slices.restart();
    }
    invariant(count === (entryCount ?? count), () => `All ${entryCount} entries: ${count}`);
    return await writer.finish({ pause });
  } catch (error) {
    writer?.abandon();
    files.removeTables(tableNumber, 1);
    throw withWanted(error, "flush a memtable", sizeBytes);
  }
}

/** Tells whether writers will soon wait for this flush. It then stops syncing in pieces. */
function isStallNear({ memtables, memory }: Tree): boolean {
  return memtables.frozen.length > 1 || memtables.fillFraction >= urgentFillFraction ||
    memtables.spillRequest !== undefined ||
    memory.usedBytes >= urgentBudgetFraction * memory.capacityBytes;
}

/**
 * Lets others have the thread. While writes come in, there is time until the next memtable is half full: from
 * then on writers would be slowed down. So the pauses are long at first, and shrink while it fills.
 */
function giveWay({ clock, memtables, memory }: Tree): Promise<void> {
  const { active, fillFraction, frozen } = memtables;
  const isUrgent = active.entryCount === 0 || frozen.length > 1 || memory.flushes.hasWaiting ||
    memtables.spillRequest !== undefined;
  const pauseMs = isUrgent ? 0 : Math.round(pauseMsMax * (1 - 2 * fillFraction));
  return pauseMs > 0 ? clock.sleep(pauseMs) : clock.yield();
}
