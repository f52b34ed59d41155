/**
 * The door of the sharding room: client operations on keys, and the node that serves them.
 *
 * @module
 */
export {
  archivedKeys,
  type ArchivedState,
  type ArchiveReading,
  planArchived,
  type ReadingPlan,
} from "./backup/archived_keys.ts";
export {
  type ArchivedWrite,
  findWrites,
  type FoundWrites,
  type WriteSearch,
} from "./backup/archived_writes.ts";
export {
  restoreFolder,
  type RestoreReport,
  type RestoreRequest,
} from "./backup/restored_folder.ts";
export { archivedJournal } from "./backup/archived_journal.ts";
export { pausedText } from "./backup/restored_catalog.ts";
export type { NodeId, PeerChannel } from "../consensus/mod.ts";
export { auditDirectory, groupTitle } from "./cluster/data_folder.ts";
export { readIdentity } from "./cluster/identity.ts";
export { readSeals } from "./cluster/meta_machine.ts";
export type {
  ArchiveAdmin,
  ArchiveGap,
  ArchiveJobKind,
  ArchivePhase,
  ArchiveStatus,
  JobProgress,
} from "./backup/archive_admin.ts";
export { type ArchivedConfiguration, readConfiguration } from "./backup/archived_configuration.ts";
export type { ArchiveTarget } from "./backup/archive_work.ts";
export type { BackupSchedule, NextTime } from "./backup/schedule.ts";
export {
  type AccessChange,
  accessLimits,
  type AccessState,
  type AuditSeal,
  type MadeToken,
  type Quota,
  ratesOf,
  type Right,
  type RightLevel,
  rightLevels,
} from "./cluster/access_state.ts";
export type { ArchiveState } from "./cluster/archive_state.ts";
export type { Founder } from "./cluster/founding.ts";
export {
  type AdminCommand,
  type ClusterAdmin,
  type ClusterEvent,
  type ClusterView,
  type MemberRole,
  memberRoles,
  type MemberView,
  type RecoveryView,
  shardStates,
  type ShardView,
  type Standings,
} from "./cluster/member.ts";
export type { FollowedArchive, OpenArchive, Standby, StandbyView } from "./backup/standby.ts";
export type { ShardLayout } from "./cluster/shard_layout.ts";
export { recoverQuorum, type RecoverReport } from "./cluster/recover_quorum.ts";
export {
  checkThreadCount,
  isLoneMachine,
  type MachineFolder,
  threadDirectory,
  threadName,
  threadsIn,
  tidyThread,
} from "./cluster/thread_folders.ts";
export { ShardError, type ShardErrorCode } from "./errors.ts";
export { checkDataFolder, joinedChecks, type NodeCheckReport } from "./node/check.ts";
export { sumOf } from "./node/figures.ts";
export { joinedReports } from "./node/vacuum.ts";
export { checkFolderIndexes } from "./node/index_check.ts";
export { previewRecovery, type RecoveryPreview } from "./node/recovery_preview.ts";
export {
  type IndexFigures,
  joinedIndexFigures,
  type ReplicaIndexFigures,
} from "./node/index_figures.ts";
export { type EncryptionView, Node, type VacuumRequest } from "./node/node.ts";
export type { NodeClusterConfig } from "./node/opening.ts";
export { type AbandonedSpan, isAbandoned } from "./shard/abandoned_span.ts";
export { contentTypeU64, contentTypeV8 } from "./shard/commands/kv_number.ts";
export { hasNumber, type Mutation } from "./shard/commands/mutation.ts";
export type { Check } from "./shard/commands/transaction.ts";
export { hashCount } from "./shard/shard_map.ts";
export type { ShardBytes } from "./node/prefix_bytes.ts";
export { footprint } from "./shard/command.ts";
export { commandOfOperation } from "./shard/database_batch.ts";
export type {
  BatchOperation,
  BatchOperationResult,
  Command,
  CommandResult,
  Condition,
  Database,
  Freshness,
  GetResult,
  Holder,
  HoldOptions,
  KeyHistory,
  KeyRange,
  KeyVersion,
  NewValue,
  QueryOptions,
  QueryResult,
  RequestIdentity,
  RetentionRuleView,
  RetentionTerm,
  RetentionView,
  ScanResult,
  SnapshotHold,
  SnapshotHolder,
  StoredEntry,
  StoredValue,
  Watch,
  WatchBatch,
  WatchEvent,
  WatchRequest,
} from "./shard/database.ts";
export { type WatchOptions, watchOptionsDefault } from "./shard/watch/queue.ts";
export { type Declaration, findIndex } from "./shard/declarations.ts";
export { isUncertain } from "./shard/failures.ts";
export { untilReplaced } from "./shard/group_calls.ts";
export { type IndexCheckReport, joinedIndexChecks } from "./shard/index/check.ts";
export { prefixRange, treeRange, userKeyOf } from "./shard/key_codec.ts";
export { partitionsOf } from "./shard/local_partitions.ts";
export { pause } from "./shard/pause.ts";
export { helpfulIndex } from "./shard/query/advice.ts";
export {
  bytesOfText,
  type Scalar,
  utf8Text,
  type ValueForm,
  valueForm,
} from "./shard/query/fields.ts";
export { commonSpans, keySpansOf } from "./shard/query/key_spans.ts";
export {
  fieldText,
  indexFieldsText,
  parseCondition,
  parseField,
  parseIndexFields,
  parseOrder,
  parseSelection,
  type Query,
  QuerySyntaxError,
} from "./shard/query/language.ts";
export { isUnder } from "./shard/query/path.ts";
export type { Estimate } from "./shard/query/planner.ts";
export { restOf } from "./shard/query/run.ts";
export { groupCountMax } from "./shard/query/step.ts";
export { jsonDepthMax, jsonOfV8, v8OfJson } from "./shard/query/v8_values.ts";
export type { Analysis } from "./shard/statistics/sampler.ts";
export {
  type FieldStatistics,
  fieldTypes,
  type PrefixStatistics,
} from "./shard/statistics/summary.ts";
export { rulePrefixSizeBytesMax } from "./shard/retention_rules.ts";
export { type CallEffect, retry } from "./shard/retry.ts";
export { ShardMap } from "./shard/shard_map.ts";
export {
  ArchiveError,
  archiveKeyIdOf,
  type Catalog,
  checkStore,
  type DeclaredIndex,
  deletePoint,
  dropPast,
  expireArchive,
  FolderStore,
  getPoint,
  isArchiveName,
  keepMoment,
  type KnownManifests,
  type LocalPartition,
  localPartitionEndMs,
  localPartitionNamed,
  type ObjectStore,
  openScratch,
  type Partitioning,
  partitionUnits,
  pasts,
  points,
  probeRestore,
  putPoint,
  type RestorePoint,
  S3Store,
  type Scratch,
  SealedStore,
  selectPendingLogs,
  type Span,
  surveyArchive,
  type SurveyedBackup,
  type SurveyedPast,
  unrelatedTimelines,
  type VacuumReport,
  verifyArchive,
  versionMax,
  withoutForeignObjects,
  withPendingLog,
  withSelectedLogs,
} from "../storage/mod.ts";
export {
  type LinkAdmin,
  type LinkCaller,
  type LinkCheck,
  type LinkDirection,
  LinkError,
  type LinkPeer,
  type LinksView,
  type LinkView,
  type LinkWish,
} from "./links/link_admin.ts";
export type { LinksConfig } from "./links/links.ts";
export { withoutToken } from "./links/message.ts";
export { changedPolicies, policyLimits, type PolicyWish } from "./links/policies.ts";
export {
  type Conflict,
  type ConflictName,
  type ConflictSide,
  joinedPages,
} from "./shard/link/conflicts.ts";
export { type ConflictPolicy, linksOf, unnamedLinks } from "./shard/link/settings.ts";
