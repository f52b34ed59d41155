/**
 * Bounds the memory of the indexes and filters of open tables.
 *
 * A table's index and filter are evicted together, by the second-chance policy, and the table reloads them with one
 * read. They do not compete with data blocks, because every lookup in the table needs them.
 *
 * Invariant: after an insertion, only pinned entries and the new one can exceed the capacity.
 *
 * @module
 */
import type { BloomFilter } from "../sstable/bloom_filter.ts";
import type { TableIndex } from "../sstable/table_index.ts";

/** The evictable parts of a table. */
export interface TableMetadata {
  readonly index: TableIndex;
  readonly filter: BloomFilter;
}

/** The entry of an open table. */
export interface MetadataEntry {
  /** Undefined while evicted. */
  metadata: TableMetadata | undefined;
  /** Set by the table at each use. */
  isUsed: boolean;
  /** 0 once the table is closed. */
  chargeBytes: number;
  isPinned(): boolean;
}

/** The heap objects of an index and a filter. */
const overheadBytes = 1_024;

/** Caches table metadata. Shared by all trees of a thread. */
export class MetadataCache {
  capacityBytes: number;
  /** The next candidate for eviction comes first. */
  readonly #resident = new Set<MetadataEntry>();
  #sizeBytes = 0;
  #totalBytes = 0;
  #reloadCount = 0;

  constructor(capacityBytes: number) {
    this.capacityBytes = capacityBytes;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** The size that the cache would have without evictions. */
  get totalBytes(): number {
    return this.#totalBytes;
  }

  get reloadCount(): number {
    return this.#reloadCount;
  }

  /** Adds a table that was just opened. */
  register(metadata: TableMetadata, isPinned: () => boolean): MetadataEntry {
    const chargeBytes = metadata.index.sizeBytes + metadata.filter.sizeBytes + overheadBytes;
    const entry = { metadata, isUsed: false, chargeBytes, isPinned };
    this.#totalBytes += chargeBytes;
    this.#insert(entry);
    return entry;
  }

  /** Caches the metadata of an evicted entry again. */
  restore(entry: MetadataEntry, metadata: TableMetadata): void {
    this.#reloadCount++;
    entry.metadata = metadata;
    this.#insert(entry);
  }

  /** Forgets a closed table. */
  drop(entry: MetadataEntry): void {
    if (this.#resident.delete(entry)) this.#sizeBytes -= entry.chargeBytes;
    this.#totalBytes -= entry.chargeBytes;
    entry.chargeBytes = 0;
  }

  #insert(added: MetadataEntry): void {
    const resident = this.#resident;
    this.#sizeBytes += added.chargeBytes;
    let stepCount = 2 * resident.size;
    for (const entry of resident) {
      if (this.#sizeBytes <= this.capacityBytes || stepCount-- === 0) break;
      resident.delete(entry);
      if (entry.isUsed || entry.isPinned()) {
        entry.isUsed = false;
        resident.add(entry);
      } else {
        entry.metadata = undefined;
        this.#sizeBytes -= entry.chargeBytes;
      }
    }
    resident.add(added);
  }
}
