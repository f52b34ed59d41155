/**
 * Lets a compaction backlog yield to reads once writes have subsided, for example after a bulk load.
 *
 * A merge is limited if reads are waiting for the disk and little was written since the previous merge began. Any
 * flush lifts the limit (`compactor.ts`), so it cannot let level 0 grow.
 *
 * @module
 */
import type { Tree } from "../lsm/tree.ts";
import type { CompactionPlan } from "../merge/picker.ts";

/** Bytes read and written, together. */
const pacedBytesPerSecond = 64 * 1_048_576;
/** Writes are light below this fraction of the merged bytes. Its inverse far exceeds the write amplification. */
const lightWriteFraction = 1 / 64;

/** Chooses the I/O limits of one tree's size-triggered merges. */
export class MergePacing {
  readonly #tree: Tree;
  #flushCount = -1;
  /** The size of the memtables up to which writes count as light. */
  #lightBytesMax = 0;

  constructor(tree: Tree) {
    this.#tree = tree;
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
    const throttlesWriters = files.current.levels[0].length >= options.level0FileCountSlow;
    return isLight && !throttlesWriters && readPolicy.isSlow ? pacedBytesPerSecond : 0;
  }
}
