/**
 * One compaction: merges sstables, drops what VACUUM allows and writes the result.
 *
 * It knows nothing of the manifest: the caller installs the outcome or removes the files. It runs in a
 * Worker or in the calling thread, and waits only for syncs and for its pacer.
 *
 * An output ends when it is full, at a split key of the plan, and at the border of a local partition if both sides are
 * worth a file. So the drop of a partition leaves whole files to remove.
 *
 * Invariants:
 *
 *  1. All versions of one key are in one output, so that outputs of a level never share a key.
 *  2. A read at the horizons or above sees the same before and after (`mvcc/collect.ts`).
 *  3. Every output is synced before the outcome is returned.
 *
 * @module
 */
import { versionMax } from "../model/cursor.ts";
import {
  type Clock,
  type Disk,
  invariant,
  type NamedKey,
  pieceThreshold,
  SyncPacer,
} from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import { expirySpace, type Horizons } from "../model/key_space.ts";
import { BlockCache } from "../cache/block_cache.ts";
import { ReadAheadBuffer } from "../cache/read_ahead_buffer.ts";
import type { Bounds } from "../reads/range_size.ts";
import { type LeftOutBlocks, SstableCursor } from "../reads/sstable_cursor.ts";
import { SstableReader } from "../reads/sstable_reader.ts";
import { SstableWriter } from "../sstable/sstable_writer.ts";
import { tableFileName, type TableMeta } from "../sstable/table_footer.ts";
import { Collector } from "../mvcc/collect.ts";
import { expiryOf } from "../mvcc/expiry.ts";
import { endOfPrefix } from "../mvcc/retention.ts";
import type { TreeOptions } from "../model/options.ts";
import { localPartitionOf } from "../model/partition.ts";
import type { CompactionPlan } from "./picker.ts";
import { RunMerge } from "./run_merge.ts";

/** Entries that are merged between two pauses: two to five milliseconds. */
const stepEntryCount = 4_096;
/** Bytes of keys and values that are moved between two pauses, if entries are large. */
const stepBytesMax = 1_048_576;
/** The read-ahead of one run, and of all runs together. */
const readAheadBytesMax = 524_288;
const readAheadTotalBytesMax = 8_388_608;
/** An output ends at the border of a partition only if both sides have this part of a full file. */
const worthwhilePart = 1 / 8;
/** The longest single wait: timers of the host overflow at 25 days. */
const delayMsMax = 3_600_000;

/** One merge. Plain data: it crosses to a Worker. */
export interface CompactionJob {
  readonly directory: string;
  readonly plan: CompactionPlan;
  readonly horizons: Horizons;
  /** Table numbers reserved for the result; `count` is also how many files it may have. */
  readonly tableNumbers: { readonly first: number; readonly count: number };
  readonly options: TreeOptions;
  /** Limit on bytes read and written a second, together; 0 for none: the merge is urgent then. */
  readonly ioBytesPerSecond: number;
  /** Writers will soon wait for compactions, so each output is synced once instead of in pieces. */
  readonly isStallNear?: boolean;
  /** Blocks and keys that the result is to lack; undefined for none. */
  readonly leftOut?: LeftOut;
  /** The keys of the disk, for an executor that has a disk of its own. */
  readonly keys?: readonly NamedKey[];
}

/** Damaged blocks, which are not read, and all keys that they may have held. */
export interface LeftOut {
  readonly blocks: LeftOutBlocks;
  /** In key order; they do not touch. */
  readonly ranges: readonly Bounds[];
}

export interface CompactionOutcome {
  /** The new files, in key order, synced. Their names are not: the caller syncs the folder. */
  readonly outputs: readonly TableMeta[];
  readonly droppedCount: number;
  /** Bytes of keys and values of the dropped entries. */
  readonly droppedBytes: number;
  /** Time spent waiting to keep to the limit, in milliseconds. */
  readonly throttledMs: number;
}

/** Holds one merge to its limit of bytes a second, and lets others run between its steps. */
export class IoPacer {
  /** Sizes the pieces in which outputs are synced. */
  readonly syncs: SyncPacer;
  /** As in {@linkcode CompactionJob}, for a merge that has already started. */
  isStallNear = false;
  readonly #clock: Clock;
  readonly #bytesPerSecond: number;
  #isLifted: boolean;
  #refusal: StorageError | undefined;
  /** The time until which the bytes so far are paid for. */
  #paidUntilMs = 0;
  #throttledMs = 0;
  #wake = () => {};

  /** @param bytesPerSecond Read and written together; 0 for no limit. */
  constructor(clock: Clock, bytesPerSecond: number) {
    this.syncs = new SyncPacer(clock);
    this.#clock = clock;
    this.#bytesPerSecond = bytesPerSecond;
    this.#isLifted = bytesPerSecond === 0;
  }

  get throttledMs(): number {
    return this.#throttledMs;
  }

  /** Takes the limit away. Harmless once the merge is over. */
  lift(): void {
    this.#isLifted = true;
    this.#wake();
  }

  /** Makes this and every further pause reject. */
  cancel(reason: StorageError): void {
    this.#refusal = reason;
    this.#wake();
  }

  /** Waits after a step that moved some bytes. @throws {StorageError} The reason of `cancel`. */
  async pause(ioBytes: number): Promise<void> {
    const startMs = this.#clock.monotonicMs();
    const delayMs = this.#delayMs(ioBytes, startMs);
    if (delayMs === 0) {
      await this.#clock.yield();
    } else {
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#wake = resolve;
      const timer = this.#clock.setTimer(delayMs, resolve);
      await promise;
      timer.cancel();
      this.#throttledMs += this.#clock.monotonicMs() - startMs;
    }
    if (this.#refusal !== undefined) throw this.#refusal;
  }

  #delayMs(ioBytes: number, nowMs: number): number {
    if (this.#isLifted || this.#refusal !== undefined) return 0;
    this.#paidUntilMs = Math.max(this.#paidUntilMs, nowMs) + ioBytes / this.#bytesPerSecond * 1_000;
    const owedMs = this.#paidUntilMs - nowMs;
    // Timers are no finer: a smaller debt is waited for together with that of the next steps.
    return owedMs < 1 ? 0 : Math.min(delayMsMax, owedMs);
  }
}

/**
 * Merges.
 *
 * @throws {StorageError} `corruption`, `disk_full`, `io`, `sync_failed`, and what the pacer throws.
 * Files of the job's numbers may then be there; the caller removes them.
 */
export async function compact(
  job: CompactionJob,
  { disk, pacer }: { disk: Disk; pacer: IoPacer },
): Promise<CompactionOutcome> {
  const compaction = new Compaction(job, disk);
  try {
    for (;;) {
      const state = compaction.step();
      if (state !== "more") await compaction.finishTable();
      else if (job.isStallNear !== true && !pacer.isStallNear) {
        await compaction.syncPiece(pacer.syncs);
      }
      if (state === "done") await compaction.awaitSync();
      // The last step is paid for too: many small merges are as much work as a large one.
      await pacer.pause(compaction.takeIoBytes());
      if (state === "done") return { ...compaction.result(), throttledMs: pacer.throttledMs };
    }
  } finally {
    await compaction.close();
  }
}

class Compaction {
  readonly #job: CompactionJob;
  readonly #disk: Disk;
  readonly #merge: CompactionMerge;
  readonly #collector: Collector;
  readonly #outputs: TableMeta[] = [];
  #writer: SstableWriter | undefined = undefined;
  /** The previous output, while it is synced. */
  #syncing: { readonly writer: SstableWriter; readonly done: Promise<TableMeta> } | undefined;
  #begunCount = 0;
  #lastKey: string | undefined = undefined;
  #lastVersion = 0;
  #droppedCount = 0;
  #droppedBytes = 0;
  #splitSlot = 0;
  #leftOutSlot = 0;
  #expirySlot = 0;
  /** For each partitioning the prefix of the last key's partition, if it has one. */
  readonly #partitions: (string | undefined)[] = [];
  /** Bytes of the input files per byte of keys and values. */
  readonly #storedShare: number;
  /** Bytes of keys and values read and written since they were last taken. */
  #movedBytes = 0;

  constructor(job: CompactionJob, disk: Disk) {
    const { directory, plan, tableNumbers, horizons } = job;
    invariant(tableNumbers.count >= 1, () => `A merge may write a file: ${tableNumbers.count}`);
    this.#job = job;
    this.#disk = disk;
    this.#collector = new Collector({ horizons, deeperRanges: plan.deeperRanges });
    const tables = plan.inputs.flat();
    const total = (field: "sizeBytes" | "payloadBytes") =>
      tables.reduce((sum, table) => sum + table[field], 0);
    this.#storedShare = total("sizeBytes") / Math.max(1, total("payloadBytes"));
    this.#merge = new CompactionMerge(plan.inputs, {
      disk,
      directory,
      leftOut: job.leftOut?.blocks,
    });
  }

  /** Merges some entries, until the open output is full at the latest. */
  step(): "more" | "table_full" | "done" {
    const merge = this.#merge;
    const { expiryFlag } = this.#job.options.table;
    const { obsoleteExpiries } = this.#job.plan;
    const movedBytesMax = this.#movedBytes + pieceThreshold(stepBytesMax);
    for (let count = 0; count < stepEntryCount && this.#movedBytes < movedBytesMax; count++) {
      const { cursor } = merge;
      if (cursor === undefined) return "done";
      const { key, version, kind, source, valueStart, valueEnd } = cursor;
      if (this.#isLeftOut(key)) {
        merge.next();
        continue;
      }
      // Before the collector is asked: it must see each entry once.
      if (key !== this.#lastKey && this.#endsTable(key)) return "table_full";
      // The same entry from two files: that of the newer file came first.
      const isRepeated = version === this.#lastVersion && key === this.#lastKey;
      const sizeBytes = key.length + valueEnd - valueStart;
      this.#movedBytes += sizeBytes;
      const expiry = expiryOf(key, kind, source, valueStart, valueEnd, expiryFlag);
      const isObsolete = obsoleteExpiries !== undefined && key[0] === expirySpace &&
        obsoleteExpiries[this.#expirySlot++] === 1;
      if (isRepeated || isObsolete || this.#collector.drops(key, version, kind, expiry)) {
        this.#droppedCount++;
        this.#droppedBytes += sizeBytes;
      } else {
        this.#movedBytes += sizeBytes;
        this.#writer ??= this.#begin();
        this.#writer.add(key, version, kind, source, valueStart, valueEnd);
      }
      this.#lastKey = key;
      this.#lastVersion = version;
      merge.next();
    }
    return "more";
  }

  /** Syncs the open output, if a piece is due. */
  async syncPiece(pacer: SyncPacer): Promise<void> {
    if (this.#writer?.isSyncDue(pacer) !== true) return;
    // First, so that a full disk in the previous output cannot hide a failed sync of this one.
    await this.awaitSync();
    await this.#writer.syncPiece(pacer);
  }

  /** Ends the open output, if there is one. The merge continues while it is synced. */
  async finishTable(): Promise<void> {
    const writer = this.#writer;
    if (writer === undefined) return;
    await this.awaitSync();
    this.#writer = undefined;
    this.#syncing = { writer, done: writer.finish() };
    // The next `awaitSync` reports a failure.
    this.#syncing.done.catch(() => {});
  }

  /** Waits until all ended outputs are durable. */
  async awaitSync(): Promise<void> {
    if (this.#syncing === undefined) return;
    const { writer, done } = this.#syncing;
    this.#syncing = undefined;
    try {
      this.#outputs.push(await done);
    } finally {
      writer.abandon();
    }
  }

  /** Returns about how many bytes of files were read and written since the last call. */
  takeIoBytes(): number {
    const ioBytes = this.#movedBytes * this.#storedShare;
    this.#movedBytes = 0;
    return ioBytes;
  }

  result(): Omit<CompactionOutcome, "throttledMs"> {
    invariant(this.#outputs.length === this.#begunCount, "A merge ends with all outputs synced");
    return {
      outputs: this.#outputs,
      droppedCount: this.#droppedCount,
      droppedBytes: this.#droppedBytes,
    };
  }

  /** Closes the inputs. Removes an output that was not finished. A failed sync outranks any earlier error. */
  async close(): Promise<void> {
    this.#merge.close();
    this.#writer?.abandon();
    await this.awaitSync();
  }

  /** Tells whether the result is to lack a key. Keys rise, and so do the ranges. */
  #isLeftOut(key: string): boolean {
    const ranges = this.#job.leftOut?.ranges;
    if (ranges === undefined) return false;
    while (this.#leftOutSlot < ranges.length && ranges[this.#leftOutSlot].end <= key) {
      this.#leftOutSlot++;
    }
    return this.#leftOutSlot < ranges.length && ranges[this.#leftOutSlot].start <= key;
  }

  /** Tells whether the open output ends before a key. Called with each key once. */
  #endsTable(key: string): boolean {
    const { plan: { splitKeys }, options, tableNumbers } = this.#job;
    const slot = this.#splitSlot;
    while (this.#splitSlot < splitKeys.length && splitKeys[this.#splitSlot] <= key) {
      this.#splitSlot++;
    }
    const sideEnd = this.#crossBorders(key);
    if (this.#writer === undefined || this.#begunCount >= tableNumbers.count) return false;
    const sizeBytes = this.#writer.sizeBytesEstimate;
    if (this.#splitSlot > slot || sizeBytes >= options.tableSizeBytesTarget) return true;
    const worthBytes = worthwhilePart * options.tableSizeBytesTarget;
    return sideEnd !== undefined && sizeBytes >= worthBytes &&
      this.#merge.sizeBytesOf(key, sideEnd) >= worthBytes;
  }

  /** Returns the end of what follows a border before a key: of its partition, or of all. Undefined without a border. */
  #crossBorders(key: string): string | undefined {
    const partitionings = this.#job.horizons.catalog?.partitionings;
    if (partitionings === undefined) return undefined;
    let sideEnd: string | undefined;
    for (let slot = 0; slot < partitionings.length; slot++) {
      const last = this.#partitions[slot];
      if (last !== undefined && key.startsWith(last)) continue;
      const prefix = localPartitionOf(partitionings[slot], key)?.prefix;
      if (prefix === last) continue;
      this.#partitions[slot] = prefix;
      // Of nested partitions the outer one comes first.
      sideEnd ??= prefix === undefined ? "\xff" : endOfPrefix(prefix);
    }
    return sideEnd;
  }

  #begin(): SstableWriter {
    const { directory, tableNumbers, options } = this.#job;
    invariant(this.#begunCount < tableNumbers.count, "A merge keeps to its numbers");
    const tableNumber = tableNumbers.first + this.#begunCount++;
    const path = `${directory}/${tableFileName(tableNumber)}`;
    return new SstableWriter({ disk: this.#disk, path, tableNumber, options: options.table });
  }
}

/** The runs of tables that a merge reads, as one sequence. A value is valid until `next`. */
export class CompactionMerge extends RunMerge {
  readonly #readers: readonly SstableReader[];

  /** @param inputs Newest run first. @throws {StorageError} `corruption`, `io`. */
  constructor(
    inputs: readonly (readonly TableMeta[])[],
    place: { disk: Disk; directory: string; leftOut?: LeftOutBlocks },
  ) {
    const readers: SstableReader[] = [];
    super(openRuns(inputs, { ...place, readers }));
    this.#readers = readers;
  }

  /** Estimates the bytes that the inputs have in a range, from their indexes. */
  sizeBytesOf(start: string, end: string): number {
    let sizeBytes = 0;
    for (const { index, meta } of this.#readers) {
      if (meta.largestKey < start || meta.smallestKey >= end) continue;
      const blockCount = index.find(end, versionMax) - index.find(start, versionMax);
      sizeBytes += meta.sizeBytes * blockCount / index.blockCount;
    }
    return sizeBytes;
  }

  close(): void {
    for (const reader of this.#readers) reader.close();
  }
}

/** Opens a cursor over each run. Adds the open tables to `readers`; closes them if it fails. */
function openRuns(
  inputs: readonly (readonly TableMeta[])[],
  { disk, directory, leftOut, readers }: {
    readonly disk: Disk;
    readonly directory: string;
    readonly leftOut?: LeftOutBlocks;
    readonly readers: SstableReader[];
  },
): SstableCursor[] {
  // A merge reads each block once.
  const cache = new BlockCache(0);
  try {
    return inputs.map((tables) => {
      const buffer = new ReadAheadBuffer(Math.min(
        readAheadBytesMax,
        Math.floor(readAheadTotalBytesMax / inputs.length),
        tables.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
      ));
      const run = tables.map((meta) => {
        const path = `${directory}/${tableFileName(meta.number)}`;
        const reader = SstableReader.open({ disk, path, meta, cache });
        readers.push(reader);
        return reader;
      });
      const cursor = new SstableCursor(run, { fillCache: false, leftOut, buffer });
      cursor.seekToFirst();
      invariant(cursor.isValid || leftOut !== undefined, "A run has an entry");
      return cursor;
    });
  } catch (error) {
    for (const reader of readers) reader.close();
    throw error;
  }
}
