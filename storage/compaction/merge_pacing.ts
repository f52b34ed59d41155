/**
 * Limits the speed of compactions that have time to spare, because at full speed they take the CPU and the disk from
 * requests. A merge is limited in two cases:
 *
 *  - Level 0 has no backlog, and writes since the previous merge began were slow compared with the limit.
 *  - Reads are waiting for the disk and writes have subsided, for example after a bulk load.
 *
 * Any flush lifts the limit (`compactor.ts`), so it cannot let level 0 grow.
 *
 * @module
 */
import type { Tree } from "../lsm/tree.ts";
import type { CompactionPlan } from "../merge/picker.ts";

/** Bytes read and written, together. */
const pacedBytesPerSecond = 64 * 1_048_576;
/** Writes are light below this fraction of the merged bytes. Its inverse far exceeds the write amplification. */
const lightWriteFraction = 1 / 64;
/** Flushes up to this rate leave a limited merge several seconds before the next one. */
const moderateBytesPerSecond = pacedBytesPerSecond / 8;

/** Chooses the I/O limits of one tree's size-triggered merges. */
export class MergePacing {
  readonly #tree: Tree;
  #flushCount = -1;
  /** The size of the memtables up to which writes count as light. */
  #lightBytesMax = 0;
  #startedMs: number;
  #flushedBytes = 0;

  constructor(tree: Tree) {
    this.#tree = tree;
    this.#startedMs = tree.clock.monotonicMs();
  }

  /** Returns the bytes per second for a merge that starts now, or 0 for no limit. */
  start({ inputs, isTrivialMove }: CompactionPlan): number {
    if (isTrivialMove) return 0;
    const { counters: { flushCount }, memtables, files, options, readPolicy } = this.#tree;
    const memtableBytes = memtables.active.sizeBytes + memtables.frozenBytes;
    const isLight = flushCount === this.#flushCount && memtableBytes <= this.#lightBytesMax;
    const inputBytes = inputs.flat().reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    this.#flushCount = flushCount;
    this.#lightBytesMax = memtableBytes + lightWriteFraction * inputBytes;
    const level0Count = files.current.levels[0].length;
    const keepsUp = this.#hadModerateFlushes() && level0Count <= options.level0FileCountCompact;
    const yieldsToReads = isLight && level0Count < options.level0FileCountSlow && readPolicy.isSlow;
    return keepsUp || yieldsToReads ? pacedBytesPerSecond : 0;
  }

  /** Tells whether there were flushes since the previous call, at a moderate rate. */
  #hadModerateFlushes(): boolean {
    const { clock, counters } = this.#tree;
    const nowMs = clock.monotonicMs();
    const bytes = counters.flushedBytes - this.#flushedBytes;
    const seconds = (nowMs - this.#startedMs) / 1_000;
    this.#startedMs = nowMs;
    this.#flushedBytes = counters.flushedBytes;
    return bytes > 0 && bytes <= moderateBytesPerSecond * seconds;
  }
}
