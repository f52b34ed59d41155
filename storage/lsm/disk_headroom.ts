/**
 * The free disk space that ordinary writes must leave for deletes, VACUUM and a restart.
 *
 * Space is reclaimed only by a flush followed by a compaction, and both need space first. All trees of a node share
 * one disk, so the limit is set for them together, before any of them fails. It has two parts:
 *
 *  1. The memtables, which have yet to be flushed.
 *  2. Working space for compactions and for the next log segment of each data thread. It is capped by the amount of
 *     data plus the segment that the log is about to create, so that a nearly empty node can use a small disk.
 *
 * A shortage counts like a log that is running out of space: a shard refuses ordinary writes once no majority of its
 * replicas has space. Queue moves and lock renewals may use a part of the headroom (`headroom_allowance.ts`).
 *
 * Data threads share no state. Each assumes that the others hold as much data as it does.
 *
 * @module
 */
import type { Clock, Disk } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import { HeadroomAllowance, type Rewrite } from "./headroom_allowance.ts";

/** The working space of compactions, in memtables. */
export const reservedMemtableCount = 4;

/** Asking for the free space is a system call. Its result is reused for this long, or for this many new bytes. */
const reuseMsMax = 100;
const reuseBytesMax = 1_048_576;

/** Memtables are flushed early once they take this fraction of the free space, unless they are tiny. */
const earlyFlushFraction = 1 / 8;
const earlyFlushBytesMin = 2_097_152;

/** Dependencies of {@linkcode DiskHeadroom}. */
export interface DiskHeadroomConfig {
  readonly disk: Pick<Disk, "freeSpaceBytes">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly directory: string;
  /** The memtables of this thread. */
  readonly memory: { readonly usedBytes: number };
  /** Returns the size of all sstables of this thread. */
  tableSizeBytes(): number;
  readonly memtableSizeBytesMax: number;
  readonly segmentSizeBytes: number;
  /** Data threads that write to the disk, this one included. */
  readonly threadCount: number;
  /** Whether the log is running out of its last segment, and the space that it is about to take for the next. */
  readonly log: { readonly isShort: boolean; readonly growthBytes: number };
}

/** Watches the free space for all trees of one data thread. */
export class DiskHeadroom {
  readonly #config: DiskHeadroomConfig;
  readonly #allowance: HeadroomAllowance;
  #checkedAtMs = -Infinity;
  #checkedUsedBytes = 0;
  #freeBytes = Infinity;
  #shortage: StorageError | undefined;

  constructor(config: DiskHeadroomConfig) {
    this.#config = config;
    this.#allowance = new HeadroomAllowance(config.clock, config.segmentSizeBytes);
  }

  /** The error for ordinary writes; undefined if there is enough space, or if the free space is unknown. */
  get shortage(): StorageError | undefined {
    const { clock, memory: { usedBytes } } = this.#config;
    const nowMs = clock.monotonicMs();
    const isStale = nowMs - this.#checkedAtMs >= reuseMsMax ||
      Math.abs(usedBytes - this.#checkedUsedBytes) >= reuseBytesMax;
    if (isStale) {
      this.#checkedAtMs = nowMs;
      this.#checkedUsedBytes = usedBytes;
      this.#shortage = this.#check();
    }
    return this.#shortage;
  }

  /** True if the memtables are large for this disk, and could soon cause a shortage that a flush avoids. */
  get isFlushDue(): boolean {
    const { memory: { usedBytes }, threadCount } = this.#config;
    return usedBytes >= earlyFlushBytesMin && this.shortage === undefined &&
      threadCount * usedBytes >= earlyFlushFraction * this.#freeBytes;
  }

  /** Admits a rewrite that was refused as an ordinary write. @throws {StorageError} `disk_full`. */
  admit(rewrite: Rewrite): void {
    const { memory, threadCount, log } = this.#config;
    // Reading it refreshes the free space.
    const cause = this.shortage;
    const unflushedBytes = threadCount * memory.usedBytes;
    const workingBytes = this.#workingBytes(unflushedBytes);
    const space = {
      availableBytes: this.#freeBytes - unflushedBytes,
      workingBytes,
      isCapped: workingBytes < this.#workingBytesMax,
      hasShortage: cause !== undefined,
      isLogShort: log.isShort,
      logGrowthBytes: threadCount * log.growthBytes,
    };
    if (this.#allowance.take(rewrite, space)) return;
    const users = rewrite.kind === "move" ? "queue consumers" : "renewals";
    const message = `Cannot write: the disk is full, and ${users} have used their share of the ` +
      "headroom; they resume once VACUUM has freed space";
    throw new StorageError("disk_full", message, { cause });
  }

  get #workingBytesMax(): number {
    const { memtableSizeBytesMax, segmentSizeBytes, threadCount } = this.#config;
    return reservedMemtableCount * memtableSizeBytesMax + threadCount * segmentSizeBytes;
  }

  #workingBytes(unflushedBytes: number): number {
    const dataBytes = unflushedBytes + this.#config.threadCount * this.#config.tableSizeBytes();
    return Math.min(this.#workingBytesMax, dataBytes);
  }

  #check(): StorageError | undefined {
    const { disk, directory, memory, threadCount, log } = this.#config;
    const freeBytes = disk.freeSpaceBytes(directory);
    this.#freeBytes = freeBytes ?? Infinity;
    if (freeBytes === undefined) return undefined;
    const unflushedBytes = threadCount * memory.usedBytes;
    // The size of the tables is a sum over all trees.
    if (freeBytes >= unflushedBytes + this.#workingBytesMax) return undefined;
    const keptBytes = unflushedBytes + Math.min(
      this.#workingBytesMax,
      this.#workingBytes(unflushedBytes) + threadCount * log.growthBytes,
    );
    if (freeBytes >= keptBytes) return undefined;
    return new StorageError(
      "disk_full",
      `Cannot write: ${keptBytes} bytes are needed as headroom for deletes and VACUUM, ${freeBytes} are free`,
    );
  }
}
