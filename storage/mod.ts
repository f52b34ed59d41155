/**
 * The door of the storage room: one replica's data on one disk.
 *
 * Two folders have doors of their own: `env/mod.ts` (clock, disk, random numbers, logger) and
 * `log/mod.ts` (frames of log files).
 *
 * @module
 */
export * from "./definitions.ts";
export { type AppliedState, decodeHorizons, encodeHorizons } from "./mvcc/applied_state.ts";
export { dueOf } from "./mvcc/expiry.ts";
export * from "./archive/archive_route.ts";
export * from "./archive/history.ts";
export * from "./archive/restore_points.ts";
export * from "./archive/successors.ts";
export {
  type CatalogChanges,
  changesWithin,
  mergeCatalogChanges,
} from "./archive/catalog_changes.ts";
export { isArchiveName, withoutForeignObjects } from "./archive/archive_layout.ts";
export { probeRestore } from "./archive/restore_probe.ts";
export { LogConsolidator } from "./archive/consolidation.ts";
export { takeIncrementalBackup } from "./archive/incremental_backup.ts";
export * from "./archive/tree_builder.ts";
export * from "./archive/inventory.ts";
export { reconcileCopy, withCopies } from "./archive/metadata_copies.ts";
export { readingCopies } from "./archive/reading_copies.ts";
export { copyName, isCopied } from "./archive/metadata_object.ts";
export { compareCopies } from "./archive/lost_metadata.ts";
export { renewMetadata } from "./archive/lifecycle_rules.ts";
export * from "./archive/damage_notices.ts";
export * from "./archive/deletion_notices.ts";
export { dropTimeline } from "./archive/timeline_objects.ts";
export { expireTimelines } from "./archive/expire.ts";
export {
  getPromotion,
  type PromotionRecord,
  putPromotion,
  takeoversOf,
} from "./archive/promotion_records.ts";
export {
  putStandbyPosition,
  type RegisteredStandby,
  registeredStandbys,
  registrationNames,
  silenceMicrosMax,
} from "./archive/standby_positions.ts";
export { FolderStore } from "./archive/folder_store.ts";
export { type FetchedSegment, fetchSegment } from "./archive/fetched_segment.ts";
export { CopyPacer } from "./archive/copy_pacer.ts";
export * from "./archive/pinned_tables.ts";
export * from "./model/own_files.ts";
export {
  type ArchivedCluster,
  type ArchivedTable,
  type Backup,
  oldestVersionOf,
} from "./archive/manifest.ts";
export { createLongTermBackup } from "./archive/long_term_backup.ts";
export * from "./archive/object_store.ts";
export * from "./archive/primary_probe.ts";
export * from "./archive/timeline.ts";
export { getMetadata, putMetadata } from "./archive/metadata_object.ts";
export {
  findRoute,
  isBaseBackup,
  newestEndOf,
  type Segment,
  segmentEnd,
  segmentName,
  segmentsIn,
  versionName,
} from "./archive/segment.ts";
export { EntrySorter, type SortedEntry } from "./archive/entry_sorter.ts";
export { mergeIdempotencyRecords, SegmentMerge } from "./archive/segment_merge.ts";
export { type SegmentWrite, writeLogSegment } from "./archive/log_segment.ts";
export * from "./archive/configuration_objects.ts";
export * from "./archive/pending_log.ts";
export { inParallel } from "./archive/in_parallel.ts";
export {
  covers,
  gapsOf,
  restorableSpansOf,
  type Span,
  uncoveredParts,
  unionOf,
} from "./archive/restorable_spans.ts";
export { Trash } from "./model/trash.ts";
export { openScratch, type Scratch } from "./archive/scratch.ts";
export { EncryptedStore } from "./archive/encrypted_store.ts";
export { checkStore, type Duty, probeAccess } from "./archive/store_check.ts";
export { type AsOfOptions, type LaterChanges, readArchiveAsOf } from "./archive/archive_as_of.ts";
export * from "./archive/restore_traces.ts";
export { S3Store } from "./archive/store_s3_deno.ts";
export { Lineage, predecessorOf } from "./archive/lineage.ts";
export { checkObject, verifyArchive, verifySegment } from "./archive/verify.ts";
export { type CheckProblem, type CheckProgress, type CheckReport, checkTree } from "./lsm/check.ts";
export { type CompactionExecutor, InlineCompactionExecutor } from "./merge/executor.ts";
export { WorkerCompactionExecutor } from "./compaction/executor_worker.ts";
export type { VacuumOutcome, VacuumProgress } from "./compaction/vacuum.ts";
export { bloatOf, type VacuumFigures, type VacuumReport } from "./compaction/vacuum_report.ts";
export * from "./model/catalog.ts";
export { type Cursor, EntryKind, type FoundEntry, versionMax } from "./model/cursor.ts";
export { Engine } from "./engine.ts";
export type { EngineSnapshot } from "./transfer/engine_snapshot.ts";
export type { EngineStatistics } from "./engine_statistics.ts";
export {
  asStorageError,
  isCorruption,
  StorageError,
  type StorageErrorCode,
} from "./model/errors.ts";
export {
  carriedKeys,
  changeSpace,
  claimSpace,
  expirySpace,
  type Horizons,
  indexedKeyOf,
  indexPrefix,
  indexSpace,
  isLeaseKey,
  keyOfOwner,
  leaseKeyOf,
  lockSpace,
  requestKeys,
  requestMemoryMicros,
  requestSpace,
  type RetentionRule,
  userTreeKey,
} from "./model/key_space.ts";
export { BlockCache } from "./cache/block_cache.ts";
export { type LoadSteps, runLoadSteps } from "./reads/point_reads.ts";
export { mapReads, readWithoutBlocking } from "./reads/read_ahead.ts";
export { ReadTask, type Upcoming } from "./reads/read_task.ts";
export { type CachedView, type KeyGet, tryGet, tryGets, tryRead } from "./reads/short_reads.ts";
export type { VisibleRange } from "./reads/visible_cursor.ts";
export { ReadPolicy } from "./cache/read_policy.ts";
export { DiskHeadroom } from "./lsm/disk_headroom.ts";
export type { RewriteKind } from "./lsm/headroom_allowance.ts";
export type { RangeUsage, UsageRequest } from "./lsm/range_usage.ts";
export type { WriteObserver } from "./memtable/memtables.ts";
export { MemoryBudget } from "./memtable/memory_budget.ts";
export { dropsOf, dropsOver, hiddenThrough, isPassed, standingDrops } from "./mvcc/drops.ts";
export * from "./mvcc/floors.ts";
export * from "./mvcc/rule_scopes.ts";
export {
  countStart,
  horizonOf,
  horizonOver,
  isDeclared,
  largestHorizon,
  nextWatermark,
  noHorizons,
  ruleHorizonOf,
  ruleOf,
  rulesIn,
  touchesPrefix,
  withPrefixOf,
} from "./mvcc/retention.ts";
export type { SnapshotHolder } from "./mvcc/snapshot.ts";
export * from "./mvcc/version_clock.ts";
export { type TreeOptions, treeOptions, type VacuumOptions } from "./model/options.ts";
export * from "./model/partition.ts";
export * from "./model/index_patterns.ts";
export * from "./model/prefix_pattern.ts";
export type { ContentEntry, ContentRequest } from "./mvcc/range_content.ts";
export { type RangeSize, sumOfSizes } from "./reads/range_size.ts";
export { checkTreeKeys, readAppliedState } from "./lsm/recovery.ts";
export type { TableRepairOutcome } from "./transfer/table_repair.ts";
export { type EngineConfig, EngineCounters } from "./lsm/tree.ts";
export { writeOverheadBytes, type WriteTally } from "./memtable/memtables.ts";
export type { SampleSink } from "./lsm/sampling.ts";
