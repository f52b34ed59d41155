/**
 * The dependencies of archiving: a configured archive, the node, and the context of the work on one timeline.
 *
 * @module
 */
import type { OffsetSample, PeerChannel } from "../../../consensus/mod.ts";
import type { Deadline, Random } from "../../../storage/env/mod.ts";
import type {
  ArchivedCluster,
  Engine,
  LifecycleRule,
  ObjectStore,
  Scratch,
} from "../../../storage/mod.ts";
import type {
  ArchiveState,
  DurableClusterState,
  EventText,
  HostedFolder,
  LocalReplica,
  MetaGroup,
  MetaProposer,
  NodeIdentity,
  PeerCalls,
  PolicyHandover,
  RemoteShards,
  ReplicaView,
  RetryScope,
  ShardLeader,
  VersionGate,
  WindowRecord,
} from "../../../sharding/backup/mod.ts";
import type { NodePolicy } from "../policy/backup_policy.ts";
import type { Coverage } from "./coverage.ts";
import type { OpenArchive } from "../abortable_store.ts";

/** A node's settings for an archive. */
export interface ArchiveSettings extends NodePolicy {
  /** The interval between log segments while keys are being written. */
  readonly everyMs: number;
  /** The bytes of log that are kept for an unavailable archive. Beyond that, the archive gets a gap. */
  readonly backlogBytesMax: number;
  /** The read limit of a base backup; 0 or absent for none. */
  readonly bytesPerSecond?: number;
  /** Evaluates a cron expression in the host's time zone. Without it, no job is scheduled by time. */
  nextTime?(cron: string, afterMs: number): number | undefined;
}

/** An archive that this node can write to. */
export interface ArchiveTarget extends ArchiveSettings {
  /** The URL without secrets and parameters, by which all nodes know the archive. */
  readonly target: string;
  /** The URL with the parameters that another cluster needs to open it. */
  readonly url?: string;
  readonly store: ObjectStore;
}

/** A shard on this node. */
export interface ArchivedShard {
  readonly groupId: number;
  readonly group: { readonly isLeader: boolean };
  readonly engine: Engine;
  readonly replica: LocalReplica;
}

/** The data that is archived. */
export interface ArchivedData {
  /** A merged view of the shards on this node. */
  readonly replica: ReplicaView;
  shards(): readonly ArchivedShard[];
  /** Reaches the shards on other nodes, once shards are placed. */
  readonly placed?: RemoteShards;
  /** The history of the offset between cluster time and the wall clocks. */
  readonly offsets?: { samples(): readonly OffsetSample[] };
}

/** The parts of a node that archiving, fencing, standbys and switchovers all use. */
export interface ClusterNode extends HostedFolder, Pick<ArchivedData, "replica"> {
  readonly identity: NodeIdentity;
  readonly random: Random;
  readonly machine: DurableClusterState;
  readonly metaGroup: MetaGroup;
  readonly channel: PeerChannel;
  readonly calls: PeerCalls;
  readonly control: MetaProposer & {
    /** Waits until this node has applied all that the meta group has committed. */
    refreshAccess(options: Deadline): Promise<void>;
    nowMicros(): number;
  };
}

/** The effective settings of a node, as far as archiving needs them (`server/node/effective_settings.ts`). */
export interface ArchivingSettings {
  readonly historyLimits: PolicyHandover["historyLimits"];
  readonly options: { readonly archiveEveryMs: number | undefined };
  onChange(names: readonly "archiveEveryMs"[], changed: () => void): () => void;
  backlogLimit(name: "archiveBacklog", own: number): number;
  candidates(name: "backupKeep" | "backupKeepFull"): readonly unknown[];
}

/** The parts of a node that its archivers and fencing use. */
export interface ArchivingNode extends ClusterNode, ArchivedData {
  /** The archives of `--archive`. */
  readonly targets: readonly ArchiveTarget[];
  /** The clusters of `--replace-cluster`. */
  readonly replacedIds?: readonly string[];
  /** This node's settings for an adopted archive. */
  readonly archiveSettings?: ArchiveSettings;
  /** Opens a store without contacting it. Absent on a node that holds no data. */
  readonly openArchive?: OpenArchive;
  /** The cluster's clock. */
  readonly time: { wallMicros(): number };
  readonly gate: VersionGate;
  /** Segments are held in memory, so a small node limits the size of new and of consolidated ones. */
  readonly segmentSizeBytesMax: number;
  readonly consolidatedSizeBytesMax: number;
  readonly settings: ArchivingSettings;
  /** Returns the bytes written to the Raft log since the node started, without the copies of splits and merges. */
  writtenBytes(): number;
  /** Returns the leaders of all shards, wherever they are. */
  leaders(): readonly ShardLeader[];
}

/** Decides whether the archivers may upload. Fencing and the standby provide it, and both are built over the archives. */
export interface UploadAuthority {
  /** Tells whether the cluster's role lets it archive. */
  ownsTimeline(): boolean;
  /** Returns a store that refuses uploads once the timeline has a successor. */
  guardUploads(target: string, store: ObjectStore): ObjectStore;
  /** Checks afresh that no standby has replaced the cluster. @throws {ArchiveError} @throws {ShardError} */
  confirmUnfenced(target: string): Promise<void>;
}

/** The context of an archiver's work on one timeline. */
export interface TimelineContext
  extends ArchivedData, Pick<ClusterNode, "clock" | "random" | "logger"> {
  readonly target: string;
  /** The archive's store. Its calls reject once `signal` is aborted, even if they hang. */
  readonly store: ObjectStore;
  /** The same store, with listings that include this archiver's latest uploads. */
  readonly consistentStore?: ObjectStore;
  readonly consistentSinceMs?: number;
  /** The timeline's folder in the archive, with a trailing "/". */
  readonly folder: string;
  /** The timeline from which the cluster was restored, or which it followed. */
  readonly source?: string;
  /** A local directory for this archive, which survives restarts. */
  readonly directory: string;
  readonly scratch: Scratch;
  readonly cluster: Pick<ArchivedCluster, "clusterId" | "partition">;
  /** Aborted when the node stops, another node becomes the archiver, or another timeline begins. */
  readonly signal: AbortSignal;
  readonly segmentSizeBytesMax?: number;
  /** Opens the archive anew from its URL and key files, as a restore would. @throws {ArchiveError} */
  reopen?(): Promise<ObjectStore>;
  /** Returns the version since which the timeline's archivers have discarded no backlog. */
  uploadedFrom?(): number;
  lifecycleRule?(): LifecycleRule | undefined;
  retryScope(): RetryScope;
  /** Returns true if no idempotency record of protocol 19 counts at a version. */
  isByPosition?(version: number): boolean;
  /** Returns a closed version that includes every acknowledged write. @throws {ShardError} */
  currentVersion(): Promise<number>;
  /** Resolves once all shards have closed a version. @throws {ShardError} */
  awaitClosed(version: number): Promise<void>;
  /** Adds an event to the cluster's event log, on a best-effort basis. */
  reportEvent(event: EventText): void;
}

/** The context of backups and other jobs, which also depend on the progress of the log. */
export interface ArchiveContext extends TimelineContext {
  readonly coverage: Coverage;
  /** The bytes of log that this archiver has uploaded. */
  readonly shippedBytes: number;
  /** Returns the archive's state, with the position of the last upload. */
  state(): ArchiveState;
  /** Returns the error of the store while the log cannot be uploaded. */
  shippingError?(): string | undefined;
  /** Commits the findings of a survey. @throws {ShardError} */
  commitWindow?(record: WindowRecord): Promise<void>;
  /** Has the current configuration written again, as a new snapshot. */
  renewConfiguration?(): void;
  /** Called after each survey. */
  onSurvey?(): void;
  /** Ships the log without delay, and resolves once it includes a version. */
  archived(version: number): Promise<void>;
}

/** Returns the newest version that any shard is known to have applied. */
export function newestAppliedVersion(
  { shards, placed }: Pick<ArchivedData, "shards" | "placed">,
): number {
  const others = placed?.others.newestVersion ?? 0;
  return Math.max(others, ...shards().map(({ replica }) => replica.lastVersion));
}

/** Tells whether the disk of any shard is known to be full. */
export function isAnyDiskFull(
  { shards, placed }: Pick<ArchivedData, "shards" | "placed">,
): boolean {
  return placed?.others.isFull === true ||
    shards().some(({ engine }) => engine.failure?.code === "disk_full");
}
