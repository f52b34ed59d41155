/**
 * State shared by the parts of an engine.
 *
 * @module
 */
import type { CompactionExecutor } from "../merge/executor.ts";
import type { DiskHeadroom } from "./disk_headroom.ts";
import { Lifecycle } from "../model/lifecycle.ts";
import { ReadPolicy } from "../cache/read_policy.ts";
import type { MemoryBudget } from "../memtable/memory_budget.ts";
import { Memtables } from "../memtable/memtables.ts";
import type { TreeOptions } from "../model/options.ts";
import { recoverTree } from "./recovery.ts";
import type { TreeFiles, TreeFilesConfig } from "./tree_files.ts";

/** A tree of this size expects compactions. A smaller one saves the memory of a thread that it may never need. */
const warmUpSizeBytesMin = 16 * 1_048_576;

/** Dependencies and options of an engine. */
export interface EngineConfig extends TreeFilesConfig {
  readonly options: TreeOptions;
  /** Shared by all trees of the node. */
  readonly memory: MemoryBudget;
  /** Shared by all trees of the node. A shortage is reported as the failure of each. */
  readonly headroom?: Pick<DiskHeadroom, "shortage" | "isFlushDue" | "admit">;
  /** Shared by all trees of the node; not closed here. Closing it first cuts a running merge short. */
  readonly executor: CompactionExecutor;
  /** Called with a failure that the process must end for. */
  onFatal(error: unknown): void;
}

/** One tree. */
export interface Tree extends EngineConfig {
  /** Replaced by `Engine.setVacuumOptions`. */
  options: TreeOptions;
  readonly readPolicy: ReadPolicy;
  readonly files: TreeFiles;
  readonly memtables: Memtables;
  readonly counters: EngineCounters;
  readonly lifecycle: Lifecycle;
}

/**
 * Opens a tree; makes an empty one if there is none.
 *
 * @throws {StorageError} `corruption`, `unsupported_format`, `disk_full`, `io`, `sync_failed`.
 */
export async function openTree(config: EngineConfig): Promise<Tree> {
  const { readPolicy = new ReadPolicy(config.clock) } = config;
  const files = await recoverTree({ ...config, readPolicy });
  const sizeBytes = files.tables.reduce((sum, { meta }) => sum + meta.sizeBytes, 0);
  if (sizeBytes >= warmUpSizeBytesMin && config.isReadOnly !== true) config.executor.warmUp?.();
  const { memtableSizeBytesMax, level1SizeBytesMax } = config.options;
  return {
    ...config,
    readPolicy,
    files,
    memtables: new Memtables({
      applied: files.applied,
      sizeBytesMax: memtableSizeBytesMax,
      // Every merge rewrites a tree that fits into level 1, so reads must not cause flushes there.
      readBytesMax: Math.max(4 * memtableSizeBytesMax, level1SizeBytesMax),
      budget: config.memory,
    }),
    counters: new EngineCounters(),
    lifecycle: new Lifecycle(config.memory.anyTree),
  };
}

/** Events since the engine was opened. Metrics are named after the fields. */
export class EngineCounters {
  /** Memtables that became sstables, and bytes of those. */
  flushCount = 0;
  flushedBytes = 0;
  /** Writes that were slowed or stopped, and how long they waited together. */
  stallCount = 0;
  stallMs = 0;
  /** Merges, and bytes of the tables they read and wrote. */
  compactionCount = 0;
  compactionReadBytes = 0;
  compactionWrittenBytes = 0;
  /** Tables that went a level down unread. */
  movedCount = 0;
  /** Tables that were removed unread, because all their entries were dead. */
  droppedTableCount = 0;
  /** Entries that VACUUM dropped, and bytes of their keys and values. */
  droppedCount = 0;
  droppedBytes = 0;
  /** The merges among them that were for VACUUM alone, by itself or by request. */
  vacuumCount = 0;
  vacuumReadBytes = 0;
  vacuumWrittenBytes = 0;
  /** Time that those waited to keep to their limit. */
  throttledMs = 0;
}
