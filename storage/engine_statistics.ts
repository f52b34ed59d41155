/**
 * Figures of an engine for metrics and status pages.
 *
 * @module
 */
import type { Compactor } from "./compaction/compactor.ts";
import { compactionDebtBytes } from "./merge/picker.ts";
import type { DurationStatistics } from "./env/mod.ts";
import type { Horizons } from "./model/key_space.ts";
import type { TableMeta } from "./sstable/table_footer.ts";
import type { SnapshotHolder } from "./mvcc/snapshot.ts";
import type { EngineCounters, Tree } from "./lsm/tree.ts";

/** Sums over the tables of one level. */
export interface LevelStatistics {
  readonly tableCount: number;
  readonly sizeBytes: number;
  readonly entryCount: number;
  readonly tombstoneCount: number;
}

/** Figures of one engine. Metrics are named after the fields. */
export interface EngineStatistics extends Readonly<EngineCounters> {
  readonly levels: readonly LevelStatistics[];
  /** Bytes of tables and manifest, by the id of their key; `none` if they are not encrypted. */
  readonly bytesByKeyId: Readonly<Record<string, number>>;
  readonly memtableBytes: number;
  readonly memtableEntryCount: number;
  readonly frozenMemtableCount: number;
  readonly frozenMemtableBytes: number;
  /** Bytes of keys and values in all memtables, and the part of them in current versions. */
  readonly unflushedBytes: number;
  readonly unflushedLiveBytes: number;
  /** Estimated bytes of current keys and values in tables and memtables, before compression. */
  readonly logicalBytes: number;
  /** Of the block cache that all trees of the node share. */
  readonly blockCacheBytes: number;
  readonly blockCacheHitCount: number;
  readonly blockCacheMissCount: number;
  /** Estimate of superseded and dropped entries and tombstones in tables, and of records whose time is over. */
  readonly deadEntryCount: number;
  /** Bytes of keys and values of those, before compression. */
  readonly deadBytes: number;
  /** The part of those bytes that VACUUM would give back now. */
  readonly reclaimableBytes: number;
  /** Time that a change of the tree's files waited for the one before. */
  readonly installWait: DurationStatistics;
  readonly isVacuuming: boolean;
  /** Bytes that wait to be compacted. */
  readonly compactionDebtBytes: number;
  /** The oldest version that can be read. */
  readonly watermark: number;
  readonly lastVersion: number;
  readonly appliedIndex: number;
  readonly durableIndex: number;
  /** Oldest held version first. */
  readonly holders: readonly SnapshotHolder[];
}

/** Returns the figures as of now. */
export function engineStatistics(
  { files, memtables, blockCache, counters, options }: Tree,
  { compactor, holders, wanted }: {
    wanted: Horizons;
    compactor: Compactor;
    holders: readonly SnapshotHolder[];
  },
): EngineStatistics {
  const { active, frozen, frozenBytes, applied } = memtables;
  const { metas } = files;
  // User entries are dead once superseded, although somebody may still read them.
  const horizons = { ...applied.horizons, rules: [], userVersion: Number.MAX_SAFE_INTEGER };
  const dead = compactor.survey.estimateDead(metas.flat(), horizons);
  const unflushedLiveBytes = memtables.all.reduce((sum, { liveBytes }) => sum + liveBytes, 0);
  const flushedBytes = metas.flat().reduce((sum, { payloadBytes }) => sum + payloadBytes, 0);
  return {
    ...counters,
    levels: metas.map(levelStatistics),
    bytesByKeyId: files.bytesByKeyId,
    memtableBytes: active.sizeBytes,
    memtableEntryCount: active.entryCount,
    frozenMemtableCount: frozen.length,
    frozenMemtableBytes: frozenBytes,
    unflushedBytes: memtables.all.reduce((sum, { payloadBytes }) => sum + payloadBytes, 0),
    unflushedLiveBytes,
    logicalBytes: Math.max(0, Math.round(flushedBytes - dead.sizeBytes)) + unflushedLiveBytes,
    blockCacheBytes: blockCache.sizeBytes,
    blockCacheHitCount: blockCache.hitCount,
    blockCacheMissCount: blockCache.missCount,
    deadEntryCount: Math.round(dead.entryCount),
    deadBytes: Math.round(dead.sizeBytes),
    reclaimableBytes: compactor.reclaimableBytes(wanted, "applied"),
    installWait: files.installWaits.statistics(),
    isVacuuming: compactor.isVacuuming,
    compactionDebtBytes: compactionDebtBytes(metas, options),
    watermark: applied.horizons.userVersion,
    lastVersion: applied.lastVersion,
    appliedIndex: applied.index,
    durableIndex: files.applied.index,
    holders,
  };
}

export function levelStatistics(tables: readonly TableMeta[]): LevelStatistics {
  const total = (field: Exclude<keyof LevelStatistics, "tableCount">) =>
    tables.reduce((sum, table) => sum + table[field], 0);
  return {
    tableCount: tables.length,
    sizeBytes: total("sizeBytes"),
    entryCount: total("entryCount"),
    tombstoneCount: total("tombstoneCount"),
  };
}
