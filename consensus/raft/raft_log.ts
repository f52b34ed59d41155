/**
 * A group's log as one sequence, wherever its entries are: durable in the node log, or in memory.
 *
 * ```
 *   base ──────────── stored log (disk) ──────────── storedIndex
 *                          └── memory: recent entries ─────┴── on their way to disk ── lastIndex
 * ```
 *
 * An entry stays in memory until it is durable, and then as long as there is room: followers that keep up are
 * served from there.
 *
 * Writes on their way to disk are remembered in order. An acknowledgement counts for the entries that have
 * not been replaced since: an entry that was replaced, and then appended again, is not durable by the
 * acknowledgement of the first write.
 *
 * Invariants:
 *
 *  1. base.index <= storedIndex <= lastIndex; memory holds every entry above storedIndex.
 *  2. Terms never fall along the log.
 *  3. The newest membership in the log is in force (Raft §4.1). It goes when its entry is replaced.
 *  4. The stored log is never read above storedIndex: it may hold replaced entries there.
 *
 * @module
 */
import { invariant } from "../../storage/env/mod.ts";
import type { EntryCache, EntryCacheBudget } from "./entry_cache_budget.ts";
import { decodeMembership } from "./membership.ts";
import type { StoredLog, StoredMembership } from "./ready.ts";
import { type Entry, type EntryId, type Membership, noMembership } from "./types.ts";

/** Approximate size of an entry in memory and on the wire, without its payload. */
const entryOverheadSizeBytes = 32;
/** Heap of a cached entry beyond that: its object and the view of its payload. */
const cachedOverheadBytes = 128;

/**
 * Part of the cache that stays when it is full. Entries are dropped many at a time, as each drop moves the
 * rest.
 */
const cacheKeptFraction = 7 / 8;
/** Entries that stay cached though nobody needs them now: a new leader may have to send them. */
const unneededSizeBytesMax = 524_288;

/** A write on its way to disk: a term, and entries up to an index. */
interface Write {
  readonly term: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** Entries up to here have not been replaced since. */
  index: number;
}

/** Returns what an entry counts for where sizes are bounded. */
export function entrySizeBytes(entry: Entry): number {
  return entry.payload.length + entryOverheadSizeBytes;
}

/** The log of a group. Its fields are changed by its methods only. */
export class RaftLog implements EntryCache {
  lastIndex: number;
  lastTerm: number;
  /** All entries up to here are durable. */
  storedIndex: number;
  /** The newest term in a durable hard state. */
  durableTerm: number;
  /** The membership in force, and its entry; 0 for the membership that the group began with. */
  membership: Membership = noMembership;
  membershipIndex = 0;
  readonly #stored: StoredLog;
  readonly #cacheSizeBytesMax: number;
  readonly #memberships: StoredMembership[];
  /** Entries from `#memoryIndex` on. */
  #memory: Entry[] = [];
  #memoryIndex: number;
  #memoryBytes = 0;
  #budget: EntryCacheBudget | undefined;
  /** Entries up to here are applied and replicated. */
  #unneededIndex = 0;
  #writes: Write[] = [];
  /** Entries up to here were handed out to be stored. */
  #handedIndex: number;
  /** Base of the last snapshot. The stored log may have moved on since. */
  #base: EntryId;

  /** @param options.durableTerm Term of the stored hard state. */
  constructor(
    stored: StoredLog,
    options: {
      readonly cacheSizeBytes: number;
      readonly cacheBudget?: EntryCacheBudget;
      readonly durableTerm: number;
    },
  ) {
    const { base, lastIndex } = stored;
    invariant(lastIndex >= base.index, () => `A log ends at ${lastIndex}, before ${base.index}`);
    this.#stored = stored;
    this.#cacheSizeBytesMax = options.cacheSizeBytes;
    this.#budget = options.cacheBudget;
    this.durableTerm = options.durableTerm;
    this.#base = base;
    this.storedIndex = lastIndex;
    this.#handedIndex = lastIndex;
    this.#memoryIndex = lastIndex + 1;
    this.lastIndex = lastIndex;
    this.lastTerm = stored.termOf(lastIndex) ?? base.term;
    this.#memberships = [...stored.memberships];
    this.#useNewestMembership();
  }

  get base(): EntryId {
    const { base } = this.#stored;
    return base.index >= this.#base.index ? base : this.#base;
  }

  /** Entries before this index should be loaded asynchronously; 0 if the stored log never blocks. */
  get firstCachedIndex(): number {
    return this.#stored.isOnDisk === true ? this.#memoryIndex : 0;
  }

  /** There are entries to be stored that `handOut` has not returned. */
  get hasUnhanded(): boolean {
    return this.#handedIndex < this.lastIndex;
  }

  /** A write is on its way to disk. */
  get isStoring(): boolean {
    return this.#writes.length > 0;
  }

  /** The disk is running out of room for the log. */
  get isShort(): boolean {
    return this.#stored.isShort;
  }

  /** Returns the membership in force as of an entry. */
  membershipAt(index: number): Membership {
    const found = this.#memberships.findLast((stored) => stored.index <= index);
    return found?.membership ?? noMembership;
  }

  /** Returns the term of an entry or of the base; undefined if it is not known. */
  termOf(index: number): number | undefined {
    if (index === this.lastIndex) return this.lastTerm;
    if (index > this.lastIndex || index < 0) return undefined;
    if (index >= this.#memoryIndex) return this.#at(index).term;
    const { base } = this;
    if (index <= base.index) return index === base.index ? base.term : undefined;
    return this.#stored.termOf(index);
  }

  /** Returns whether a log with this last entry is at least as up-to-date as this one (Raft §3.6.1). */
  isUpToDate(last: { readonly lastIndex: number; readonly lastTerm: number }): boolean {
    return last.lastTerm > this.lastTerm ||
      (last.lastTerm === this.lastTerm && last.lastIndex >= this.lastIndex);
  }

  /**
   * Returns the last entry at or before an index whose term is not above a given one. If there is none, it
   * returns an index whose term is not known.
   */
  lastIndexOfTerm(index: number, term: number): number {
    // A binary search, as terms never fall along the log.
    let low = this.base.index - 1;
    let high = Math.min(index, this.lastIndex);
    while (low < high) {
      const middle = low + Math.ceil((high - low) / 2);
      const found = this.termOf(middle);
      if (found === undefined || found <= term) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  append(entry: Entry): void {
    const { index, term, kind } = entry;
    invariant(
      index === this.lastIndex + 1 && term >= this.lastTerm,
      () => `Entry ${index} of term ${term} behind ${this.lastIndex} of ${this.lastTerm}`,
    );
    this.#memory.push(entry);
    this.#memoryBytes += entrySizeBytes(entry);
    this.#reportSize();
    this.lastIndex = index;
    this.lastTerm = term;
    if (kind !== "membership") return;
    this.#memberships.push({ index, membership: decodeMembership(entry.payload) });
    this.#useNewestMembership();
  }

  /** Drops all entries after an index. */
  cut(index: number): void {
    if (index >= this.lastIndex) return;
    const term = this.termOf(index);
    invariant(term !== undefined, () => `Cannot cut behind ${index}: its term is not known`);
    const keptCount = Math.max(0, index + 1 - this.#memoryIndex);
    for (const entry of this.#memory.splice(keptCount)) {
      this.#memoryBytes -= entrySizeBytes(entry);
    }
    this.#memoryIndex = Math.min(this.#memoryIndex, index + 1);
    this.#endAt({ index, term });
    this.#memberships.length = this.#memberships.findLastIndex((stored) => stored.index <= index) +
      1;
    this.#useNewestMembership();
  }

  /** Drops and returns the entries that are not durable: the disk did not take them. */
  dropUnstored(): EntryId[] {
    const dropped: EntryId[] = [];
    for (let index = this.storedIndex + 1; index <= this.lastIndex; index++) {
      dropped.push({ index, term: this.#at(index).term });
    }
    this.cut(this.storedIndex);
    this.#writes = [];
    return dropped;
  }

  /** Returns the entries to be stored next. They are on their way to disk from now on, as is the term. */
  handOut(term: number): Entry[] {
    const { lastIndex, lastTerm } = this;
    const entries = this.#memory.slice(this.#handedIndex + 1 - this.#memoryIndex);
    this.#handedIndex = lastIndex;
    this.#writes.push({ term, lastIndex, lastTerm, index: lastIndex });
    return entries;
  }

  /** Takes note that a write, and all before it, is durable. It is named by the term and its last entry. */
  acknowledge(
    { term, index, indexTerm }: { term: number; index: number; indexTerm: number },
  ): void {
    const place = this.#writes.findIndex((write) =>
      write.term === term && write.lastIndex === index && write.lastTerm === indexTerm
    );
    for (const write of this.#writes.splice(0, place + 1)) {
      this.storedIndex = Math.max(this.storedIndex, write.index);
      this.durableTerm = Math.max(this.durableTerm, write.term);
    }
    this.#evict(this.#cacheSizeBytesMax, this.storedIndex);
    this.#budget?.enforce();
  }

  /**
   * Returns entries from an index on: at least one if there is one up to `to`, and about `sizeBytesMax`.
   *
   * @throws {ConsensusError} `corruption`. @throws {DiskError}
   */
  entries(
    from: number,
    options: { readonly to: number; readonly sizeBytesMax: number },
  ): Entry[] {
    const { sizeBytesMax } = options;
    const to = Math.min(options.to, this.lastIndex);
    if (from > to) return [];
    if (from < this.#memoryIndex) {
      invariant(from > this.base.index, () => `Entry ${from} is gone: base ${this.base.index}`);
      return this.#stored.entries(from, { to: Math.min(to, this.#memoryIndex - 1), sizeBytesMax });
    }
    let sizeBytes = entrySizeBytes(this.#at(from));
    let end = from + 1;
    for (; end <= to; end++) {
      sizeBytes += entrySizeBytes(this.#at(end));
      if (sizeBytes > sizeBytesMax) break;
    }
    return this.#memory.slice(from - this.#memoryIndex, end - this.#memoryIndex);
  }

  /** Begins anew after a snapshot, without entries. */
  restart(base: EntryId, membership: Membership): void {
    this.#base = base;
    this.#memory = [];
    this.#memoryBytes = 0;
    this.#memoryIndex = base.index + 1;
    this.#endAt(base);
    this.storedIndex = base.index;
    this.#handedIndex = base.index;
    this.#memberships.splice(0, Infinity, { index: base.index, membership });
    this.#useNewestMembership();
  }

  #at(index: number): Entry {
    const entry = this.#memory[index - this.#memoryIndex];
    invariant(entry?.index === index, () => `Memory lacks entry ${index}`);
    return entry;
  }

  #endAt({ index, term }: EntryId): void {
    this.lastIndex = index;
    this.lastTerm = term;
    this.storedIndex = Math.min(this.storedIndex, index);
    this.#handedIndex = Math.min(this.#handedIndex, index);
    for (const write of this.#writes) write.index = Math.min(write.index, index);
    this.#reportSize();
  }

  #useNewestMembership(): void {
    // Those before the base are not needed any more.
    while (this.#memberships.length > 1 && this.#memberships[1].index <= this.base.index) {
      this.#memberships.shift();
    }
    const newest = this.#memberships.at(-1);
    this.membership = newest?.membership ?? noMembership;
    this.membershipIndex = newest?.index ?? 0;
  }

  /** Lets entries up to an index leave the cache before it is full. They can still be read from the stored log. */
  uncache(index: number): void {
    this.#unneededIndex = index;
    this.#evict(unneededSizeBytesMax, Math.min(index, this.storedIndex));
  }

  evictUnneeded(): void {
    this.#evict(0, Math.min(this.#unneededIndex, this.storedIndex));
  }

  shrink(fraction: number): void {
    // By count too, because the newer entries may be the smaller ones.
    const lastEvicted = this.lastIndex - Math.floor(fraction * this.#memory.length);
    this.#evict(fraction * this.#memoryBytes, this.storedIndex);
    this.#evict(0, Math.min(lastEvicted, this.storedIndex));
  }

  /** Stops counting against the shared budget. */
  leaveBudget(): void {
    this.#budget?.report(this, 0);
    this.#budget = undefined;
  }

  /** Drops the oldest entries up to a durable index from memory, if it is over a bound. */
  #evict(sizeBytesMax: number, indexMax: number): void {
    if (this.#memoryBytes <= sizeBytesMax || this.#memoryIndex > indexMax) return;
    const keptBytes = sizeBytesMax * cacheKeptFraction;
    let count = 0;
    while (this.#memoryBytes > keptBytes && this.#memoryIndex + count <= indexMax) {
      this.#memoryBytes -= entrySizeBytes(this.#memory[count]);
      count++;
    }
    this.#memory.splice(0, count);
    this.#memoryIndex += count;
    this.#reportSize();
  }

  #reportSize(): void {
    this.#budget?.report(this, this.#memoryBytes + cachedOverheadBytes * this.#memory.length);
  }
}
