/**
 * The options of a node, with unit and bounds.
 *
 * @module
 */
import type { NodeLogOptions, RaftGroupOptions, SnapshotOptions } from "../../consensus/mod.ts";
import { within } from "../../storage/env/mod.ts";
import type { TreeOptions } from "../../storage/mod.ts";
import { valueSizeBytesCeiling, valueSizeBytesDefault } from "../../storage/definitions.ts";
import { type WatchOptions, watchOptionsDefault } from "../../sharding/shard/watch/queue.ts";

const mebibyte = 1_048_576;

/** Options of a node. */
export interface NodeOptions {
  /** Time for which old versions stay readable. */
  readonly retentionMs: number;
  /** Space for older versions, which are kept until an etcd client compacts them; 0 keeps none. */
  readonly historySizeBytesMax: number;
  /** Keeps ranges over several shards readable without a leader (`local_snapshot.ts`). */
  readonly keepsLocalSnapshot: boolean;
  /** Time between two looks for old versions that VACUUM may drop. */
  readonly upkeepMs: number;
  /** Open watches at most. */
  readonly watchCountMax: number;
  /** Lag after which a watch with a slow consumer is reset. */
  readonly watchLagMsMax: number;
  /** Largest distance between a good clock and those of a majority. Other clocks are off. */
  readonly clockOffsetMsMax: number;
  /** Other options of watches. */
  readonly watch: Partial<Omit<WatchOptions, "watchCountMax" | "watchLagMsMax">>;
  /** Size of the largest value. */
  readonly valueSizeBytesMax: number;
  /** Values that one batch or transaction may read within the memory limit. */
  readonly resultSizeBytesMax: number;
  /** Memory for each kind of request that other nodes forward. */
  readonly peerPoolSizeBytes: number;
  /** Memory for the memtables of all trees. */
  readonly memoryBudgetBytes: number;
  /** Data threads of the process, which share its disk. */
  readonly dataThreadCount: number;
  /** Memory for decoded blocks. */
  readonly blockCacheBytes: number;
  /** Memory for the indexes and filters of tables. */
  readonly metadataCacheBytes: number;
  /** Memory for the recent log entries of all groups. */
  readonly raftCacheBytes: number;
  readonly tree: Partial<TreeOptions>;
  readonly log: Partial<NodeLogOptions>;
  readonly raft: Partial<RaftGroupOptions>;
  readonly snapshots: Partial<SnapshotOptions>;
  /** Time between two comparisons of the replicas; 0 for never. */
  readonly compareEveryMs: number;
  /** Pause after each slice of 2 ms of a comparison. */
  readonly comparePauseMs: number;
  /** Most keys of a step in the build of an index. Steps are smaller while clients read or write. */
  readonly buildKeyCount: number;
  /** Pause after each such step while clients read or write. */
  readonly buildPauseMs: number;
  /** Time between two sweeps of the stale claims of unique indexes. */
  readonly sweepEveryMs: number;
  /** Time between two looks for samples that are missing or stale; 0 draws them by request only. */
  readonly sampleLookMs: number;
  /** Entries of a sample. */
  readonly sampleEntryCount: number;
  /** Memory of all samples. */
  readonly sampleMemoryBytes: number;
  /** Time that a closing node waits for another node to take its leaderships. */
  readonly handOverMs: number;
}

/** Bounds of `watchCountMax`. */
export const watchCountBounds = [1, 1_000_000] as const;

/** Bounds of `valueSizeBytesMax`. */
export const valueSizeBytesBounds: readonly [number, number] = [1, valueSizeBytesCeiling];

/** The default options. */
export const nodeOptionsDefault: NodeOptions = {
  retentionMs: 600_000,
  historySizeBytesMax: 0,
  keepsLocalSnapshot: false,
  upkeepMs: 5_000,
  watchCountMax: watchOptionsDefault.watchCountMax,
  watchLagMsMax: watchOptionsDefault.watchLagMsMax,
  clockOffsetMsMax: 500,
  watch: {},
  valueSizeBytesMax: valueSizeBytesDefault,
  resultSizeBytesMax: Infinity,
  peerPoolSizeBytes: Infinity,
  // Room for the active memtable and two that are being flushed.
  memoryBudgetBytes: 96 * mebibyte,
  dataThreadCount: 1,
  blockCacheBytes: 64 * mebibyte,
  metadataCacheBytes: 64 * mebibyte,
  raftCacheBytes: 32 * mebibyte,
  tree: {},
  log: {},
  raft: {},
  snapshots: {},
  compareEveryMs: 3_600_000,
  comparePauseMs: 18,
  buildKeyCount: 1_024,
  buildPauseMs: 20,
  sweepEveryMs: 3_600_000,
  sampleLookMs: 1_000,
  sampleEntryCount: 4_096,
  sampleMemoryBytes: 64 * mebibyte,
  handOverMs: 2_000,
};

/**
 * Returns the given options over the defaults. The options of parts are checked by these parts.
 *
 * @throws {InvariantError} if a value is out of its bounds. Callers check the input of users before.
 */
export function nodeOptions(given: Partial<NodeOptions> = {}): NodeOptions {
  const options = { ...nodeOptionsDefault, ...given };
  within("retentionMs", options.retentionMs, [0, 2 ** 40]);
  within("historySizeBytesMax", options.historySizeBytesMax, [0, 2 ** 50]);
  within("upkeepMs", options.upkeepMs, [1, 2 ** 31]);
  within("watchCountMax", options.watchCountMax, watchCountBounds);
  within("watchLagMsMax", options.watchLagMsMax, [1, 2 ** 40]);
  within("clockOffsetMsMax", options.clockOffsetMsMax, [1, 2 ** 40]);
  within("valueSizeBytesMax", options.valueSizeBytesMax, valueSizeBytesBounds);
  within("memoryBudgetBytes", options.memoryBudgetBytes, [1, 2 ** 50]);
  within("dataThreadCount", options.dataThreadCount, [1, 1_024]);
  within("compareEveryMs", options.compareEveryMs, [0, 2 ** 31 - 1]);
  within("comparePauseMs", options.comparePauseMs, [0, 60_000]);
  within("buildKeyCount", options.buildKeyCount, [1, 65_536]);
  within("buildPauseMs", options.buildPauseMs, [0, 60_000]);
  within("sweepEveryMs", options.sweepEveryMs, [1, 2 ** 31 - 1]);
  within("sampleLookMs", options.sampleLookMs, [0, 2 ** 31 - 1]);
  within("sampleEntryCount", options.sampleEntryCount, [1, 65_536]);
  within("sampleMemoryBytes", options.sampleMemoryBytes, [1, 2 ** 50]);
  within("handOverMs", options.handOverMs, [0, 600_000]);
  within("blockCacheBytes", options.blockCacheBytes, [0, 2 ** 50]);
  within("metadataCacheBytes", options.metadataCacheBytes, [0, 2 ** 50]);
  within("raftCacheBytes", options.raftCacheBytes, [0, 2 ** 50]);
  return options;
}
