/**
 * The replicas of all shards on a node, seen as one.
 *
 * A version is closed once all shards have closed it, and readable as long as all of them keep it. A hold is one
 * on each shard that its range touches, and ends as a whole. It moves to the shards that take the place of others.
 *
 * @module
 */
import {
  type Catalog,
  type Horizons,
  joinedFloors,
  type RetentionRule,
  type SnapshotHolder as TreeHolder,
} from "../../storage/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import type { HoldOptions, SnapshotHold, SnapshotHolder } from "../shard/api/database.ts";
import { type LinkedSite, newerSite } from "../shard/conflicts/site.ts";
import type { AbandonedSpan } from "../shard/model/abandoned_span.ts";
import { joinedCatalog } from "../shard/model/declarations.ts";
import type { ArchivePosition } from "../shard/replica/horizon_drawing.ts";
import type { KeyRange } from "../shard/model/key_codec.ts";
import type { ShardMap } from "../shard/model/shard_map.ts";
import type { ReplicaView } from "../shard/replica/replica_view.ts";
import type { Sample } from "../shard/statistics/sample.ts";
import { ClosedMinimum } from "./closed_minimum.ts";
import { MergedStore } from "./merged_store.ts";

/** A hold on several shards. */
interface SharedHold {
  /** By shard; sparse. */
  parts: (SnapshotHold | undefined)[];
  /** Takes the parts on the present shards. @throws {ShardError} */
  take(before?: ReadonlyMap<ReplicaView, SnapshotHold | undefined>): void;
  end(): void;
}

/** More than there are shards: the last four digits of a hold's number name its shard. */
const idStep = 10_000;

/** The last join of each catalog with those of the shards behind it. */
const lastJoins = new WeakMap<
  Catalog,
  { readonly parts: readonly (Catalog | undefined)[]; readonly joined: Catalog | undefined }
>();

/** Several replicas as one. */
export class MergedReplica implements ReplicaView {
  readonly store: MergedStore;
  #map: ShardMap;
  #replicas: readonly ReplicaView[];
  readonly #holds = new Map<number, SharedHold>();
  #closed: ClosedMinimum;
  #lastId = 0;

  /** @param replicas Those of the shards, in order. */
  constructor(map: ShardMap, replicas: readonly ReplicaView[]) {
    this.#map = map;
    this.#replicas = replicas;
    this.#closed = new ClosedMinimum(replicas);
    this.store = new MergedStore(map, replicas.map(({ store }) => store));
  }

  /** Shows other replicas from now on. A hold that they cannot grant ends. */
  use(map: ShardMap, replicas: readonly ReplicaView[]): void {
    const before = this.#replicas;
    this.#map = map;
    this.#replicas = replicas;
    this.#closed = new ClosedMinimum(replicas);
    this.store.use(map, replicas.map(({ store }) => store));
    const lost: SharedHold[] = [];
    for (const hold of this.#holds.values()) {
      const { parts } = hold;
      try {
        hold.take(new Map(before.map((replica, shard) => [replica, parts[shard]])));
      } catch (error) {
        if (!(error instanceof ShardError)) throw error;
        lost.push(hold);
      }
      const kept = new Set(hold.parts);
      for (const part of parts) if (!kept.has(part)) part?.release();
    }
    for (const hold of lost) hold.end();
  }

  /** Must be called after a shard has applied an entry or installed a snapshot. */
  changed(shard: number): void {
    this.#closed.recheck(shard);
  }

  get closedVersion(): number {
    return this.#closed.version;
  }

  get versionNow(): number {
    return this.#replicas[0].versionNow;
  }

  get watermark(): number {
    let largest = 0;
    for (const { watermark } of this.#replicas) if (watermark > largest) largest = watermark;
    return largest;
  }

  get retentionMicros(): number {
    return this.#replicas[0].retentionMicros;
  }

  get horizons(): Horizons {
    if (this.#replicas.length === 1) return this.#replicas[0].horizons;
    return mergedHorizons(this.#replicas.map(({ horizons }) => horizons));
  }

  /** All shards were restored together. One that this node still has to fetch does not know it. */
  get abandoned(): AbandonedSpan | undefined {
    for (const { abandoned } of this.#replicas) if (abandoned !== undefined) return abandoned;
    return undefined;
  }

  get site(): LinkedSite | undefined {
    let newest: LinkedSite | undefined;
    // A read may come from any shard, while the others still lag.
    for (const { site } of this.#replicas) newest = newerSite(newest, site);
    return newest;
  }

  get isFollowing(): boolean {
    return this.#replicas.some(({ isFollowing }) => isFollowing);
  }

  get mayFollow(): boolean {
    return this.isFollowing || this.#replicas.every(({ mayFollow }) => mayFollow);
  }

  get holders(): readonly TreeHolder[] {
    const all: TreeHolder[] = [];
    /** Parts of holds, by shard and id. */
    const parts = new Map<string, number>();
    for (const [id, hold] of this.#holds) {
      const first = hold.parts.findIndex((part) => part !== undefined);
      for (const [shard, part] of hold.parts.entries()) {
        if (part !== undefined) parts.set(`${shard} ${part.id}`, shard === first ? id : 0);
      }
    }
    for (const [shard, { holders }] of this.#replicas.entries()) {
      for (const holder of holders) {
        const id = parts.get(`${shard} ${holder.id}`) ?? this.#idOf(holder.id, shard + 1);
        if (id > 0) all.push({ ...holder, id });
      }
    }
    return all.sort((left, right) => left.version - right.version || left.id - right.id);
  }

  get archives(): readonly ArchivePosition[] {
    return this.#replicas[0].archives;
  }

  catalogOf(key: string): Catalog | undefined {
    const replicas = this.#replicas;
    return replicas[replicas.length === 1 ? 0 : this.#map.shardOf(key)].catalogOf?.(key);
  }

  samplesOf(range: KeyRange): readonly Sample[] | undefined {
    const shards = [...this.#map.shardsOf({ range })];
    const all = shards.map((shard) => this.#replicas[shard].samplesOf(range));
    return all.every((samples) => samples !== undefined) ? all.flat() : undefined;
  }

  hold(holder: SnapshotHolder, options: HoldOptions = {}): SnapshotHold {
    const { version = this.closedVersion, range, keys: reads, isEarly, readsChanges, onEnded } =
      options;
    const id = this.#idOf(++this.#lastId, 0);
    const release = () => {
      this.#holds.delete(id);
      for (const part of shared.parts) part?.release();
    };
    const hold = { id: String(id), version, isEnded: false, release };
    const end = () => {
      if (hold.isEnded || !this.#holds.has(id)) return;
      hold.isEnded = true;
      release();
      onEnded?.();
    };
    const take: SharedHold["take"] = (before) => {
      shared.parts = [];
      // After a split by an older program, the change records of a key may be in another shard.
      for (
        const shard of this.#map.shardsOf(options.readsChanges === true ? {} : { reads, range })
      ) {
        const replica = this.#replicas[shard];
        shared.parts[shard] = before?.get(replica) ??
          replica.hold(holder, {
            version,
            range,
            keys: reads,
            isEarly,
            readsChanges,
            onEnded: end,
          });
      }
    };
    const shared: SharedHold = { parts: [], take, end };
    try {
      take();
    } catch (error) {
      release();
      throw error;
    }
    this.#holds.set(id, shared);
    return hold;
  }

  endHold(id: number): boolean {
    const shard = id % idStep - 1;
    if (shard >= 0) return this.#replicas.at(shard)?.endHold(Math.floor(id / idStep)) === true;
    const hold = this.#holds.get(id);
    hold?.end();
    return hold !== undefined;
  }

  recordIndexUse(indexVersion: number): void {
    for (const replica of this.#replicas) replica.recordIndexUse(indexVersion);
  }

  /** Returns a number for a hold: that of a shard (from 1), or of all (0). */
  #idOf(id: number, shard: number): number {
    return id * idStep + shard;
  }
}

/** Returns the horizons of several shards as those of one: the largest of each. */
export function mergedHorizons(all: readonly Horizons[]): Horizons {
  const largest = (numberOf: (horizons: Horizons) => number) => Math.max(...all.map(numberOf));
  const catalog = mergedCatalog(all.map(({ catalog }) => catalog));
  const floors = joinedFloors(all.map(({ floors }) => floors));
  return {
    ...(catalog && { catalog }),
    ...(floors && { floors }),
    userVersion: largest(({ userVersion }) => userVersion),
    expiryVersion: largest(({ expiryVersion }) => expiryVersion),
    changeVersion: largest(({ changeVersion }) => changeVersion),
    requestVersion: largest(({ requestVersion }) => requestVersion),
    rules: mergedRules(all.map(({ rules }) => rules)),
  };
}

/** Joins catalogs once. Many reads ask for the horizons, and there may be thousands of drops. */
function mergedCatalog(parts: readonly (Catalog | undefined)[]): Catalog | undefined {
  const first = parts.find((part) => part !== undefined);
  if (first === undefined) return undefined;
  const known = lastJoins.get(first);
  const isSame = known?.parts.length === parts.length &&
    known.parts.every((part, at) => part === parts[at]);
  if (isSame) return known.joined;
  const joined = joinedCatalog(parts);
  lastJoins.set(first, { parts, joined });
  return joined;
}

/** Returns the rules of all shards: each prefix once, with its largest horizon. */
function mergedRules(all: readonly (readonly RetentionRule[])[]): readonly RetentionRule[] {
  const [first, ...others] = all;
  if (all.every(({ length }) => length === 0)) return first;
  const merged = new Map(first.map((rule) => [rule.prefix, rule]));
  for (const rule of others.flat()) {
    const known = merged.get(rule.prefix);
    if (known === undefined) merged.set(rule.prefix, rule);
    else if (known.version < rule.version) {
      merged.set(rule.prefix, { ...known, version: rule.version });
    }
  }
  return [...merged.values()].sort((left, right) => left.prefix < right.prefix ? -1 : 1);
}
