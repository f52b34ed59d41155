/**
 * The options of a tree, with their bounds and the reasons for the defaults.
 *
 * @module
 */
import { within } from "../env/mod.ts";

const kibibyte = 1_024;
const mebibyte = 1_048_576;

/** A compression of data blocks. */
export type Compression = "none" | "deflate" | "zstd";

/** Options of sstables. Plain data: it crosses to a Worker. */
export interface TableOptions {
  /** Size at which a data block ends, before compression. */
  readonly blockSizeBytes: number;
  /** Entries that share one full key. */
  readonly restartInterval: number;
  /** Used for data blocks that shrink by it. */
  readonly compression: Compression;
  /** Bits of the bloom filter for each key. */
  readonly filterBitsPerKey: number;
  /** The bit in the first byte of a user key's value that says: it expires. Without it none does. */
  readonly expiryFlag?: number;
}

/** Options of a tree. Plain data: it crosses to a Worker. */
export interface TreeOptions {
  readonly table: TableOptions;
  /** Size at which a memtable is frozen; replicas use 0.7 to 1 of it. */
  readonly memtableSizeBytesMax: number;
  /** Frozen memtables at which writes stop until one is flushed. */
  readonly frozenMemtableCountMax: number;
  /** Files in level 0 that start a compaction, slow writes down, and stop them. */
  readonly level0FileCountCompact: number;
  readonly level0FileCountSlow: number;
  readonly level0FileCountStop: number;
  /** Size up to which a tree keeps one sorted run in level 1. Larger trees use deeper levels. */
  readonly level1SizeBytesMax: number;
  /** Size at which a compaction ends one result file and begins the next. */
  readonly tableSizeBytesTarget: number;
  /** The longest pause of a slowed write. */
  readonly slowdownMsMax: number;
  /** Turns on merges that only give back space. */
  readonly isAutovacuumOn: boolean;
  /** Dead part of a table's bytes from which on autovacuum merges it; less as space runs out. */
  readonly autovacuumDeadRatio: number;
  /** Limit on bytes that VACUUM reads and writes a second, together; 0 for none. */
  readonly vacuumIoBytesPerSecond: number;
}

/** Upper bound of `memtableSizeBytesMax`. */
export const memtableSizeBytesCeiling: number = 1_024 * mebibyte;

/** The options that may change while a tree is open. */
export type VacuumOptions = Pick<
  TreeOptions,
  "isAutovacuumOn" | "autovacuumDeadRatio" | "vacuumIoBytesPerSecond"
>;

/** Bounds of `autovacuumDeadRatio`. */
export const autovacuumDeadRatioBounds = [0.01, 1] as const;

/** The default options. */
export const treeOptionsDefault: TreeOptions = {
  table: {
    // One positional read. CPU against blocks of 16 KiB: a get beyond the cache takes 0.7 of it with
    // 8 KiB and 0.6 with 4; an entry of a scan of 100 keys 1.2 and 1.4. The index doubles each time.
    blockSizeBytes: 8 * kibibyte,
    restartInterval: 16,
    // zstd shrinks JSON to under a third, but a read from the page cache then takes four times the CPU.
    compression: "none",
    // One false positive in a hundred.
    filterBitsPerKey: 10,
  },
  memtableSizeBytesMax: 32 * mebibyte,
  frozenMemtableCountMax: 2,
  level0FileCountCompact: 4,
  level0FileCountSlow: 12,
  level0FileCountStop: 24,
  level1SizeBytesMax: 128 * mebibyte,
  tableSizeBytesTarget: 32 * mebibyte,
  slowdownMsMax: 20,
  isAutovacuumOn: true,
  // Giving back a byte costs at most three that are written again, and a scan passes at most one
  // dead entry for three live ones.
  autovacuumDeadRatio: 0.25,
  // A third to a sixth of what a SATA SSD does: reads and log writes beside it keep their time.
  vacuumIoBytesPerSecond: 64 * mebibyte,
};

/** The number of levels, level 0 included. On disk since format 1. */
export const levelCount = 7;

/** Completes options with the defaults. A value out of its bounds is a bug of the caller. */
export function treeOptions(given: Partial<TreeOptions> = {}): TreeOptions {
  const options = { ...treeOptionsDefault, ...given };
  within("blockSizeBytes", options.table.blockSizeBytes, [128, 4 * mebibyte]);
  within("restartInterval", options.table.restartInterval, [1, 1_024]);
  within("filterBitsPerKey", options.table.filterBitsPerKey, [1, 64]);
  within("memtableSizeBytesMax", options.memtableSizeBytesMax, [1_024, memtableSizeBytesCeiling]);
  within("frozenMemtableCountMax", options.frozenMemtableCountMax, [1, 64]);
  within("level0FileCountCompact", options.level0FileCountCompact, [1, 1_000]);
  within("level0FileCountSlow", options.level0FileCountSlow, [
    options.level0FileCountCompact,
    1_000,
  ]);
  within("level0FileCountStop", options.level0FileCountStop, [options.level0FileCountSlow, 1_000]);
  within("level1SizeBytesMax", options.level1SizeBytesMax, [1_024, 2 ** 50]);
  within("tableSizeBytesTarget", options.tableSizeBytesTarget, [512, 1_024 * mebibyte]);
  within("slowdownMsMax", options.slowdownMsMax, [0, 10_000]);
  within("autovacuumDeadRatio", options.autovacuumDeadRatio, autovacuumDeadRatioBounds);
  within("vacuumIoBytesPerSecond", options.vacuumIoBytesPerSecond, [0, 2 ** 50]);
  return options;
}

/** Up to this many trees, the default budget lets memtables reach about their full size. */
const unsharedTreeCountMax = 8;

/**
 * Scales level 1 to the flushes of a tree that shares its memory with many others. Every merge of level 0 rewrites
 * level 1, so small flushes into a large level would multiply the bytes written.
 */
export function optionsForShare(
  options: TreeOptions,
  { capacityBytes, treeCount }: { readonly capacityBytes: number; readonly treeCount: number },
): TreeOptions {
  // The largest memtable is flushed first, at about twice the mean size.
  const fraction = 2 * capacityBytes / treeCount / options.memtableSizeBytesMax;
  if (treeCount <= unsharedTreeCountMax || fraction >= 1) return options;
  return { ...options, level1SizeBytesMax: Math.ceil(fraction * options.level1SizeBytesMax) };
}
