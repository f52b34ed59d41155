/**
 * The memtables of one tree: the active one, which takes writes, and frozen ones that wait for their
 * flush.
 *
 * Invariants:
 *
 *  1. A memtable is frozen between two applied entries only, so a flush never splits one. An entry that is too large
 *     for that spills (`lsm/spill.ts`).
 *  2. Versions never fall from one entry to the next, so the state at a committed version never changes. Only
 *     a late write comes below: of a key that nobody could read at that version until then.
 *  3. Every version of a key in a newer memtable is above those in an older one.
 *  4. While an entry is suspended, `newestVersion` and `drops` are those of the last committed entry.
 *
 * @module
 */
import { type AppliedState, checkFollows } from "../mvcc/applied_state.ts";
import { BlockTally } from "../model/block_tally.ts";
import type { Drop } from "../model/catalog.ts";
import { type Cursor, EntryKind } from "../model/cursor.ts";
import { buggify, invariant } from "../env/mod.ts";
import { lockSpace } from "../model/key_space.ts";
import { LateWrites } from "./late_writes.ts";
import { Memtable } from "./memtable.ts";
import type { MemoryBudget, MemoryShare } from "./memory_budget.ts";
import type { WrittenKeys } from "../mvcc/dead_range_skipper.ts";
import { DeadRanges } from "../mvcc/dead_ranges.ts";
import { dropsOf } from "../mvcc/drops.ts";
import { LeapingCursor, type LeapOptions } from "../mvcc/leaping_cursor.ts";
import { largestHorizon, withCounts } from "../mvcc/retention.ts";

/** A memtable that waits for its flush. */
export interface FrozenMemtable {
  /** May be empty: then the flush records the state alone. */
  readonly memtable: Memtable;
  /** The state as of the last entry in it. */
  readonly applied: AppliedState;
}

/** The active memtable, while its suspended entry waits to be spilled. */
export interface SpillRequest extends FrozenMemtable {
  /** The number of its first entries, which belong to `applied` and earlier log entries. */
  readonly committedCount: number;
}

/** What `writtenBytes` counts for each write in addition to its key and value. */
export const writeOverheadBytes = 16;

/** Counts the writes of the tree keys with a prefix, until its end. */
export interface WriteTally {
  /** `Infinity` once another tree has taken the place of this one. */
  readonly count: number;
  end(): void;
}

/** Is told of the changes to a tree while they are applied. Its methods must be quick, and must not throw. */
export interface WriteObserver {
  written(treeKey: string, sizeBytes: number): void;
  /** Gets all drops of the catalog whenever they may have changed. */
  dropped(drops: readonly Drop[]): void;
  /** Another tree has taken the place of this one. */
  replaced(): void;
}

/** All writes of a tree that are not in an sstable yet. */
export class Memtables {
  /** Called for every memtable that waits for its flush from now on. */
  onFreeze = () => {};
  observer: WriteObserver | undefined;
  /** Part of the size limit at which the active memtable is full. */
  fullFraction = 1;
  /** See `Engine.writtenBytes`. */
  writtenBytes: number = 0;
  /** The drops of the entry that is being applied; between two entries, those of the last one. */
  drops: readonly Drop[];
  /** Covers the whole tree. It is kept here because every write must update it. */
  readonly deadRanges: DeadRanges;
  readonly #sizeBytesMax: number;
  readonly #readBytesMax: number;
  readonly #share: MemoryShare;
  readonly #late = new LateWrites();
  #active = new Memtable();
  #reads = new BlockTally();
  #frozen: FrozenMemtable[] = [];
  #freezeCount = 0;
  /** The entry count of the active memtable before the first write of the current log entry. */
  #committedCount = 0;
  /** Its size at that time. */
  #committedBytes = 0;
  #spillRequest: SpillRequest | undefined;
  #spillCount = 0;
  #entrySpillCount = 0;
  #applied: AppliedState;
  #largestHorizon: number;
  #newestVersion: number;
  #isMidEntry = false;
  /** The state of the current entry while it is suspended. */
  #suspended: { readonly newestVersion: number; readonly drops: readonly Drop[] } | undefined;
  /** Set while a freeze waits for the end of the current entry. */
  #deferredFreeze: PromiseWithResolvers<void> | undefined;
  #tallies: { readonly prefix: string; count: number }[] = [];

  constructor(options: {
    applied: AppliedState;
    sizeBytesMax: number;
    /** A memtable is also full once its entries have read this much, because a restart repeats those reads. */
    readBytesMax: number;
    budget: MemoryBudget;
  }) {
    this.#applied = options.applied;
    this.drops = dropsOf(options.applied.horizons);
    this.#largestHorizon = largestHorizon(options.applied.horizons);
    this.#newestVersion = options.applied.lastVersion;
    this.#sizeBytesMax = options.sizeBytesMax;
    this.#readBytesMax = options.readBytesMax;
    this.deadRanges = new DeadRanges(options.budget.deadRanges);
    this.#share = options.budget.join(() => this.freeze());
  }

  get active(): Memtable {
    return this.#active;
  }

  /** The blocks that the entries of the active memtable have read. */
  get reads(): BlockTally {
    return this.#reads;
  }

  /** Newest first. */
  get frozen(): readonly FrozenMemtable[] {
    return this.#frozen;
  }

  get applied(): AppliedState {
    return this.#applied;
  }

  /** The oldest version at which every key can be read, as of the last commit. */
  get largestHorizon(): number {
    return this.#largestHorizon;
  }

  /** The largest version of all entries. */
  get newestVersion(): number {
    return this.#newestVersion;
  }

  /** How full the active memtable is, by its size or its reads; above 1 when a large entry came last. */
  get fillFraction(): number {
    return Math.max(
      this.#active.sizeBytes / (this.#sizeBytesMax * this.fullFraction),
      this.#reads.sizeBytes / this.#readBytesMax,
    );
  }

  get frozenBytes(): number {
    return this.#frozen.reduce((total, { memtable }) => total + memtable.sizeBytes, 0);
  }

  /** All memtables, newest first. */
  get all(): Memtable[] {
    return [this.#active, ...this.#frozen.map(({ memtable }) => memtable)];
  }

  /** Returns cursors over all memtables, newest first. They may leave out what the drops of a read hide. */
  cursors(read?: Omit<LeapOptions, "partOf">): Cursor[] {
    return this.all
      // One that is empty now gets only entries that are too new for these cursors.
      .filter(({ entryCount }) => entryCount > 0)
      .map((memtable) => {
        if (read === undefined) return memtable.cursor();
        const partOf = (key: string, hidden: Drop) => memtable.spanAround(key, hidden);
        return new LeapingCursor(memtable.cursor(), { ...read, partOf });
      });
  }

  write(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    const { lastVersion } = this.#applied;
    // A message closure would be allocated for every write.
    if (!(version > lastVersion)) {
      invariant(false, `Versions rise: ${lastVersion}, then ${version}`);
    }
    this.#put(key, version, kind, source, start, end);
  }

  /** Adds a write below the last version. */
  writeLate(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    if (version <= this.#applied.lastVersion) {
      this.#late.add(key, version, this.#applied.index + 1);
    }
    this.#put(key, version, kind, source, start, end);
  }

  /** Tells whether a write belongs to an entry behind another one, though its version does not say so. */
  isLater(key: string, version: number, index: number): boolean {
    return this.#late.indexOf(key, version) > index;
  }

  #put(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    if (!this.#isMidEntry) {
      this.#committedCount = this.#active.entryCount;
      this.#committedBytes = this.#active.sizeBytes;
      this.#isMidEntry = true;
    }
    if (kind === EntryKind.value) this.deadRanges.exclude(key);
    if (version > this.#newestVersion) this.#newestVersion = version;
    this.#active.put(key, version, kind, source, start, end);
    if (key[0] !== lockSpace) this.writtenBytes += writeOverheadBytes + key.length + end - start;
    for (const tally of this.#tallies) if (key.startsWith(tally.prefix)) tally.count++;
    this.observer?.written(key, key.length + end - start);
  }

  /**
   * Returns a function that finds the keys written after the last commit so far, at no cost to writers.
   * It works until the successor of the active memtable is flushed, and not across a spill, `retract` or `replace`.
   */
  trackWrites(): WrittenKeys {
    const first = this.#active;
    const entryCount = this.#isMidEntry ? this.#committedCount : first.entryCount;
    const freezeCount = this.#freezeCount;
    const spillCount = this.#spillCount - this.#entrySpillCount;
    return (start, end) => {
      if (spillCount !== this.#spillCount) return undefined;
      const { all } = this;
      const laterCount = this.#freezeCount - freezeCount;
      if (laterCount > all.length) return undefined;
      return first.keysWrittenSince(entryCount, { start, end }).concat(
        ...all.slice(0, laterCount).map((later) => later.keysWrittenSince(0, { start, end })),
      );
    };
  }

  tallyWrites(prefix: string): WriteTally {
    const end = () => void (this.#tallies = this.#tallies.filter((other) => other !== tally));
    const tally = { prefix, count: 0, end };
    this.#tallies.push(tally);
    return tally;
  }

  get isSuspended(): boolean {
    return this.#suspended !== undefined;
  }

  /** Resolves once a freeze that has met a suspended entry is done; undefined if there is none. */
  get deferredFreeze(): Promise<void> | undefined {
    return this.#deferredFreeze?.promise;
  }

  /** The memory of the writes of the current entry that are not spilled. */
  get entryBytes(): number {
    const isInMemory = this.#isMidEntry && this.#active.entryCount > this.#committedCount;
    return isInMemory ? this.#active.sizeBytes - this.#committedBytes : 0;
  }

  /** How often the current entry has spilled. */
  get entrySpillCount(): number {
    return this.#entrySpillCount;
  }

  /** Undefined once the spill is done or canceled, or its entry is rolled back. */
  get spillRequest(): SpillRequest | undefined {
    return this.#spillRequest;
  }

  /** Begins a spill. The entry must stay suspended until its end, unless it is rolled back. */
  requestSpill(): SpillRequest {
    invariant(this.isSuspended && this.entryBytes !== 0, "A suspended entry with writes spills");
    return this.#spillRequest = {
      memtable: this.#active,
      applied: this.#applied,
      committedCount: this.#committedCount,
    };
  }

  cancelSpill(): void {
    this.#spillRequest = undefined;
  }

  /** Ends a spill: all of the active memtable is in tables. */
  spilled(): void {
    const { index } = this.#applied;
    this.#spillRequest = undefined;
    this.#spillCount++;
    this.#entrySpillCount++;
    this.#active = new Memtable();
    this.#committedCount = this.#committedBytes = 0;
    this.#late.retain((late) => late > index);
    this.#report();
  }

  /** See `Engine.suspend`. */
  suspend(): void {
    invariant(this.#suspended === undefined, "A running entry is suspended");
    this.#suspended = { newestVersion: this.#newestVersion, drops: this.drops };
    this.#newestVersion = this.#applied.lastVersion;
    this.drops = dropsOf(this.#applied.horizons);
    this.#report();
  }

  resume(): void {
    invariant(this.#suspended !== undefined, "A suspended entry is resumed");
    this.#newestVersion = this.#suspended.newestVersion;
    this.drops = this.#suspended.drops;
    this.#suspended = undefined;
  }

  /** Ends an entry, and completes its rules. Freezes a full memtable. */
  commit(state: AppliedState): void {
    invariant(this.#suspended === undefined, "An entry is resumed before its commit");
    invariant(this.#spillRequest === undefined, "An entry waits for its spill");
    checkFollows(state, this.#applied);
    invariant(
      state.lastVersion >= this.#newestVersion,
      () => `A state covers its writes: ${state.lastVersion}, written ${this.#newestVersion}`,
    );
    const horizons = withCounts(state.horizons, this.#applied.horizons);
    if (dropsOf(horizons) !== dropsOf(this.#applied.horizons)) {
      this.observer?.dropped(dropsOf(horizons));
    }
    this.#applied = horizons === state.horizons ? state : { ...state, horizons };
    this.#largestHorizon = largestHorizon(horizons);
    this.drops = dropsOf(horizons);
    this.#newestVersion = state.lastVersion;
    this.#isMidEntry = false;
    // The next flush installs the staged tables, so this entry must be its last.
    const hasSpilled = this.#entrySpillCount > 0;
    this.#entrySpillCount = 0;
    if (hasSpilled || this.#deferredFreeze !== undefined) this.freeze();
    else if (this.fillFraction >= 1 || buggify("memtable_frozen_early")) this.freeze();
    else this.#report();
  }

  /** Takes back the writes of an entry that could not be applied to its end. */
  retract(): void {
    this.#spillRequest = undefined;
    this.#entrySpillCount = 0;
    this.deadRanges.clear();
    this.drops = dropsOf(this.#applied.horizons);
    if (this.#isMidEntry) this.#removeUncommitted();
    if (this.#deferredFreeze !== undefined) this.freeze();
  }

  #removeUncommitted(): void {
    const { lastVersion } = this.#applied;
    const { index } = this.#applied;
    this.#active = this.#active.without((key, version) =>
      version > lastVersion || this.isLater(key, version, index)
    );
    this.#late.retain((late) => late <= index);
    this.#newestVersion = lastVersion;
    this.#isMidEntry = false;
    // The same entry may fail again and again. From the second time on there is nothing to copy.
    if (this.#active.entryCount > 0) this.freeze();
    else this.#report();
  }

  /** Freezes the active memtable; a fresh one takes over. If an entry is suspended, that happens at its end. */
  freeze(): void {
    if (this.#suspended !== undefined) {
      this.#deferredFreeze ??= Promise.withResolvers();
      return;
    }
    this.#deferredFreeze?.resolve();
    this.#deferredFreeze = undefined;
    invariant(!this.#isMidEntry, "A memtable is frozen between two entries");
    this.#freezeCount++;
    this.#frozen.unshift({ memtable: this.#active, applied: this.#applied });
    this.#active = new Memtable();
    this.#reads = new BlockTally();
    this.#report();
    this.onFreeze();
  }

  /** Forgets the oldest frozen memtable: its entries are in a durable table. */
  dropOldest(): void {
    invariant(this.#frozen.length > 0, "A memtable that was flushed was frozen");
    const { index } = this.#frozen[this.#frozen.length - 1].applied;
    this.#frozen = this.#frozen.slice(0, -1);
    this.#late.retain((late) => late > index);
    this.#report();
  }

  /** Takes drops that hide nothing any more out of the applied state. Between two entries. */
  forget(spent: ReadonlySet<Drop>): void {
    const { horizons } = this.#applied;
    invariant(horizons.catalog?.drops === this.drops, "Drops are forgotten between two entries");
    this.drops = this.drops.filter((drop) => !spent.has(drop));
    const catalog = { ...horizons.catalog, drops: this.drops };
    this.#applied = { ...this.#applied, horizons: { ...horizons, catalog } };
  }

  /** Forgets everything: another tree takes the place of this one. */
  replace(applied: AppliedState): void {
    invariant(!this.#isMidEntry && !this.isSuspended, "A tree is replaced between two entries");
    this.#active = new Memtable();
    this.#reads = new BlockTally();
    this.#frozen = [];
    this.#late.retain(() => false);
    this.deadRanges.clear();
    for (const tally of this.#tallies) tally.count = Infinity;
    this.observer?.replaced();
    this.#applied = applied;
    this.drops = dropsOf(applied.horizons);
    this.#largestHorizon = largestHorizon(applied.horizons);
    this.#newestVersion = applied.lastVersion;
    this.#report();
  }

  close(): void {
    this.#deferredFreeze?.resolve();
    this.deadRanges.clear();
    this.#share.leave();
  }

  #report(): void {
    this.#share.report(this.#active.sizeBytes, this.frozenBytes);
  }
}
