/**
 * The memory that the entry caches of all groups on a thread share.
 *
 * When it is exceeded, entries that are applied and replicated go first, and then the largest caches are cut to an
 * equal share. Entries that are not durable count, but cannot be evicted: flow control bounds those.
 *
 * @module
 */

/** The cached entries of one group. */
export interface EntryCache {
  /** Evicts the entries that are applied and replicated. */
  evictUnneeded(): void;
  /** Evicts the oldest durable entries, until at most a fraction of the cached bytes remains. */
  shrink(fraction: number): void;
}

/** Eviction visits every cache, so it frees more than is necessary. */
const keptFraction = 7 / 8;

/** A budget of bytes for entry caches. */
export class EntryCacheBudget {
  capacityBytes: number;
  readonly #sizesBytes = new Map<EntryCache, number>();
  #usedBytes = 0;
  /** Bytes that were cached since the last eviction. */
  #addedBytes = 0;

  constructor(capacityBytes: number) {
    this.capacityBytes = capacityBytes;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** Records the size of a cache. An empty one is forgotten. */
  report(cache: EntryCache, sizeBytes: number): void {
    const grownBytes = sizeBytes - (this.#sizesBytes.get(cache) ?? 0);
    this.#usedBytes += grownBytes;
    if (grownBytes > 0) this.#addedBytes += grownBytes;
    if (sizeBytes === 0) this.#sizesBytes.delete(cache);
    else this.#sizesBytes.set(cache, sizeBytes);
  }

  /** Evicts entries of any group if necessary. */
  enforce(): void {
    // A payload keeps the whole buffer that it arrived in, so the small entries of a quiet group must leave in time too.
    if (Math.max(this.#usedBytes, this.#addedBytes) <= this.capacityBytes) return;
    for (const cache of this.#sizesBytes.keys()) cache.evictUnneeded();
    let leftBytes = keptFraction * this.capacityBytes;
    const caches = [...this.#sizesBytes].sort((left, right) => left[1] - right[1]);
    for (const [place, [cache, sizeBytes]] of caches.entries()) {
      const shareBytes = leftBytes / (caches.length - place);
      if (sizeBytes > shareBytes) cache.shrink(shareBytes / sizeBytes);
      leftBytes -= Math.min(sizeBytes, shareBytes);
    }
    this.#addedBytes = 0;
  }
}
