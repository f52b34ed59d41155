/**
 * The interface through which `server/backup/` uses the database. `deno lint` rejects its imports of any other file
 * of `sharding/`.
 *
 * Backup decides what is archived, restored or replayed, and when. The other files of this folder know how shards
 * store and serve the data; they never call an object store. The node passes its running parts to backup as the
 * narrow types that are declared here.
 *
 * If backup needs more, add an operation to this folder instead of exporting the internals that it is made of.
 * Code that the command line loads at startup may import only types from here.
 *
 * @module
 */
import type { Membership } from "../../consensus/mod.ts";
import type { MetaState } from "../cluster/state/meta_state.ts";
import type { VersionGiver } from "../shard/replica/given_versions.ts";
import type { Leader } from "../shard/replica/leader.ts";
import type { ReplicaView } from "../shard/replica/replica_view.ts";
import type { GroupCalls, GroupView } from "../shard/rpc/group_calls.ts";
import type { PlacedData } from "./placed_data.ts";

// Replicated state. Backup reads it on any node, and changes it by proposing a `MetaCommand`.

/** The state of the meta group, as far as this node has applied it. */
export interface ClusterState {
  readonly state: MetaState;
  /** Registers a listener. It may be called inside the apply loop. */
  observe(changed: () => void): void;
}

/** The state together with its checkpoint, which is all that a node knows directly after a restart. */
export interface DurableClusterState extends ClusterState {
  readonly durableState: MetaState;
  /** Writes a checkpoint. */
  flush(): Promise<void>;
}

export {
  applyMeta,
  clusterIdsOf,
  type EventText,
  memberOfId,
  type MetaCommand,
  type MetaState,
  restoredMetaState,
  sourceTimeline,
  wasRestored,
} from "../cluster/state/meta_state.ts";
export { detailsOf } from "../cluster/state/event_details.ts";
export {
  archiveOf,
  type ArchiveState,
  type BackupPolicy,
  continuing,
  type PolicyField,
  type PolicyHandover,
  type StoredPolicy,
  timelinesOf,
  type UncoveredDamage,
  type WindowRecord,
} from "../cluster/state/archive_state.ts";
export * from "../cluster/state/cluster_role.ts";
export {
  endText,
  endWarningsOf,
  type FollowRequest,
  type NewTimeline,
  type PromotionDecision,
  type PromotionRequest,
  type ReplayTarget,
  replayTermsOf,
  type StandbyState,
} from "../cluster/state/standby_state.ts";
export {
  beingPromoted,
  defaultTarget,
  notStandby,
  type StandbyControlChange,
} from "../cluster/state/standby_control.ts";
export {
  lastSwitchoverId,
  type NextTimeline,
  switchoverObstacle,
} from "../cluster/state/role_transitions.ts";
export type {
  SwitchoverChange,
  SwitchoverState,
  SwitchoverTarget,
} from "../cluster/state/switchover_state.ts";
export type { Failover, FencingChange, FoundPromotion } from "../cluster/state/fencing_state.ts";
export { type RetryScope, retryScopeId, retryScopeOf } from "../cluster/state/retry_scope.ts";
export { emptyAccess, isNamingKey, tokenCountMax } from "../cluster/state/access_state.ts";
export type { TokenChange, TokenTable } from "../cluster/state/token_table.ts";
export type { MadeToken, TokenLimit } from "../cluster/state/made_token.ts";
export { mergedRetirements, type RetiredToken } from "../cluster/state/retired_tokens.ts";
export * from "../cluster/state/imported_configuration.ts";
export { knownMembers, type MetaProposer } from "../cluster/parts.ts";

// Members: calls to them, and the cluster's version.

/** This node's view of the meta group's leader and voters. */
export interface MetaGroup extends GroupView {
  readonly membership: Membership;
}

/** Serves and sends calls between members. `retry` repeats an attempt across elections. */
export type PeerCalls = Pick<
  GroupCalls,
  "handle" | "atNode" | "atLeader" | "atLeaderOnce" | "retry"
>;

export {
  type AdminOutcome,
  type ClusterSettings,
  type Member,
  refused,
} from "../cluster/state/member.ts";
export { machineOf } from "../cluster/state/machines.ts";
export { type GroupView, jsonKind } from "../shard/rpc/group_calls.ts";
export { clusterVersion } from "../cluster/cluster_version.ts";

// Archiving: reading the log, the tables and the hash of all shards at one version.

/** Closes versions. Nothing can commit at or below a closed version. */
export interface VersionGate {
  /** Returns a closed version that includes every acknowledged write. */
  version(options: { readonly deadlineMs: number }): number | Promise<number>;
  /** Resolves once all shards have closed a version. */
  reach(version: number, options: { readonly deadlineMs: number }): Promise<void>;
}

/** The replica of one shard on this node. */
export interface LocalReplica
  extends Pick<ReplicaView, "store" | "hold" | "closedVersion" | "horizons"> {
  /** The newest version that the replica has applied. */
  readonly lastVersion: number;
}

/** Access to placed shards, of which this node may have no replica. */
export type RemoteShards = Pick<PlacedData, "isPlaced" | "reads" | "others" | "pinTables">;

export type { ReplicaView } from "../shard/replica/replica_view.ts";
export {
  cutPart,
  isEmptyPart,
  type LogPart,
  type LogReadOptions,
  readLog,
  shareWithin,
  shippingSlices,
} from "./log_reader.ts";
export { changesOfTrees, pinForBackup, takeSnapshots } from "./tree_snapshots.ts";
export type { LeasedTables } from "./placed_data.ts";
export { hashCluster, hashFolder } from "./cluster_hash.ts";
export { type StateHash, StateSum } from "../shard/maintenance/state_hash.ts";
export { dataGroupId, idsOf } from "../cluster/state/shards_state.ts";

// Pausing and fencing writes.

/** Commits a command, such as a write fence, in one shard. */
export type ShardLeader = Pick<Leader, "runStep">;

export { offerOf } from "../router/transaction_steps.ts";
export { runWhenAdmitted } from "./shard_command.ts";
export { commitWriteFence } from "./write_fences.ts";
export { readOnlyError, type WriteFence } from "../shard/model/write_fence.ts";
export {
  type AppliedResult,
  type CommandResult,
  newestCommittedVersion,
} from "../shard/model/command_result.ts";

// Replay: importing archived writes into the shards of a standby.

/** Issues the versions of a cluster with several shards. Replay keeps them above the imported ones. */
export type VersionOracle = Pick<VersionGiver, "draw">;

export { type FollowingShard, shardCallMsMax, type StandbyShard } from "./following_shard.ts";
export { isFollowing } from "../shard/commands/following.ts";
export { importedName, type ImportedWrite, type ImportEnd } from "../shard/commands/import.ts";
export { ImportFeed, replayOffer, type StepSpan } from "./import_feed.ts";
export { ReplayedChanges } from "./replayed_changes.ts";
export type { EntryBatch, ReplayedData } from "./replayed_data.ts";
export { claimWrites, StandbyIndexes } from "./standby_indexes.ts";
export { type PartitionKeyRule, ShardMap } from "../shard/model/shard_map.ts";
export { type RetentionTerm, termOf } from "../shard/model/retention_rules.ts";

// The catalog: indexes, partition rules and links as of a recovery target.

export { archivedDeclarations } from "./archived_declarations.ts";
export { indexWarnings, pausedRuleWarning, RestoredCatalog } from "./restored_catalog.ts";
export { enforcedIndexes, unbuiltIndexes } from "../shard/indexes/replayed_catalog.ts";
export {
  catalogOf,
  type Keeping,
  keepingsAt,
  restoredJournal,
  shortened,
} from "../shard/model/catalog_journal.ts";
export { isBeingBuilt } from "../shard/model/declarations.ts";
export { type Links, linksOf, mayRenew, withNewPast } from "../shard/conflicts/settings.ts";

// Restore: creating the data directory of a new cluster.

export { isRestoring, removeUnfinished, restoreScratchName } from "./restore_directory.ts";
export {
  dataGroupIds,
  groupDirectory,
  type HostedFolder,
  lockDataFolder,
  logDirectory,
  makeFolders,
  metaGroupId,
} from "../cluster/directory/data_folder.ts";
export {
  loneIdentity,
  type NodeIdentity,
  restoreMarkName,
  writeIdentity,
  writeText,
} from "../cluster/directory/identity.ts";
export { MetaMachine } from "../cluster/directory/meta_machine.ts";
export { layoutFrom, type ShardLayout } from "../cluster/state/shard_layout.ts";
export type { AbandonedSpan } from "../shard/model/abandoned_span.ts";
export { encodeMachineState } from "../shard/replica/machine_state.ts";
export { expiryTreeKey } from "../shard/model/expiry_index.ts";

// Codecs. An archive stores keys and values as the shards do.

export {
  carriedKeyOf,
  type KeyRange,
  prefixRange,
  treeKeyOf,
  treeRange,
  userKeyOf,
} from "../shard/model/key_codec.ts";
export { contains } from "../shard/commands/range_check.ts";
export {
  decodeTombstone,
  decodeValue,
  encodeTombstone,
  expiryFlag,
  leaseOf,
  TombstoneCause,
  valueBodyStart,
  valueExpiry,
  valueWriter,
  withLaterExpiry,
} from "../shard/model/value.ts";
export {
  type Attribution,
  attributionOf,
  originTimeOf,
  unknownAttribution,
} from "../shard/model/origin.ts";
export type { StoredEntry } from "../shard/api/database.ts";
export { isBatchRecordKey } from "../shard/model/batch_record.ts";
export { isClientRecord, requestTreeKey, unpackRecord } from "../shard/model/request_memory.ts";

// Errors and cancellation.

export { ShardError } from "../shard/model/errors.ts";
export { answerMsMax, hasCode } from "../shard/model/failures.ts";
export { pause, unlessAborted, untilStopped } from "../shard/model/pause.ts";
export type { Refusal } from "../cluster/state/shards_state.ts";
export type { ChangeSpan } from "../shard/model/change_record.ts";
export { roleFlagsOf } from "../shard/model/item_role.ts";
export { legacyRetryMicros } from "../shard/writes/batch_numbering.ts";
export { changesBetween } from "../cluster/state/prefix_list.ts";
export { isSameQuota } from "../cluster/state/quota_state.ts";
export type { ConfigurationImport } from "../cluster/state/imported_configuration.ts";
