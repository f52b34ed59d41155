/**
 * The block cache: decoded blocks of all tables of the node, up to a number of bytes.
 *
 * Each open table has a map of its cached blocks, so nothing here grows with the data. All blocks stand in a
 * ring. To make space, a hand goes around and evicts each block that was not used since it passed.
 * So the blocks of a scan, used once, leave before blocks that are used again.
 *
 * A full cache takes the block of a point read only if it was missed before, within a quarter as many
 * misses as it holds blocks. Reads all over a large tree would otherwise evict blocks that are used as
 * soon, and pay for it. A block that is read more often than those comes in after a few misses.
 *
 * It takes the block of a scan within as many misses as it holds blocks, so a repeated scan that fits
 * is cached. The blocks of a longer scan die young, instead of piling up in V8's old generation.
 *
 * Memory that no block needs goes to key caches (`key_cache.ts`), for the blocks with many point lookups. A full
 * cache gives them a share, but only for blocks whose lookups outweigh the misses that this causes. A hit in a key
 * cache does not mark its block, so the hand skips those blocks, and each of its rounds starts without key caches.
 *
 * Invariants:
 *
 *  1. The sum of all charges is at most the capacity.
 *  2. A block is in the ring if and only if it is in its table's slot.
 *  3. A key cache has only cached blocks: it is dropped before one of them is evicted.
 *
 * Source: the CLOCK policy (Corbató, 1968).
 *
 * @module
 */
import { buggify, invariant } from "../env/mod.ts";
import type { FoundEntry } from "../model/cursor.ts";
import type { Block } from "../sstable/block_reader.ts";
import { KeyCache } from "./key_cache.ts";
import { MetadataCache } from "./metadata_cache.ts";

/** The history of misses has a place for each so many bytes of capacity, within bounds. */
const bytesPerMiss = 512;
const missCountMin = 1_024;
const missCountMax = 16_777_216;
/** The keys of a block are cached at this many point lookups, which have cost about as much as that does. */
export const keyCachingLookupCount = 16;
/** The part of a full cache that key caches may take. */
const keyShareMax = 1 / 4;
/** A full cache adds one block to a key cache for so many hits, on average: each round of the hand undoes that work. */
const hitsPerKeyedBlock = 256;

/** The capacity for outlines, in addition. */
const outlineShare = 1 / 16;

interface CachedBlock {
  readonly block: Block;
  readonly chargeBytes: number;
  readonly table: CachedTable;
  readonly index: number;
  /** The place in the ring. */
  readonly place: number;
  isUsed: boolean;
  /** From `keyCachingLookupCount` on, the key cache of its table may have it. */
  lookupCount: number;
  /** The miss count of the cache at the first of those lookups. */
  firstMissCount: number;
}

/** The cached blocks of an open table. */
export interface CachedTable {
  /** By block. */
  readonly slots: Map<number, CachedBlock>;
  /** The id of its first block in the history of misses. */
  readonly firstId: number;
  keys: KeyCache | undefined;
}

/** Caches decoded blocks. Shared by all trees of a node. */
export class BlockCache {
  capacityBytes: number;
  /** The indexes and filters of the same tables, with a capacity of their own. */
  readonly metadata: MetadataCache;
  /** Pairs of a block id and the miss count at its last miss, modulo 2^32. A collision forgets the older miss. */
  readonly #misses: Uint32Array;
  #outlines: BlockCache | undefined;
  #nextId = 0;
  readonly #ring: (CachedBlock | undefined)[] = [];
  /** The empty places of the ring. */
  readonly #freePlaces: number[] = [];
  readonly #tablesWithKeys = new Set<CachedTable>();
  #hand = 0;
  /** True once a block had to leave for another. */
  #isFull: boolean;
  #sizeBytes = 0;
  /** The part of `#sizeBytes` that key caches take. */
  #keysSizeBytes = 0;
  /** The hit count that pays for the blocks which were added to key caches while the cache was full. */
  #spentHitCount = -Infinity;
  #hitCount = 0;
  #missCount = 0;

  /** @param capacityBytes 0 turns the cache off. */
  constructor(capacityBytes: number, metadataCapacityBytes = Infinity) {
    invariant(capacityBytes >= 0, () => `A capacity is at least 0: ${capacityBytes}`);
    this.capacityBytes = capacityBytes;
    this.metadata = new MetadataCache(metadataCapacityBytes);
    const missCount = Math.min(Math.ceil(capacityBytes / bytesPerMiss), missCountMax);
    this.#misses = new Uint32Array(2 * Math.max(missCount, missCountMin));
    this.#isFull = capacityBytes === 0;
  }

  /** The outlines of large blocks (`block_outline.ts`). Those blocks would evict them from this cache. */
  get outlines(): BlockCache {
    return this.#outlines ??= new BlockCache(Math.floor(this.capacityBytes * outlineShare));
  }

  /** The memory of all cached blocks and keys. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Lookups that found their block. */
  get hitCount(): number {
    return this.#hitCount;
  }

  /** Lookups that did not find their block. */
  get missCount(): number {
    return this.#missCount;
  }

  /** Returns empty slots for a table. */
  register(blockCount: number): CachedTable {
    const firstId = this.#nextId;
    this.#nextId = (firstId + blockCount) >>> 0;
    return { slots: new Map(), firstId, keys: undefined };
  }

  /** Returns true if a block is cached. Counts as neither a hit nor a miss. */
  has(table: CachedTable, index: number): boolean {
    return table.slots.has(index);
  }

  /** Returns the newest entry of a key in a table, if its key cache has it. Only a hit is counted. */
  findKey({ keys }: CachedTable, key: string, hash: number): FoundEntry | undefined {
    const found = keys?.find(key, hash);
    if (found !== undefined) this.#hitCount++;
    return found;
  }

  /** Returns a cached block, or undefined. @throws {StorageError} `corruption`, only for a point lookup. */
  get(table: CachedTable, index: number, isPointLookup = false): Block | undefined {
    const cached = table.slots.get(index);
    if (cached === undefined || buggify("block_forgotten")) {
      this.#missCount++;
      return undefined;
    }
    this.#hitCount++;
    cached.isUsed = true;
    if (isPointLookup) this.#countLookup(cached);
    return cached.block;
  }

  /** Tells whether to keep a block that a read has just missed, and notes the miss. */
  admits({ firstId }: CachedTable, index: number, isScan = false): boolean {
    const now = this.#missCount >>> 0;
    const misses = this.#misses;
    const id = (firstId + index) >>> 0;
    const at = 2 * id % misses.length;
    const missesSince = misses[at] === id ? (now - misses[at + 1]) >>> 0 : now;
    misses[at] = id;
    misses[at + 1] = now;
    const blockCount = this.#blockCount;
    return !this.#isFull || missesSince <= (isScan ? blockCount : Math.ceil(blockCount / 4));
  }

  /** Adds a block and evicts others for it. A block above the capacity is not cached. */
  set(table: CachedTable, index: number, block: Block): void {
    const chargeBytes = block.chargeBytes;
    if (chargeBytes > this.capacityBytes) return;
    const held = table.slots.get(index);
    if (held !== undefined) this.#remove(held);
    this.#makeRoom(chargeBytes);
    const place = this.#freePlaces.pop() ?? this.#ring.length;
    const cached = {
      block,
      chargeBytes,
      table,
      index,
      place,
      isUsed: false,
      lookupCount: 0,
      firstMissCount: 0,
    };
    this.#ring[place] = cached;
    table.slots.set(index, cached);
    this.#sizeBytes += chargeBytes;
    invariant(
      this.#sizeBytes <= this.capacityBytes,
      () => `A cache keeps its bound: ${this.#sizeBytes} of ${this.capacityBytes} bytes`,
    );
  }

  /** Removes all blocks of a table. */
  drop(table: CachedTable): void {
    this.#dropKeys(table);
    for (const cached of table.slots.values()) {
      this.#remove(cached);
      this.#isFull = false;
    }
  }

  get #blockCount(): number {
    return this.#ring.length - this.#freePlaces.length;
  }

  #countLookup(cached: CachedBlock): void {
    if (cached.lookupCount === keyCachingLookupCount) return;
    if (cached.lookupCount === 0) cached.firstMissCount = this.#missCount;
    if (++cached.lookupCount < keyCachingLookupCount) return;
    const isHot = this.#missCount - cached.firstMissCount <= this.#blockCount / 4;
    if (!this.#isFull || (isHot && this.#spendHits())) this.#cacheKeys(cached);
    else cached.lookupCount = 0;
  }

  /** Takes from a token bucket that hits fill, up to the price of all blocks. Returns false if it is empty. */
  #spendHits(): boolean {
    if (this.#spentHitCount > this.#hitCount) return false;
    const oldest = this.#hitCount - hitsPerKeyedBlock * this.#blockCount;
    this.#spentHitCount = Math.max(this.#spentHitCount, oldest) + hitsPerKeyedBlock;
    return true;
  }

  #cacheKeys({ table, block }: CachedBlock): void {
    const keys = table.keys ??= new KeyCache();
    this.#tablesWithKeys.add(table);
    const { sizeBytes } = keys;
    const spareBytes = this.#isFull
      ? keyShareMax * this.capacityBytes - this.#keysSizeBytes
      : this.capacityBytes - this.#sizeBytes;
    keys.add(block, spareBytes);
    this.#countKeys(keys.sizeBytes - sizeBytes);
    this.#makeRoom(0);
  }

  #countKeys(sizeBytes: number): void {
    this.#sizeBytes += sizeBytes;
    this.#keysSizeBytes += sizeBytes;
  }

  #dropKeys(table: CachedTable): void {
    if (!this.#tablesWithKeys.delete(table)) return;
    this.#countKeys(-(table.keys?.sizeBytes ?? 0));
    table.keys = undefined;
    for (const cached of table.slots.values()) cached.lookupCount = 0;
  }

  #makeRoom(chargeBytes: number): void {
    for (const table of this.#tablesWithKeys) {
      if (this.#isFull || this.#sizeBytes + chargeBytes <= this.capacityBytes) break;
      this.#dropKeys(table);
    }
    const stepCountMax = 3 * this.#ring.length;
    for (let step = 0; this.#sizeBytes + chargeBytes > this.capacityBytes; step++, this.#hand++) {
      invariant(step <= stepCountMax, "Three rounds evict every block");
      if (this.#hand >= this.#ring.length) {
        this.#hand = 0;
        for (const table of this.#tablesWithKeys) this.#dropKeys(table);
      }
      const cached = this.#ring[this.#hand];
      if (cached === undefined || cached.lookupCount === keyCachingLookupCount) continue;
      if (cached.isUsed) cached.isUsed = false;
      else {
        this.#remove(cached);
        this.#isFull = true;
      }
    }
  }

  #remove(cached: CachedBlock): void {
    this.#ring[cached.place] = undefined;
    this.#freePlaces.push(cached.place);
    cached.table.slots.delete(cached.index);
    this.#sizeBytes -= cached.chargeBytes;
  }
}
