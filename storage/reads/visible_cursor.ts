/**
 * A cursor over the visible values at one version: of each key the newest value at or below that
 * version, unless it has expired or a drop hides it.
 *
 * The inner cursor has all entries, the newest of a key first. On the way forward the first entry
 * at or below the version decides. On the way back the oldest entry of a key comes first. So the
 * last entry at or below the version decides, and the cursor keeps it while it leaves the key.
 *
 * The way to the next value may be long if many keys were deleted. `pauseAfterCount` makes the
 * cursor pause on the way, so that the caller can let other work run before it calls `resume`.
 * Pauses depend on compaction and on the cache of dead ranges, so they differ between replicas and
 * must not affect the result of a command.
 *
 * With `task`, the cursor also pauses for a block on a slow disk. That leaves the inner cursor in an
 * undefined state, so `resume` seeks it to the first key that is not decided yet.
 *
 * The inner cursor may show a large value shortened. It is read only if the cursor stops on it.
 *
 * @module
 */
import type { Drop } from "../model/catalog.ts";
import {
  type Cursor,
  EntryKind,
  skipKey,
  skippedCountMax,
  type ValueSink,
  versionMax,
} from "../model/cursor.ts";
import { ReadAhead } from "./read_ahead.ts";
import { DeadRangeSkipper, type WrittenKeys } from "../mvcc/dead_range_skipper.ts";
import type { DeadRange, DeadRanges } from "../mvcc/dead_ranges.ts";
import { hiddenThrough } from "../mvcc/drops.ts";
import { expiryOf } from "../mvcc/expiry.ts";
import type { TreeRange } from "../mvcc/retention.ts";
import { blockMiss } from "../cache/block_miss.ts";
import { isOutline, isShortened, wholeValueOf } from "../sstable/block_outline.ts";
import type { ReadTask } from "./read_task.ts";

const noBytes = new Uint8Array(0);

/** Skipping a dead range counts as this many keys towards a pause. */
const keysPerSkip = 32;

/** The range of a {@linkcode VisibleCursor}. */
export interface VisibleRange extends TreeRange {
  /** The version of the read. */
  readonly version: number;
  /** Starts at the end and goes back. */
  readonly reverse?: boolean;
  /** The number of keys without a value before a pause; unlimited by default. */
  readonly pauseAfterCount?: number;
  /** Makes the cursor pause instead of blocking on a slow disk. */
  readonly task?: ReadTask;
  /** Makes the cursor stop as after `unload` where it has found a key without reading its large value. */
  readonly defersLargeValues?: boolean;
}

/** Options of a {@linkcode VisibleCursor}. */
export interface VisibleOptions extends VisibleRange {
  /** That of the table options. Without it no value expires. */
  readonly expiryFlag?: number;
  /** The version at which a value must not have expired; `version` by default. */
  readonly expiryVersion?: number;
  /** The drops that the read heeds: none is above its version. */
  readonly drops?: readonly Drop[];
  /** Enables skipping of dead ranges. */
  readonly skipping?: { readonly ranges: DeadRanges; readonly writtenKeys: WrittenKeys };
  /** Called once, by `close()`. */
  readonly release?: () => void;
}

/** A cursor over visible values, one per key. It starts on the first one. */
export class VisibleCursor {
  /** True while the cursor is on a value. The fields below are valid only then. */
  isValid = false;
  /** True while the cursor pauses on the way to the next value. `isValid` is false then. */
  isPaused = false;
  /** True during a pause on a known key, whose value `resume` reads. */
  isUnloaded = false;
  key = "";
  version = 0;
  /** The buffer with the value, from `valueStart` to `valueEnd`. Its bytes never change. */
  source: Uint8Array = noBytes;
  valueStart = 0;
  valueEnd = 0;
  readonly #inner: Cursor;
  readonly #start: string;
  readonly #end: string | undefined;
  readonly #readVersion: number;
  readonly #expiryFlag: number | undefined;
  readonly #expiryVersion: number;
  readonly #drops: readonly Drop[];
  /** No drop hides an entry above this version. */
  readonly #droppedVersion: number;
  readonly #isReverse: boolean;
  readonly #pauseAfterCount: number;
  readonly #skipper: DeadRangeSkipper | undefined;
  readonly #task: ReadTask | undefined;
  readonly #readAhead: ReadAhead | undefined;
  #release: (() => void) | undefined;
  /** The scan has decided all keys before this one in its direction. Undefined at an open end. */
  #reachedKey: string | undefined;
  #isReachedKeyDecided: boolean;
  /** The reached key at the last miss. */
  #missedKey: string | undefined;
  #needsSeek = true;
  readonly #defersLargeValues: boolean;
  /** Set from `unload` until the cursor is on that value again. */
  #isValueWanted = false;
  /** Set until the first key is found. The cursors of all shards may wait for theirs at once. */
  #isStarting = true;
  /** Set if a miss has released the blocks, until the scan advances. */
  #hasReleased = false;

  /** @param inner All entries. Used by this cursor only. */
  constructor(inner: Cursor, options: VisibleOptions) {
    this.#inner = inner;
    this.#start = options.start;
    this.#end = options.end;
    this.#readVersion = options.version;
    this.#expiryFlag = options.expiryFlag;
    this.#expiryVersion = options.expiryVersion ?? options.version;
    this.#drops = options.drops ?? [];
    this.#droppedVersion = this.#drops.reduce((most, { version }) => Math.max(most, version), -1);
    this.#isReverse = options.reverse ?? false;
    this.#pauseAfterCount = options.pauseAfterCount ?? Infinity;
    this.#release = options.release;
    this.#skipper = options.skipping && new DeadRangeSkipper(options.skipping.ranges, {
      version: this.#readVersion,
      expiryVersion: this.#expiryVersion,
      droppedVersion: this.#droppedVersion,
      isReverse: this.#isReverse,
      writtenKeys: options.skipping.writtenKeys,
    });
    this.#defersLargeValues = options.defersLargeValues ?? false;
    this.#task = options.task;
    this.#readAhead = options.task && new ReadAhead(options, options.task);
    this.#reachedKey = this.#isReverse ? options.end : options.start;
    this.#isReachedKeyDecided = this.#isReverse;
    this.resume();
  }

  /** Moves to the next value. Only if `isValid`. */
  next(): void {
    const readAhead = this.#readAhead;
    if (readAhead === undefined) return VisibleCursor.#move(this);
    if (readAhead.attempt(VisibleCursor.#move, this) !== blockMiss) {
      if (!this.isValid && !this.isPaused) readAhead.release();
      return;
    }
    const hasAdvanced = this.#reachedKey !== this.#missedKey;
    if (hasAdvanced) this.#hasReleased = false;
    // Outlines let the next attempt pass the blocks. They may not be cached, so it tries that once per position.
    if (this.#defersLargeValues && this.#isStarting && !this.#hasReleased && this.loadedBytes > 0) {
      this.#hasReleased = true;
      this.#releaseBlocks();
    }
    this.#missedKey = this.#reachedKey;
    this.#task?.waitFor(readAhead.load(hasAdvanced ? this.#reachedKey : undefined));
    this.#needsSeek = true;
    this.#pause();
  }

  /** As `Cursor.drain`, over visible values. Only if `isValid`. */
  drain(sink: ValueSink): void {
    if (this.#isReverse || this.#drops.length > 0 || this.#end === undefined) return;
    if (isOutline(this.#inner.source)) return;
    this.#inner.drain?.(sink, this.#end, this.#readVersion);
    this.#show();
  }

  /** Continues after a pause. Only if `isPaused`. */
  resume(): void {
    this.isPaused = this.isUnloaded = false;
    this.next();
  }

  /** The size of the large blocks that the cursor keeps in memory. */
  get loadedBytes(): number {
    return this.#inner.loadedBytes ?? 0;
  }

  /** Releases its blocks. If it is on a value, it pauses but keeps `key`, and `resume` reads that value again. */
  unload(): void {
    if (this.isPaused) return;
    this.#releaseBlocks();
    if (!this.isValid) return;
    this.#reach(this.key, false);
    this.#needsSeek = this.isUnloaded = this.#isValueWanted = true;
    this.#pause();
  }

  /** Closes the cursor and releases its files. Harmless when repeated. */
  close(): void {
    this.isValid = false;
    this.isPaused = false;
    const release = this.#release;
    this.#release = undefined;
    this.#readAhead?.release();
    release?.();
  }

  /** Static, so that a step allocates no closure. */
  static #move(cursor: VisibleCursor): void {
    if (cursor.#needsSeek) cursor.#seekUndecided();
    if (cursor.#isReverse) {
      cursor.#showReverse();
    } else {
      if (cursor.isValid) cursor.#skipKey(cursor.key);
      cursor.#showForward();
    }
    if (cursor.isValid) cursor.#completeValue();
    else cursor.source = noBytes;
  }

  #completeValue(): void {
    this.#isStarting = false;
    if (isShortened(this)) {
      if (this.#defersLargeValues && !this.#isValueWanted) return this.unload();
      // After a miss, the cursor returns to this key.
      this.#reach(this.key, false);
      this.isValid = false;
      const { source, valueStart, valueEnd } = wholeValueOf(this);
      this.isValid = true;
      this.source = source;
      this.valueStart = valueStart;
      this.valueEnd = valueEnd;
    }
    this.#isValueWanted = false;
  }

  #releaseBlocks(): void {
    this.#inner.unload?.();
    this.#readAhead?.release();
    this.source = noBytes;
  }

  #seekUndecided(): void {
    const key = this.#reachedKey;
    const isDecided = this.#isReachedKeyDecided;
    if (key === undefined) this.#inner.seekToLast();
    else if (this.#isReverse) this.#inner.seekBefore(isDecided ? key : `${key}\0`, versionMax);
    else this.#inner.seek(isDecided ? `${key}\0` : key, versionMax);
    this.#needsSeek = false;
  }

  /** Must precede every move of the inner cursor from a new key. */
  #reach(key: string, isDecided: boolean): void {
    this.#reachedKey = key;
    this.#isReachedKeyDecided = isDecided;
  }

  /** Moves forward to the next visible value. The inner cursor is on the newest entry of a key. */
  #showForward(): void {
    const inner = this.#inner;
    const end = this.#end;
    const readVersion = this.#readVersion;
    let newerCount = 0;
    let passedCount = 0;
    while (inner.isValid && (end === undefined || inner.key < end)) {
      if (passedCount >= this.#pauseAfterCount) return this.#pause();
      if (inner.version > readVersion) {
        this.#reach(inner.key, false);
        this.#skipper?.endRun(inner.key);
        passedCount++;
        if (++newerCount % skippedCountMax === 0) inner.seek(inner.key, readVersion);
        else inner.next();
        continue;
      }
      const key = inner.key;
      if (this.#isLive()) {
        this.#skipper?.endRun(key);
        return this.#show();
      }
      passedCount++;
      const dead = this.#skipper?.pass(key);
      if (dead === undefined) this.#skipKey(key);
      else if (this.#skipRange(dead)) passedCount += keysPerSkip;
      else break;
    }
    this.#skipper?.endRun();
    this.isValid = false;
  }

  /** Seeks beyond a dead range. Returns false instead if it covers the rest of the scan. */
  #skipRange({ start, end }: DeadRange): boolean {
    if (this.#isReverse) {
      if (start <= this.#start) return false;
      this.#reach(start, true);
      this.#inner.seekBefore(start, versionMax);
    } else {
      if (this.#end !== undefined && end >= this.#end) return false;
      this.#reach(end, false);
      this.#inner.seek(end, versionMax);
    }
    return true;
  }

  /** Moves beyond the current key. */
  #skipKey(key: string): void {
    this.#reach(key, true);
    skipKey(this.#inner);
  }

  /** Moves back to the next visible value. The inner cursor is on the oldest entry of a key. */
  #showReverse(): void {
    const inner = this.#inner;
    let passedCount = 0;
    while (inner.isValid && inner.key >= this.#start) {
      if (passedCount >= this.#pauseAfterCount) return this.#pause();
      passedCount++;
      const key = inner.key;
      this.#reach(key, false);
      const isVisible = this.#showNewestBackward(key);
      for (let count = 0; inner.isValid && inner.key === key; count++) {
        if (count === skippedCountMax) inner.seekBefore(key, versionMax);
        else inner.previous();
      }
      if (isVisible) return this.#skipper?.endRun(key);
      const dead = this.#skipper?.pass(key);
      if (dead === undefined) continue;
      if (!this.#skipRange(dead)) break;
      passedCount += keysPerSkip;
    }
    this.#skipper?.endRun();
    this.isValid = false;
  }

  /** Shows the visible value of a key, if any, from the oldest entry of the key on. */
  #showNewestBackward(key: string): boolean {
    const inner = this.#inner;
    let isVisible = false;
    for (let count = 0; inner.isValid && inner.key === key; count++) {
      if (inner.version > this.#readVersion) {
        this.#skipper?.endRun(key);
        break;
      }
      const isDecided = count === skippedCountMax;
      if (isDecided) this.#seekVisibleEntry(key);
      isVisible = this.#isLive();
      if (isVisible) this.#show();
      if (isDecided) {
        inner.seekBefore(key, versionMax);
        break;
      }
      inner.previous();
    }
    return isVisible;
  }

  /** Seeks to the newest entry of a key at or below the read version. The key must have one. */
  #seekVisibleEntry(key: string): void {
    this.#inner.seek(key, versionMax);
    if (this.#inner.version <= this.#readVersion) return;
    this.#skipper?.endRun(key);
    this.#inner.seek(key, this.#readVersion);
  }

  /** Tells whether the current entry is a value that has not expired and is not hidden. */
  #isLive(): boolean {
    const { key, version, kind, source, valueStart, valueEnd } = this.#inner;
    if (version <= this.#droppedVersion && version <= hiddenThrough(this.#drops, key, versionMax)) {
      return false;
    }
    return kind === EntryKind.value &&
      expiryOf(key, kind, source, valueStart, valueEnd, this.#expiryFlag) > this.#expiryVersion;
  }

  #pause(): void {
    this.isValid = false;
    this.isPaused = true;
  }

  #show(): void {
    const inner = this.#inner;
    this.isValid = true;
    this.key = inner.key;
    this.version = inner.version;
    this.source = inner.source;
    this.valueStart = inner.valueStart;
    this.valueEnd = inner.valueEnd;
  }
}
