/**
 * An archive as a node is given it, and what a job on it gets while this node is its archiver.
 *
 * @module
 */
import type { OffsetSample } from "../../../consensus/mod.ts";
import type { Clock, Logger, Random } from "../../../storage/env/mod.ts";
import type { ArchivedCluster, Engine, ObjectStore, Scratch } from "../../../storage/mod.ts";
import type {
  ArchiveState,
  EventText,
  LocalReplica,
  RemoteShards,
  ReplicaView,
} from "../../../sharding/backup/mod.ts";
import type { BackupSchedule } from "./schedule.ts";

/** An archive that a node may work for. */
export interface ArchiveTarget {
  /** Its URL without secrets and parameters: the same on all nodes. */
  readonly target: string;
  /** The URL with which another cluster opens it, if that needs parameters. */
  readonly url?: string;
  readonly store: ObjectStore;
  /** Time between two pieces of the log while keys are written, up to a minute. */
  readonly everyMs: number;
  /** Bytes that may be written while the archive takes none. Then a part of the log is let go. */
  readonly backlogBytesMax: number;
  readonly schedule: BackupSchedule;
}

/** A shard on this node. */
export interface ArchivedShard {
  readonly groupId: number;
  readonly group: { readonly isLeader: boolean };
  readonly engine: Engine;
  readonly replica: LocalReplica;
}

/** The means of a job on an archive. They are for one past: another one brings new means. */
export interface ArchiveContext {
  readonly target: string;
  /** Its calls reject once `signal` is aborted, whatever the store does. */
  readonly store: ObjectStore;
  /** The folder of the past, with a "/" at its end. */
  readonly folder: string;
  /** The timeline from which the cluster was restored, or which it followed. */
  readonly source?: string;
  /** A folder for this archive in the data folder. What is in it stays over restarts. */
  readonly directory: string;
  /** Emptied at each start. */
  readonly scratch: Scratch;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** The data of all shards on this node. */
  readonly replica: ReplicaView;
  /** Returns the shards on this node as they are now, in order. */
  shards(): readonly ArchivedShard[];
  /** The way to all shards, once they are placed. */
  readonly placed?: RemoteShards;
  /** The history of the offset between cluster time and the wall clocks. */
  readonly offsets?: { samples(): readonly OffsetSample[] };
  readonly cluster: Pick<ArchivedCluster, "clusterId" | "partition">;
  /** Bytes of log pieces put since this node became the archiver. */
  readonly shippedBytes: number;
  /** Aborted when the node stops, another one is the archiver, or another past begins. */
  readonly signal: AbortSignal;
  /** Returns the state of the archive as this node knows it now. */
  state(): ArchiveState;
  /** Returns a version of now, once all shards have closed it here. @throws {ShardError} */
  currentVersion(): Promise<number>;
  /** Resolves once all shards have closed a version here. @throws {ShardError} */
  awaitClosed(version: number): Promise<void>;
  /** Has the log shipped at once. Resolves when all up to a version is in the archive. */
  archived(version: number): Promise<void>;
  /**
   * Tells whether a full backup, with the log behind it, leads to now. If not, one is due: in a new past, and
   * behind a gap. @throws {ArchiveError}
   */
  isProtected(): Promise<boolean>;
  /** Writes an event for operators, if the meta group takes it. */
  reportEvent(event: EventText): void;
}

/** Returns the newest version that any shard is known to have applied. */
export function newestAppliedVersion(
  { shards, placed }: Pick<ArchiveContext, "shards" | "placed">,
): number {
  const others = placed?.others.newestVersion ?? 0;
  return Math.max(others, ...shards().map(({ replica }) => replica.lastVersion));
}

/** Tells whether the disk of any shard is known to be full. */
export function isAnyDiskFull(
  { shards, placed }: Pick<ArchiveContext, "shards" | "placed">,
): boolean {
  return placed?.others.isFull === true ||
    shards().some(({ engine }) => engine.failure?.code === "disk_full");
}
