/**
 * The end of drops (`mvcc/drops.ts`): estimates how much of a table they hide, and forgets those that hide nothing.
 *
 * A sketch knows no drops, which come after their tables. So some blocks are sampled, once for each table that may
 * have hidden entries.
 *
 * Each tree forgets for itself, as it vacuums for itself. A drop **lingers** from the flush whose horizons have
 * passed it until no table may have an entry that it hides. Such tables are merged once that is worth it, or once
 * too many drops linger.
 *
 * Invariant: the applied state of a tree has every drop that hides one of its entries. So has that of each flush.
 *
 * @module
 */
import { ignoring } from "../env/mod.ts";
import type { Drop } from "../model/catalog.ts";
import { StorageError } from "../model/errors.ts";
import { type Horizons, keyOfOwner } from "../model/key_space.ts";
import { BlockCursor } from "../sstable/block_reader.ts";
import { mapReads } from "../reads/read_ahead.ts";
import type { SstableReader } from "../reads/sstable_reader.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import { dropsOf, hiddenThrough, isPassed } from "../mvcc/drops.ts";
import { horizonOf } from "../mvcc/retention.ts";
import type { Tree } from "../lsm/tree.ts";
import type { ReclaimMemory } from "./dead_estimate.ts";
import {
  type CompactionPlan,
  type CompactionState,
  level0Closure,
  planDown,
  planInPlace,
} from "../merge/picker.ts";

/**
 * Entries of a dropped partition lie all over an index. With a lower number, a rule by hours would rewrite
 * each index too often.
 */
export const lingeringCountMax = 256;
const blockCountMax = 16;
const sampleCountMax = 128;

/** Entries that stand for equal parts of a table's bytes. */
type Sample = readonly { readonly key: string; readonly version: number }[];

/** The entries of one tree that drops hide. */
export class DroppedEntries {
  readonly #tree: Tree;
  readonly #samples = new WeakMap<TableMeta, Sample>();

  constructor(tree: Tree) {
    this.#tree = tree;
  }

  /** Estimates the part of a table, from 0 to 1, that drops give to VACUUM at some horizons. */
  shareOf(table: TableMeta, horizons: Horizons): number {
    const drops = dropsOf(horizons);
    const sample = this.#sampleOf(table);
    const hidden = sample.filter(({ key, version }) =>
      version <= hiddenThrough(drops, key, horizonOf(horizons, keyOfOwner(key)))
    );
    return hidden.length / Math.max(1, sample.length);
  }

  /**
   * Forgets the drops that linger no more. Called between two merges.
   *
   * @returns The next merge for the oldest one, if too many linger.
   */
  forget(state: CompactionState, memory: ReclaimMemory): CompactionPlan | undefined {
    const { files, memtables } = this.#tree;
    if (memtables.drops.length === 0) return undefined;
    // All that these hide is in tables.
    const { horizons } = files.applied;
    const known = new Set(memtables.drops);
    const passed = dropsOf(horizons).filter((drop) => known.has(drop) && isPassed(drop, horizons));
    const { tables } = files;
    const keeperOf = (drop: Drop) =>
      tables.find(({ meta }) => memory.mayHave(meta, drop, horizons));
    const spent = new Set(passed.filter((drop) => keeperOf(drop) === undefined));
    // A suspended entry has its own list of drops. The next call forgets them.
    if (spent.size > 0 && !memtables.isSuspended) memtables.forget(spent);
    const lingering = passed.filter((drop) => !spent.has(drop));
    if (lingering.length <= lingeringCountMax) return undefined;
    const keeper = keeperOf(
      lingering.reduce((one, other) => other.version < one.version ? other : one),
    );
    if (keeper === undefined) return undefined;
    const { level, meta: table } = keeper;
    return level === 0
      ? planDown(state, 0, { upper: level0Closure(state.levels[0], table), reason: "reclaim" })
      : planInPlace(state, level, { table, reason: "reclaim" });
  }

  #sampleOf(table: TableMeta): Sample {
    const { files, lifecycle } = this.#tree;
    let sample = this.#samples.get(table);
    if (sample !== undefined || lifecycle.refusal !== undefined) return sample ?? [];
    const reader = files.current.tables().find(({ meta }) => meta === table);
    // Figures are shown also of a damaged tree.
    sample = reader === undefined ? [] : ignoring(StorageError, () => sampleOf(reader));
    if (sample === undefined) return [];
    this.#samples.set(table, sample);
    return sample;
  }
}

/** @throws {StorageError} `corruption`, `io`. */
function sampleOf(table: SstableReader): Sample {
  const { blockCount } = table;
  const readCount = Math.min(blockCountMax, blockCount);
  const cursor = new BlockCursor();
  const read: { key: string; version: number; endBytes: number }[] = [];
  let endBytes = 0;
  const blocks = Array.from(
    { length: readCount },
    (_, slot) => Math.floor((slot + 0.5) * blockCount / readCount),
  );
  for (const loaded of mapReads(blocks, (block) => table.loadBlock(block, false))) {
    cursor.setBlock(loaded);
    for (cursor.seekToFirst(); cursor.isValid; cursor.next()) {
      const { key, version, valueStart, valueEnd } = cursor;
      endBytes += key.length + valueEnd - valueStart;
      read.push({ key, version, endBytes });
    }
  }
  let slot = 0;
  return Array.from({ length: sampleCountMax }, (_, place) => {
    while (read[slot].endBytes < (place + 0.5) * endBytes / sampleCountMax) slot++;
    return read[slot];
  });
}
