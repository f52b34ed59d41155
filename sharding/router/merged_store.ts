/**
 * The trees of all shards on a node, read as one.
 *
 * A key is in the tree of its shard. A range is walked over all trees at once, in the order of tree keys.
 * Change records and the index of expiries have the version in their keys, so the same walk tells the changes
 * of all shards in the order of versions.
 *
 * @module
 */
import {
  linkedKeyOf,
  linkSpace,
  mapReads,
  type PendingReads,
  type RangeSize,
  requestSpace,
  sumOfSizes,
  userSpace,
} from "../../storage/mod.ts";
import { invariant } from "../../storage/env/mod.ts";
import { type TreeRange, userKeyOf, userSpaceEnd } from "../shard/model/key_codec.ts";
import type { ShardMap } from "../shard/model/shard_map.ts";
import type {
  ReadStore,
  StoreCursor,
  StoreEntry,
  StoreRange,
  StoreValue,
} from "../shard/model/replica_store.ts";
import { firstKeyOfRequest } from "../shard/model/request_memory.ts";

/** Several trees as one. */
export class MergedStore implements ReadStore {
  #map: ShardMap;
  #stores: readonly ReadStore[];

  /** @param stores The trees of the shards, in order. */
  constructor(map: ShardMap, stores: readonly ReadStore[]) {
    this.#map = map;
    this.#stores = stores;
  }

  /** Reads other trees from now on. Open cursors stay on theirs. */
  use(map: ShardMap, stores: readonly ReadStore[]): void {
    this.#map = map;
    this.#stores = stores;
  }

  get(treeKey: string, version: number): StoreValue | undefined {
    return this.#storeOf(treeKey).get(treeKey, version);
  }

  entry(treeKey: string, version: number): StoreEntry | undefined {
    return this.#storeOf(treeKey).entry(treeKey, version);
  }

  versions(treeKey: string, from: number): Iterable<StoreEntry> {
    return this.#storeOf(treeKey).versions(treeKey, from);
  }

  versionsInSteps(
    treeKey: string,
    from: number,
    reads: PendingReads,
  ): Iterable<StoreEntry | undefined> {
    const store = this.#storeOf(treeKey);
    return store.versionsInSteps?.(treeKey, from, reads) ?? store.versions(treeKey, from);
  }

  cursor(range: StoreRange): StoreCursor {
    const only = this.#onlyStoreOf(range);
    return only === undefined ? new MergedCursor(this.#stores, range) : only.cursor(range);
  }

  sizeOf(range: TreeRange): RangeSize {
    return this.#onlyStoreOf(range)?.sizeOf(range) ??
      sumOfSizes(mapReads(this.#stores, (store) => store.sizeOf(range)));
  }

  #storeOf(treeKey: string): ReadStore {
    if (this.#stores.length === 1) return this.#stores[0];
    if (treeKey[0] === linkSpace) return this.#stores[this.#map.shardOf(linkedKeyOf(treeKey))];
    if (treeKey[0] === requestSpace) {
      return this.#stores[this.#map.shardOf(firstKeyOfRequest(treeKey))];
    }
    invariant(treeKey[0] === userSpace, "Only keys of users belong to one of the shards");
    return this.#stores[this.#map.shardOf(userKeyOf(treeKey))];
  }

  #onlyStoreOf({ start, end }: Pick<StoreRange, "start" | "end">): ReadStore | undefined {
    if (this.#stores.length === 1) return this.#stores[0];
    if (start[0] !== userSpace || end === undefined || end > userSpaceEnd) return undefined;
    const shard = this.#map.onlyShardOf({
      start: userKeyOf(start),
      end: end === userSpaceEnd ? undefined : userKeyOf(end),
    });
    return shard === undefined ? undefined : this.#stores[shard];
  }
}

const noBytes = new Uint8Array(0);

/** Cursors over several trees as one, in the order of keys. */
class MergedCursor implements StoreCursor {
  isValid = false;
  isPaused = false;
  key = "";
  version = 0;
  source: Uint8Array = noBytes;
  valueStart = 0;
  valueEnd = 0;
  readonly #cursors: StoreCursor[] = [];
  readonly #isReverse: boolean;
  #current: StoreCursor | undefined;

  constructor(stores: readonly ReadStore[], range: StoreRange) {
    this.#isReverse = range.reverse === true;
    try {
      for (const store of stores) this.#cursors.push(store.cursor(range));
    } catch (error) {
      this.close();
      throw error;
    }
    this.#show();
  }

  next(): void {
    this.#current?.next();
    this.#show();
  }

  resume(): void {
    for (const cursor of this.#cursors) if (cursor.isPaused) cursor.resume();
    this.#show();
  }

  close(): void {
    this.isValid = false;
    this.isPaused = false;
    for (const cursor of this.#cursors) cursor.close();
  }

  #show(): void {
    let first: StoreCursor | undefined;
    this.isPaused = false;
    for (const cursor of this.#cursors) {
      // It may be on its way to a key before those of the others.
      if (cursor.isPaused) this.isPaused = true;
      if (!cursor.isValid) continue;
      const isFirst = first === undefined ||
        (this.#isReverse ? cursor.key > first.key : cursor.key < first.key);
      if (isFirst) first = cursor;
    }
    this.#current = first;
    this.isValid = first !== undefined && !this.isPaused;
    if (first === undefined || this.isPaused) return;
    this.key = first.key;
    this.version = first.version;
    this.source = first.source;
    this.valueStart = first.valueStart;
    this.valueEnd = first.valueEnd;
  }
}
