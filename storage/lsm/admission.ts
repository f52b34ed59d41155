/**
 * Admission of writers: holds them up while flushes and compactions fall behind, and refuses them while
 * those cannot get on.
 *
 * Compactions halt at damaged bytes until these are repaired, which may take an operator. Meanwhile level 0
 * may grow much larger: reads become slower, and writes go on.
 *
 * @module
 */
import type { WorkLane } from "../reads/background.ts";
import { reservedMemtableCount } from "./disk_headroom.ts";
import type { Rewrite, RewriteKind } from "./headroom_allowance.ts";
import { buggify } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import { repeated } from "../model/lifecycle.ts";
import type { TreeOptions } from "../model/options.ts";
import type { Tree } from "./tree.ts";

/** Factor by which level 0 may have more files while damage halts compactions. */
const damagedLevel0Factor = 100;

/** The lanes of a tree, whose failures keep writers out. */
export interface TreeLanes {
  readonly flushLane: WorkLane;
  readonly compactionLane: WorkLane;
}

/** Options of `Engine.admission()`. */
export interface AdmissionOptions {
  /** The write frees room: it may use what a full disk keeps for it. */
  readonly freesRoom?: boolean;
  /** The write stores again what is already stored: it may use a bounded part of that space. */
  readonly rewrite?: Rewrite;
  /** The entry is already committed: it is replayed, or comes from the leader. Refusing it saves no space. */
  readonly isCommitted?: boolean;
}

/**
 * Multiples of the memory budget up to which memtables grow while a full disk blocks flushes. Ordinary writes stop at
 * 2. Committed entries have the highest limit, so that a restart can replay all that was accepted before it.
 */
const rewriteBudgetFactors: Readonly<Record<RewriteKind, number>> = { move: 2.5, renewal: 2.75 };
const deleteBudgetFactor = 3;
export const committedBudgetFactor = 4;

/**
 * As `Engine.admission()`.
 *
 * Ordinary writes stop when a flush fails for lack of space, or a compaction does and little is left. Deletes and
 * committed entries need no flush: they are durable in the log and wait in memory.
 */
export function admitWriter(
  tree: Tree,
  lanes: TreeLanes,
  options: AdmissionOptions = {},
): Promise<void> | undefined {
  tree.lifecycle.check();
  const isBypassing = bypassesFullDisk(tree, lanes, options);
  if (!isBypassing) checkRoom(lanes.flushLane);
  if (options.rewrite !== undefined) tree.headroom?.admit(options.rewrite);
  if (isBypassing) return undefined;
  if (tree.memory.frozenBytes === 0 && tree.headroom?.isFlushDue) tree.memory.freezeLargest();
  if (options.freesRoom !== true && options.isCommitted !== true) {
    checkReserve(tree, lanes.compactionLane);
  }
  const delayMs = stallMsOf(tree, lanes);
  return delayMs === 0 ? undefined : stall(tree, lanes, { ...options, delayMs });
}

/** Tells whether the disk is full and the write may go into memory regardless. */
function bypassesFullDisk(
  { memory }: Tree,
  { flushLane, compactionLane }: TreeLanes,
  { freesRoom, rewrite, isCommitted }: AdmissionOptions,
): boolean {
  if ((flushLane.failure ?? compactionLane.failure)?.code !== "disk_full") return false;
  flushLane.retry();
  const otherFactor = rewrite === undefined ? 0 : rewriteBudgetFactors[rewrite.kind];
  const factor = isCommitted ? committedBudgetFactor : freesRoom ? deleteBudgetFactor : otherFactor;
  return memory.usedBytes < factor * memory.capacityBytes;
}

async function stall(
  tree: Tree,
  lanes: TreeLanes,
  { delayMs, ...options }: AdmissionOptions & { readonly delayMs: number },
): Promise<void> {
  const { clock, counters, lifecycle } = tree;
  const startMs = clock.monotonicMs();
  counters.stallCount++;
  try {
    if (delayMs < Infinity) return await clock.sleep(delayMs);
    while (stallMsOf(tree, lanes) === Infinity && !bypassesFullDisk(tree, lanes, options)) {
      const failure = blockingFailure(tree, lanes);
      if (failure !== undefined) throw repeated(failure);
      await tree.memory.anyTree.progress;
      lifecycle.check();
    }
  } finally {
    counters.stallMs += clock.monotonicMs() - startMs;
  }
}

/** Returns the failure that keeps a stall from ending. A flush does not depend on compactions, except for disk space. */
function blockingFailure(tree: Tree, lanes: TreeLanes): StorageError | undefined {
  const { flushLane, compactionLane: { failure } } = lanes;
  const waitsForOwnFlush = tree.memtables.frozen.length > 0 && failure?.code !== "disk_full" &&
    level0FileCountOf(tree, lanes) < tree.options.level0FileCountStop;
  return flushLane.failure ?? (waitsForOwnFlush ? undefined : failure);
}

/** Refuses a write for want of room, and has the flush tried again each time. */
function checkRoom(flushLane: WorkLane): void {
  const { failure } = flushLane;
  if (failure?.code !== "disk_full") return;
  flushLane.retry();
  throw repeated(failure);
}

/** Refuses a write that would take the last room while merges give none back. */
function checkReserve({ disk, directory, options }: Tree, { failure }: WorkLane): void {
  if (failure?.code !== "disk_full") return;
  const freeBytes = disk.freeSpaceBytes(directory);
  const reservedBytes = reservedMemtableCount * options.memtableSizeBytesMax;
  if (freeBytes === undefined || freeBytes >= reservedBytes) return;
  const message = `Cannot write: the last ${reservedBytes} bytes are reserved for deletes and ` +
    `VACUUM, ${freeBytes} are free; ${failure.message}`;
  throw new StorageError("disk_full", message, { cause: failure });
}

/** Returns the number of files in level 0, as it counts toward the limits. */
function level0FileCountOf({ files }: Tree, { flushLane, compactionLane }: TreeLanes): number {
  const isDamaged = [flushLane, compactionLane].some((lane) => lane.failure?.code === "corruption");
  const level0FileCount = files.current.levels[0].length;
  return isDamaged ? level0FileCount / damagedLevel0Factor : level0FileCount;
}

function stallMsOf(tree: Tree, lanes: TreeLanes): number {
  const { memtables, memory, headroom, options } = tree;
  return writeStallMs({
    level0FileCount: level0FileCountOf(tree, lanes),
    frozenMemtableCount: memtables.frozen.length,
    memtableFillFraction: memtables.fillFraction,
    budgetFraction: memory.usedBytes / memory.capacityBytes,
    // On a full disk the flushes of other trees may never finish.
    isBudgetFlushing: memory.frozenBytes > 0 &&
      (memtables.frozen.length > 0 || headroom?.shortage === undefined),
  }, options);
}

/** The backlog of a tree. */
export interface StallState {
  readonly level0FileCount: number;
  /** Memtables that wait for their flush. */
  readonly frozenMemtableCount: number;
  /** Size of the active memtable over its limit. */
  readonly memtableFillFraction: number;
  /** Memory of all trees over their budget. */
  readonly budgetFraction: number;
  /** True if some of that memory is being flushed: then waiting helps. */
  readonly isBudgetFlushing: boolean;
}

/** Returns how long the next write waits; `Infinity` until the state has changed. */
export function writeStallMs(state: StallState, options: TreeOptions): number {
  const { level0FileCountSlow, level0FileCountStop, frozenMemtableCountMax } = options;
  if (state.level0FileCount >= level0FileCountStop) return Infinity;
  if (state.frozenMemtableCount >= frozenMemtableCountMax) return Infinity;
  if (state.budgetFraction >= 2 && state.isBudgetFlushing) return Infinity;
  // Each pressure runs from 0, where slowing begins, to 1, where writes stop.
  const files = (state.level0FileCount + 1 - level0FileCountSlow) /
    (level0FileCountStop - level0FileCountSlow + 1);
  const isLastMemtable = frozenMemtableCountMax > 1 &&
    state.frozenMemtableCount === frozenMemtableCountMax - 1;
  const memtable = isLastMemtable ? 2 * state.memtableFillFraction - 1 : 0;
  const budget = state.isBudgetFlushing ? (state.budgetFraction - 5 / 4) / (3 / 4) : 0;
  const pressure = buggify("write_slowed") ? 1 : Math.max(0, files, memtable, budget);
  return Math.min(1, pressure) ** 2 * options.slowdownMsMax;
}
