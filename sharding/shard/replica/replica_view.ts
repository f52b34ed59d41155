/**
 * The data on a node as readers see it: one replica, or those of all shards as one.
 *
 * @module
 */
import type { Catalog, Horizons, SnapshotHolder as TreeHolder } from "../../../storage/mod.ts";
import type { LinkedSite } from "../conflicts/site.ts";
import type { AbandonedSpan } from "../model/abandoned_span.ts";
import type { HoldOptions, SnapshotHold, SnapshotHolder } from "../api/database.ts";
import type { ArchivePosition } from "./horizon_drawing.ts";
import type { KeyRange } from "../model/key_codec.ts";
import type { ReadStore } from "../model/replica_store.ts";
import type { Sample } from "../statistics/sample.ts";

/** A replica, or the replicas of all shards on a node. */
export interface ReplicaView {
  /** The tree, or all trees merged. */
  readonly store: ReadStore;
  /** Nothing changes at or below it any more. */
  readonly closedVersion: number;
  /** The time as versions have it, on this node. */
  readonly versionNow: number;
  /** The oldest version that may be read if no rule says otherwise. */
  readonly watermark: number;
  /** Retention of keys without a rule, in microseconds of versions. */
  readonly retentionMicros: number;
  /** The horizons, drawn and perhaps not applied yet. */
  readonly horizons: Horizons;
  /** The versions that a restore has given up, if there was one. */
  readonly abandoned: AbandonedSpan | undefined;
  /** The name of the cluster in its links, if it has ever had one. */
  readonly site?: LinkedSite;
  /** True while the cluster follows an archive. The closed version is then the last one that is whole. */
  readonly isFollowing: boolean;
  /** True if the data here is that of a standby, or so new that the cluster may have become one since. */
  readonly mayFollow?: boolean;
  /** Holds on the data, oldest version first. */
  readonly holders: readonly TreeHolder[];
  /** The archives of the cluster, which keep what they lack. */
  readonly archives: readonly ArchivePosition[];
  /** Returns the catalog of the shard of a key, if that is on this node. Far cheaper than `horizons`. */
  catalogOf?(key: string): Catalog | undefined;
  /** Returns the best sample of a range for each shard that may have keys of it; undefined while one has none. */
  samplesOf(range: KeyRange): readonly Sample[] | undefined;
  /** Holds a version for a reader: the closed one, unless one is given. @throws {ShardError} */
  hold(holder: SnapshotHolder, options?: HoldOptions): SnapshotHold;
  /** Ends a hold. Returns false if there is none of that id. */
  endHold(id: number): boolean;
  /** Notes that a query reads through the index of a version. Only this node remembers it, until it stops. */
  recordIndexUse(indexVersion: number): void;
}
