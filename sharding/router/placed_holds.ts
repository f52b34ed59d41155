/**
 * The placed shards of a cluster as one replica without data: their versions, and the holds of this node.
 *
 * A hold lies in no tree. The node tells all others its oldest one (`neighbours.ts`), and their leaders keep it as
 * they keep that of a follower. If VACUUM has passed it all the same, the holder refuses the read.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import {
  horizonOver,
  type Horizons,
  type SnapshotHolder as TreeHolder,
} from "../../storage/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import { type LinkedSite, newerSite } from "../shard/conflicts/site.ts";
import type { AbandonedSpan } from "../shard/model/abandoned_span.ts";
import type { HoldOptions, KeyRange, SnapshotHold, SnapshotHolder } from "../shard/api/database.ts";
import { resharding } from "../shard/model/failures.ts";
import type { ArchivedLog, ArchivePosition } from "../shard/replica/horizon_drawing.ts";
import { treeRange } from "../shard/model/key_codec.ts";
import type { ReadStore } from "../shard/model/replica_store.ts";
import type { ReplicaView } from "../shard/replica/replica_view.ts";
import { mergedHorizons } from "./merged_replica.ts";
import type { PlacedShard } from "./placed_shard.ts";

/** Dependencies of {@linkcode PlacedHolds}. */
export interface PlacedHoldsConfig {
  readonly clock: Clock;
  retentionMicros(): number;
  readonly archived: ArchivedLog;
  /** Returns the shards that may have keys of a range. */
  shardsOf(
    range: KeyRange,
  ): readonly (Pick<PlacedShard, "closedVersion" | "horizons" | "abandoned"> & {
    readonly site?: LinkedSite;
  })[];
  /** Returns this node's replicas. Its own work, such as a backup or a check, pins versions directly in them. */
  locals(): readonly Pick<ReplicaView, "holders" | "endHold">[];
  versionNow(): number;
  /** The shards that follow an archive. */
  readonly following: { readonly size: number };
}

const elsewhere = (): never => {
  throw resharding();
};

/** A {@linkcode ReplicaView} of all placed shards. */
export class PlacedHolds implements ReplicaView {
  /** Only who began to read before the shards were placed comes here, and begins again. */
  readonly store: ReadStore = {
    get: elsewhere,
    entry: elsewhere,
    versions: elsewhere,
    cursor: elsewhere,
    sizeOf: elsewhere,
  };
  readonly #config: PlacedHoldsConfig;
  readonly #holds = new Map<number, { readonly holder: TreeHolder; end(): void }>();
  /** The numbers under which the pins of local replicas are listed. */
  readonly #localIds = new WeakMap<TreeHolder, number>();
  #lastId = 0;
  #heldVersion = Infinity;

  constructor(config: PlacedHoldsConfig) {
    this.#config = config;
  }

  get isFollowing(): boolean {
    return this.#config.following.size > 0;
  }

  get closedVersion(): number {
    return closedOf(this.#config.shardsOf({}));
  }

  /** Returns the closed version of the shards of a range. */
  closedOver(range: KeyRange): number {
    return closedOf(this.#config.shardsOf(range));
  }

  get versionNow(): number {
    return this.#config.versionNow();
  }

  get watermark(): number {
    return Math.max(...this.#config.shardsOf({}).map(({ horizons }) => horizons.userVersion));
  }

  get retentionMicros(): number {
    return this.#config.retentionMicros();
  }

  get horizons(): Horizons {
    return mergedHorizons(this.#config.shardsOf({}).map(({ horizons }) => horizons));
  }

  get abandoned(): AbandonedSpan | undefined {
    return this.#config.shardsOf({}).find(({ abandoned }) => abandoned !== undefined)?.abandoned;
  }

  get site(): LinkedSite | undefined {
    let newest: LinkedSite | undefined;
    for (const { site } of this.#config.shardsOf({})) newest = newerSite(newest, site);
    return newest;
  }

  get holders(): readonly TreeHolder[] {
    const local = this.#config.locals().flatMap(({ holders }) => holders).map((holder) => ({
      ...holder,
      id: this.#localIds.getOrInsertComputed(holder, () => ++this.#lastId),
    }));
    return [...this.#holds.values().map(({ holder }) => holder), ...local]
      .sort((left, right) => left.version - right.version);
  }

  get archives(): readonly ArchivePosition[] {
    return this.#config.archived.archives;
  }

  /** No hold of this node lies below it; `Infinity` if there was none at the last `review`, and none since. */
  get heldVersion(): number {
    return this.#heldVersion;
  }

  /** Each holder plans for itself. */
  samplesOf(): undefined {
    return undefined;
  }

  /** Finds the oldest hold anew. */
  review(): void {
    this.#heldVersion = this.#holds.values()
      .reduce((oldest, { holder }) => Math.min(oldest, holder.version), Infinity);
  }

  hold({ kind, owner }: SnapshotHolder, options: HoldOptions = {}): SnapshotHold {
    const ranges = options.keys?.map((key) => ({ start: key, end: `${key}\0` })) ??
      [options.range ?? {}];
    const shards = [...new Set(ranges.flatMap((range) => this.#config.shardsOf(range)))];
    const closedVersion = closedOf(shards);
    const { version = closedVersion, readsChanges, onEnded } = options;
    if (version > closedVersion && options.isEarly !== true) {
      const message = `Cannot read at version ${version}: the newest is ${closedVersion}`;
      throw new ShardError("version_to_come", message);
    }
    const range = treeRange(options.range ?? {});
    const oldestVersion = Math.max(
      ...shards.map(({ horizons }) =>
        Math.max(
          horizonOver(horizons, range.start, range.end),
          readsChanges === true ? horizons.userVersion : 0,
        )
      ),
    );
    if (version < oldestVersion) {
      const message = `Cannot read at version ${version}: the oldest retained is ${oldestVersion}`;
      throw new ShardError("version_vacuumed", message, { oldestVersion });
    }
    const id = ++this.#lastId;
    const heldSinceMs = this.#config.clock.monotonicMs();
    const holder = { id, version, kind, owner, heldSinceMs, range, isNarrow: false };
    const hold = { id: String(id), version, isEnded: false, release: () => this.#release(id) };
    const end = () => {
      hold.isEnded = true;
      hold.release();
      onEnded?.();
    };
    this.#holds.set(id, { holder, end });
    this.#heldVersion = Math.min(this.#heldVersion, version);
    return hold;
  }

  endHold(id: number): boolean {
    const held = this.#holds.get(id);
    held?.end();
    return held !== undefined || this.#config.locals().some((replica) => {
      const holder = replica.holders.find((one) => this.#localIds.get(one) === id);
      return holder !== undefined && replica.endHold(holder.id);
    });
  }

  /** The holders of the shards note it. */
  recordIndexUse(): void {}

  #release(id: number): void {
    this.#holds.delete(id);
    if (this.#holds.size === 0) this.#heldVersion = Infinity;
  }
}

function closedOf(shards: readonly Pick<PlacedShard, "closedVersion">[]): number {
  return Math.min(...shards.map(({ closedVersion }) => closedVersion));
}
