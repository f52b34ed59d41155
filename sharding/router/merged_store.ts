/**
 * The trees of all shards on a node, read as one.
 *
 * A key is in the tree of its shard. A range is walked over all trees at once, in the order of tree keys.
 * Change records and the index of expiries have the version in their keys, so the same walk tells the changes
 * of all shards in the order of versions. An unordered walk goes shard by shard instead, and compares no keys.
 *
 * @module
 */
import {
  type Engine,
  linkedKeyOf,
  linkSpace,
  mapReads,
  type RangeSize,
  requestSpace,
  sumOfSizes,
  userSpace,
} from "../../storage/mod.ts";
import { invariant, type Steps } from "../../storage/env/mod.ts";
import { locateIn } from "../shard/model/cursor_entries.ts";
import { Heap } from "../shard/model/heap.ts";
import { type TreeRange, userKeyOf, userSpaceEnd } from "../shard/model/key_codec.ts";
import type { ShardMap } from "../shard/model/shard_map.ts";
import type {
  LocatedValue,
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
  readonly #held: HeldBlocks = { sizeBytes: 0 };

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

  get shards(): readonly ReadStore[] {
    return this.#stores;
  }

  /** All trees of a node share one policy. */
  get readPolicy(): ReadStore["readPolicy"] {
    return this.#stores[0].readPolicy;
  }

  spansShards(range: TreeRange): boolean {
    return this.#onlyStoreOf(range) === undefined;
  }

  get(treeKey: string, version: number): StoreValue | undefined {
    return this.#storeOf(treeKey).get(treeKey, version);
  }

  getOr<Cold extends symbol>(
    key: string,
    version: number,
    ifCold: Cold,
  ): StoreValue | undefined | Cold {
    const store = this.#storeOf(key);
    return store.getOr ? store.getOr(key, version, ifCold) : store.get(key, version);
  }

  locate(treeKey: string, version: number): LocatedValue | undefined {
    return locateIn(this.#storeOf(treeKey), treeKey, version);
  }

  locateCached(keys: readonly string[], version: number): readonly (LocatedValue | undefined)[] {
    if (this.#stores.length === 1) return this.#stores[0].locateCached?.(keys, version) ?? [];
    const values = keys.map((): LocatedValue | undefined => undefined);
    for (const [store, places] of Map.groupBy(keys.keys(), (place) => this.#storeOf(keys[place]))) {
      const found = store.locateCached?.(places.map((place) => keys[place]), version) ?? [];
      for (let at = 0; at < found.length; at++) values[places[at]] = found[at];
    }
    return values;
  }

  isVacant(prefix: string): boolean {
    return !mapReads(this.#stores, (store) => store.isVacant?.(prefix) ?? false).includes(false);
  }

  entry(treeKey: string, version: number): StoreEntry | undefined {
    return this.#storeOf(treeKey).entry(treeKey, version);
  }

  versions(treeKey: string, from: number): Iterable<StoreEntry> {
    return this.#storeOf(treeKey).versions(treeKey, from);
  }

  versionsInSteps(
    treeKey: string,
    walk: Parameters<Engine["versionsInSteps"]>[1],
  ): Iterable<StoreEntry | undefined> {
    const store = this.#storeOf(treeKey);
    return store.versionsInSteps?.(treeKey, walk) ?? store.versions(treeKey, walk.from);
  }

  cursor(range: StoreRange): StoreCursor {
    const only = this.#onlyStoreOf(range);
    return only === undefined
      ? new MergedCursor(this.#stores, range, this.#held)
      : only.cursor(range);
  }

  *hasWrites(span: Parameters<Engine["hasWrites"]>[0]): Steps<boolean | undefined> {
    const only = this.#onlyStoreOf(span);
    const stores = only === undefined ? this.#stores : [only];
    const before = this.#stores;
    for (const store of stores) {
      // A split has replaced the trees during a pause.
      if (this.#stores !== before || store.hasWrites === undefined) return undefined;
      const found = yield* store.hasWrites(span);
      if (found !== false) return found;
    }
    return false;
  }

  *recentEntries(
    span: Parameters<Engine["recentEntries"]>[0],
  ): ReturnType<Engine["recentEntries"]> {
    // The trees that a split replaces meanwhile keep their entries, or fail once they are closed.
    for (const store of this.#stores) {
      invariant(store.recentEntries !== undefined, "The store of an archived shard is an engine");
      yield* store.recentEntries(span);
    }
  }

  sizeOf(range: Parameters<Engine["sizeOf"]>[0]): RangeSize {
    return this.#onlyStoreOf(range)?.sizeOf(range) ??
      sumOfSizes(mapReads(this.#stores, (store) => store.sizeOf(range)));
  }

  treeOf(treeKey: string): ReadStore {
    return this.#storeOf(treeKey);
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

/** The cursor of one shard. Equal keys, as in the change records of a transaction, come in the order of shards. */
interface Source {
  readonly cursor: StoreCursor;
  readonly shard: number;
  /** The large blocks that it is counted for. */
  heldBytes: number;
}

/** The large blocks that all merged cursors of a store keep for the shards that wait for their turn. */
interface HeldBlocks {
  sizeBytes: number;
}

/** Further shards read their block again. */
const heldBytesMax = 8 * 1_048_576;
const largeValueBytes = 65_536;

function ascends(left: Source, right: Source): boolean {
  return left.shard < right.shard
    ? left.cursor.key <= right.cursor.key
    : left.cursor.key < right.cursor.key;
}

function descends(left: Source, right: Source): boolean {
  return left.shard < right.shard
    ? left.cursor.key >= right.cursor.key
    : left.cursor.key > right.cursor.key;
}

function byShard(left: Source, right: Source): boolean {
  return left.shard < right.shard;
}

/**
 * Cursors over several trees as one, in the order of keys or shard by shard. Either way it opens all at once, so that
 * their first blocks load in parallel, and a split does not affect it.
 */
class MergedCursor implements StoreCursor {
  isValid = false;
  isPaused = false;
  key = "";
  version = 0;
  source: Uint8Array = noBytes;
  valueStart = 0;
  valueEnd = 0;
  readonly #sources: Source[] = [];
  readonly #held: HeldBlocks;
  readonly #precedes: (left: Source, right: Source) => boolean;
  /** Undefined until every cursor has found its first key. After that only the first one moves, or pauses. */
  #heap: Heap<Source> | undefined;

  constructor(stores: readonly ReadStore[], range: StoreRange, held: HeldBlocks) {
    this.#held = held;
    const byKey = range.reverse === true ? descends : ascends;
    this.#precedes = range.isUnordered === true ? byShard : byKey;
    // A page takes few of the shards' first values.
    const deferring = { ...range, defersLargeValues: true };
    try {
      for (const store of stores) {
        const shard = this.#sources.length;
        this.#sources.push({ cursor: store.cursor(deferring), shard, heldBytes: 0 });
        this.#limitBlocks(this.#sources[shard]);
      }
    } catch (error) {
      this.close();
      throw error;
    }
    this.#show();
  }

  next(): void {
    this.#heap?.first?.cursor.next();
    this.#show();
  }

  resume(): void {
    const first = this.#heap?.first;
    if (first?.cursor.isPaused) first.cursor.resume();
    for (const source of first === undefined ? this.#sources : []) {
      if (!source.cursor.isPaused || source.cursor.isUnloaded) continue;
      source.cursor.resume();
      this.#limitBlocks(source);
    }
    this.#show();
  }

  close(): void {
    this.isValid = false;
    this.isPaused = false;
    this.#heap = undefined;
    for (const source of this.#sources) {
      this.#held.sizeBytes -= source.heldBytes;
      source.heldBytes = 0;
      source.cursor.close();
    }
  }

  /** Returns false if a cursor is paused: it may be on its way to a key before those of the others. */
  #sort(): boolean {
    if (this.#heap === undefined) {
      const sources: Source[] = [];
      for (const source of this.#sources) {
        if (source.cursor.isValid || source.cursor.isUnloaded) sources.push(source);
        else if (source.cursor.isPaused) return false;
      }
      this.#heap = new Heap(sources, this.#precedes);
    } else {
      const moved = this.#heap.first;
      if (moved === undefined) return true;
      const { cursor } = moved;
      if (cursor.isPaused && !cursor.isUnloaded) return false;
      if (cursor.isValid || cursor.isUnloaded) this.#heap.firstChanged();
      else this.#heap.removeFirst();
      // A large block must not be read again for each small value in it.
      const isLarge = !cursor.isValid || cursor.valueEnd - cursor.valueStart > largeValueBytes;
      if (isLarge && moved !== this.#heap.first) this.#limitBlocks(moved);
    }
    const { first } = this.#heap;
    if (first?.cursor.isUnloaded !== true) return true;
    first.cursor.resume();
    return !first.cursor.isPaused;
  }

  /** Counts the blocks of a cursor that is not the first, or releases them. */
  #limitBlocks(source: Source): void {
    const { cursor } = source;
    const loadedBytes = cursor.isPaused ? 0 : cursor.loadedBytes ?? 0;
    this.#held.sizeBytes -= source.heldBytes;
    source.heldBytes = 0;
    if (loadedBytes === 0) return;
    if (cursor.isValid && this.#held.sizeBytes + loadedBytes <= heldBytesMax) {
      this.#held.sizeBytes += source.heldBytes = loadedBytes;
      return;
    }
    cursor.unload?.();
  }

  #show(): void {
    this.isPaused = !this.#sort();
    const first = this.isPaused ? undefined : this.#heap?.first?.cursor;
    this.isValid = first !== undefined;
    if (first === undefined) return;
    this.key = first.key;
    this.version = first.version;
    this.source = first.source;
    this.valueStart = first.valueStart;
    this.valueEnd = first.valueEnd;
  }
}
