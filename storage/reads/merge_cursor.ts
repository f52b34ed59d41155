/**
 * Merges sorted sources into one sequence.
 *
 * A binary heap holds the sources, the one with the smallest entry at its root. Neighbouring
 * entries mostly come from the same source. So the cursor remembers the second smallest source:
 * while the root stays before it, a step costs one comparison.
 *
 * If two sources hold the same (key, version), the first source wins and the other entry is
 * skipped. So the newest source comes first.
 *
 * Invariants:
 *
 *  1. On the way forward every source is at or after the current entry; on the way back, at or
 *     before.
 *  2. The heap holds exactly the sources that have an entry left.
 *
 * @module
 */
import { type Cursor, EntryKind, skipKey, type ValueSink } from "../model/cursor.ts";
import { mapReads } from "./read_ahead.ts";

const noBytes = new Uint8Array(0);

interface RankedSource {
  readonly cursor: Cursor;
  /** The place among the sources: the smaller one wins a tie. */
  readonly rank: number;
}

/** A cursor over sorted sources, the newest source first. It moves the sources. */
export class MergeCursor implements Cursor {
  isValid = false;
  key = "";
  version = 0;
  kind: EntryKind = EntryKind.tombstone;
  source: Uint8Array = noBytes;
  valueStart = 0;
  valueEnd = 0;
  /** The place of the current entry's source among the sources. */
  rank = 0;
  readonly #sources: readonly RankedSource[];
  readonly #heap: RankedSource[] = [];
  /** The second smallest source: the smaller child of the root. */
  #runnerUp: RankedSource | undefined;
  #isReverse = false;

  constructor(sources: readonly Cursor[]) {
    this.#sources = sources.map((cursor, rank) => ({ cursor, rank }));
  }

  get loadedBytes(): number {
    let sizeBytes = 0;
    for (const { cursor } of this.#sources) sizeBytes += cursor.loadedBytes ?? 0;
    return sizeBytes;
  }

  unload(): void {
    for (const { cursor } of this.#sources) cursor.unload?.();
    this.source = noBytes;
    this.isValid = false;
  }

  seek(key: string, version: number): void {
    mapReads(this.#sources, ({ cursor }) => cursor.seek(key, version));
    this.#rebuild(false);
  }

  seekBefore(key: string, version: number): void {
    mapReads(this.#sources, ({ cursor }) => cursor.seekBefore(key, version));
    this.#rebuild(true);
  }

  seekToFirst(): void {
    mapReads(this.#sources, ({ cursor }) => cursor.seekToFirst());
    this.#rebuild(false);
  }

  seekToLast(): void {
    mapReads(this.#sources, ({ cursor }) => cursor.seekToLast());
    this.#rebuild(true);
  }

  next(): void {
    // After a step back: move all sources to where a forward walk leaves them.
    if (this.#isReverse) this.seek(this.key, this.version);
    const { key, version } = this;
    const heap = this.#heap;
    do {
      heap[0].cursor.next();
      this.#settleRoot();
    } while (
      heap.length > 0 && heap[0].cursor.version === version && heap[0].cursor.key === key
    );
    this.#show();
  }

  /** Only the sources that have the key move, and each in its own way. */
  nextKey(): void {
    const { key } = this;
    const heap = this.#heap;
    do {
      skipKey(heap[0].cursor);
      this.#settleRoot();
    } while (heap.length > 0 && heap[0].cursor.key === key);
    this.#show();
  }

  drain(sink: ValueSink, end: string, version: number): void {
    const otherKey = this.#runnerUp?.cursor.key ?? end;
    this.#heap[0].cursor.drain?.(sink, otherKey < end ? otherKey : end, version);
    this.#show();
  }

  previous(): void {
    if (!this.#isReverse) return this.seekBefore(this.key, this.version);
    const { key, version } = this;
    const heap = this.#heap;
    do {
      heap[0].cursor.previous();
      this.#settleRoot();
    } while (
      heap.length > 0 && heap[0].cursor.version === version && heap[0].cursor.key === key
    );
    this.#show();
  }

  #rebuild(isReverse: boolean): void {
    this.#isReverse = isReverse;
    const heap = this.#heap;
    heap.length = 0;
    for (const source of this.#sources) if (source.cursor.isValid) heap.push(source);
    for (let slot = (heap.length >> 1) - 1; slot >= 0; slot--) this.#siftDown(slot);
    this.#chooseRunnerUp();
    this.#show();
  }

  /** Restores the heap after a move of its root. */
  #settleRoot(): void {
    const heap = this.#heap;
    if (heap[0].cursor.isValid) {
      if (this.#runnerUp === undefined || this.#isBefore(heap[0], this.#runnerUp)) return;
    } else {
      const last = heap.pop();
      if (heap.length > 0 && last !== undefined) heap[0] = last;
    }
    this.#siftDown(0);
    this.#chooseRunnerUp();
  }

  #siftDown(start: number): void {
    const heap = this.#heap;
    for (let slot = start;;) {
      let child = 2 * slot + 1;
      if (child >= heap.length) return;
      if (child + 1 < heap.length && this.#isBefore(heap[child + 1], heap[child])) child++;
      if (this.#isBefore(heap[slot], heap[child])) return;
      const moved = heap[slot];
      heap[slot] = heap[child];
      heap[child] = moved;
      slot = child;
    }
  }

  #chooseRunnerUp(): void {
    const heap = this.#heap;
    this.#runnerUp = heap.length > 2 && this.#isBefore(heap[2], heap[1]) ? heap[2] : heap[1];
  }

  #isBefore(left: RankedSource, right: RankedSource): boolean {
    const leftCursor = left.cursor;
    const rightCursor = right.cursor;
    if (leftCursor.key === rightCursor.key) {
      if (leftCursor.version === rightCursor.version) return left.rank < right.rank;
      return (leftCursor.version > rightCursor.version) !== this.#isReverse;
    }
    return (leftCursor.key < rightCursor.key) !== this.#isReverse;
  }

  #show(): void {
    if (this.#heap.length === 0) {
      this.isValid = false;
      return;
    }
    const { cursor, rank } = this.#heap[0];
    this.rank = rank;
    this.isValid = true;
    this.key = cursor.key;
    this.version = cursor.version;
    this.kind = cursor.kind;
    this.source = cursor.source;
    this.valueStart = cursor.valueStart;
    this.valueEnd = cursor.valueEnd;
  }
}
