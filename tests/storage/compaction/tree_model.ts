/**
 * A model of a tree under load, for comparing compaction policies without writing any data.
 *
 * A table is a sorted sample of its keys, and each sampled key stands for an equal share of the load. A writer
 * flushes at a fixed rate, slowed by the real admission rule, while one compactor of limited speed executes the
 * plans of a policy. Overwritten values are dropped when they meet in a merge. There is no autovacuum.
 *
 * @module
 */
import { writeStallMs } from "../../../storage/lsm/admission.ts";
import type { CompactionPlan, CompactionState } from "../../../storage/merge/picker.ts";
import type { TableMeta } from "../../../storage/sstable/table_footer.ts";
import { type TreeOptions, treeOptions } from "../../../storage/model/options.ts";
import { levelsAfter, stateOf, tableOf } from "../../support/storage/table_meta_fixture.ts";

export type Policy = (state: CompactionState) => CompactionPlan | undefined;

/** Each returns the key of write `index` of `count`. */
export const keyOrders = {
  /** Ten ascending streams that each cross the key space three times. */
  strided: (index: number, count: number): number =>
    (Math.floor(index / 10) * Math.floor(1e7 / count) * 10 + index % 10) * 1_000_003 % 1e7,
  random: (index: number): number => scramble(index),
  sequential: (index: number): number => index,
  /** Writes each key five times on average. */
  overwrite: (index: number, count: number): number => scramble(index) % Math.floor(count / 5),
  /** Writes all keys in order, ten times over. */
  reload: (index: number, count: number): number => index % Math.floor(count / 10),
  /** Half of the writes go to a sixteenth of the key space. */
  skewed: (index: number): number => Math.floor((scramble(index) / 2 ** 32) ** 4 * 1e12),
} as const;

export interface Load {
  readonly order: keyof typeof keyOrders;
  readonly sizeBytes: number;
  readonly flushBytes?: number;
  readonly keysPerFlush?: number;
  readonly compactorBytesPerSecond?: number;
}

export interface LoadResult {
  /** Bytes that compaction wrote until it was idle, per byte loaded. */
  readonly writeAmplification: number;
  /** Sorted runs that a scan merges, averaged over the load. */
  readonly runCount: number;
  /** Stored bytes per live byte, averaged over the second half of the load. */
  readonly spaceAmplification: number;
  /** The rate of the slowest tenth, relative to an unthrottled writer. */
  readonly rateMin: number;
  /** The longest time for which writes stopped. */
  readonly stopSecondsMax: number;
  readonly mergeBytesMax: number;
  readonly tableCount: number;
}

const writerBytesPerSecond = 50e6;
/** The time that the writer needs for a batch, to which admission adds its delay. */
const batchMs = 16;
const syncSeconds = 0.002;
/** Change records are negative numbers. There is one for every ten keys, and they add 1.4% to the load. */
const changeRecordWeight = 0.14;
const keyOffset = 1e12;

export class TreeModel {
  state: CompactionState;
  writtenBytes = 0;
  readonly #keys = new WeakMap<TableMeta, Float64Array>();
  #bytesPerKey = 0;
  #tableNumber = 0;
  #writeCount = 0;
  #mergeBytesMax = 0;

  constructor(options: TreeOptions = treeOptions()) {
    this.state = stateOf([], options);
  }

  load(policy: Policy, load: Load): LoadResult {
    const { flushBytes = 27e6, keysPerFlush = 200, compactorBytesPerSecond = 400e6 } = load;
    const flushCount = 10 * Math.round(load.sizeBytes / flushBytes / 10);
    const flushSeconds = flushBytes / writerBytesPerSecond;
    const writtenBefore = this.writtenBytes;
    this.#bytesPerKey = flushBytes / keysPerFlush;
    const live = new Set<number>();
    const tenths = new Array<number>(10).fill(0);
    let [now, jobEnd, runs, space, stopSecondsMax] = [0, 0, 0, 0, 0];
    let job: { plan: CompactionPlan; outputs: readonly TableMeta[] } | undefined;
    const startJob = (at: number): void => {
      const plan = policy(this.state);
      job = plan && { plan, outputs: this.#merge(plan) };
      const written = job === undefined || job.plan.isTrivialMove ? [] : job.outputs;
      jobEnd = at + sizeOf(written) / compactorBytesPerSecond + (2 + written.length) * syncSeconds;
    };
    for (let flush = 0; flush < flushCount; flush++) {
      const delayMs = Math.min(this.#stallMs, this.state.options.slowdownMsMax);
      const due = now + flushSeconds * (1 + delayMs / batchMs);
      let end = due;
      while (job !== undefined && (jobEnd <= end || this.#stallMs === Infinity)) {
        end = Math.max(end, jobEnd);
        this.#install(job.plan, job.outputs);
        startJob(jobEnd);
      }
      stopSecondsMax = Math.max(stopSecondsMax, end - due);
      tenths[Math.floor(10 * flush / flushCount)] += end - now;
      now = end;
      const keys: number[] = [];
      for (let count = 0; count < keysPerFlush; count++) {
        const index = this.#writeCount++;
        const key = keyOrders[load.order](index, flushCount * keysPerFlush);
        if (index % 10 === 0) keys.push(index - keyOffset);
        keys.push(key);
        live.add(key);
      }
      const [level0, ...deeper] = this.state.levels;
      this.state = { ...this.state, levels: [[...level0, this.#table(sorted(keys))], ...deeper] };
      if (job === undefined) startJob(now);
      runs += level0.length + deeper.filter((tables) => tables.length > 0).length;
      if (flush >= flushCount / 2) space += sizeOf(this.state.levels.flat()) / live.size;
    }
    if (job !== undefined) this.#install(job.plan, job.outputs);
    this.settle(policy);
    return {
      writeAmplification: (this.writtenBytes - writtenBefore) / (flushCount * flushBytes),
      runCount: runs / flushCount,
      spaceAmplification: space / this.#bytesPerKey / (flushCount / 2),
      rateMin: flushSeconds * flushCount / 10 / Math.max(...tenths),
      stopSecondsMax,
      mergeBytesMax: this.#mergeBytesMax,
      tableCount: this.state.levels.flat().length,
    };
  }

  /** Executes plans until the policy has none. Returns the bytes written. */
  settle(policy: Policy): number {
    const writtenBefore = this.writtenBytes;
    for (let plan = policy(this.state); plan !== undefined; plan = policy(this.state)) {
      this.#install(plan, this.#merge(plan));
    }
    return this.writtenBytes - writtenBefore;
  }

  get #stallMs(): number {
    return writeStallMs({
      level0FileCount: this.state.levels[0].length,
      frozenMemtableCount: 0,
      memtableFillFraction: 0,
      budgetFraction: 0,
      isBudgetFlushing: false,
    }, this.state.options);
  }

  #merge({ inputs, isTrivialMove, splitKeys }: CompactionPlan): TableMeta[] {
    const tables = inputs.flat();
    if (isTrivialMove) return tables;
    const all: number[] = [];
    for (const table of tables) for (const key of this.#keys.get(table) ?? []) all.push(key);
    const keys = sorted(all);
    const splits = splitKeys.map((key) => Number(key) - keyOffset);
    const outputs: TableMeta[] = [];
    let [start, split, sizeBytes] = [0, 0, 0];
    for (let at = 0; at < keys.length; at++) {
      let isCut = sizeBytes >= this.state.options.tableSizeBytesTarget;
      for (; split < splits.length && splits[split] <= keys[at]; split++) isCut = true;
      if (isCut && at > start) {
        outputs.push(this.#table(keys.subarray(start, at)));
        [start, sizeBytes] = [at, 0];
      }
      sizeBytes += this.#sizeOfKey(keys[at]);
    }
    outputs.push(this.#table(keys.subarray(start)));
    this.writtenBytes += sizeOf(outputs);
    this.#mergeBytesMax = Math.max(this.#mergeBytesMax, sizeOf(tables));
    return outputs;
  }

  #install(plan: CompactionPlan, outputs: readonly TableMeta[]): void {
    const pointers = [...this.state.pointers];
    if (plan.nextPointer !== "") pointers[plan.level] = plan.nextPointer;
    this.state = { ...this.state, pointers, levels: levelsAfter(this.state.levels, plan, outputs) };
  }

  #table(keys: Float64Array): TableMeta {
    const sizeBytes = keys.reduce((sum, key) => sum + this.#sizeOfKey(key), 0);
    const range = [keys[0], keys[keys.length - 1]]
      .map((key) => String(key + keyOffset).padStart(13, "0")).join("-");
    const table = tableOf(++this.#tableNumber, range, { sizeBytes, payloadBytes: sizeBytes });
    this.#keys.set(table, keys);
    return table;
  }

  #sizeOfKey(key: number): number {
    return key < 0 ? changeRecordWeight * this.#bytesPerKey : this.#bytesPerKey;
  }
}

export function sizeOf(tables: readonly TableMeta[]): number {
  return tables.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

/** Returns the distinct keys in ascending order. */
function sorted(keys: readonly number[]): Float64Array {
  return new Float64Array(keys).sort().filter((key, at, all) => at === 0 || key !== all[at - 1]);
}

/** A permutation of the 32-bit integers that looks random. */
function scramble(value: number): number {
  let mixed = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (mixed ^ (mixed >>> 16)) >>> 0;
}
