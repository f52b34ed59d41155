/**
 * Places of the entries of one group in the node log.
 *
 * Five numbers an entry in one typed array: a log of 256 MiB may hold millions of small entries, and an
 * object for each would take more memory than the memtable.
 *
 * Invariants:
 *
 *  1. The indexes [first, last] are held without gaps; terms never fall from one to the next.
 *  2. Adding an index that is held replaces the entry and drops all after it (Raft §3.5).
 *
 * @module
 */
import { invariant } from "../../storage/env/mod.ts";
import { frameAlignmentBytes, type LogPlace } from "../../storage/log/mod.ts";
import type { EntryKind } from "../raft/types.ts";
import type { PlacedEntry } from "./record.ts";

const stride = 5;
const numberMax = 0xffffffff;
// Segment and kind share a number: the kind is in the two highest bits.
const segmentMax = 0x3fffffff;
const kinds: readonly EntryKind[] = ["command", "membership", "noop"];

/** Unused entries at the front of the array before it is compacted. */
const unusedCountMax = 1_024;

/** Place of an entry: its payload is bytes [start, end) of the body of the frame there. */
export interface EntryLocation extends LogPlace {
  readonly term: number;
  readonly kind: EntryKind;
  readonly start: number;
  readonly end: number;
}

export class EntryIndex {
  #slots = new Uint32Array(16 * stride);
  #head = 0;
  #count = 0;
  #first = 1;

  /** The lowest index held. Meaningless if `count` is 0. */
  get first(): number {
    return this.#first;
  }

  /** The highest index held; 0 if there is none. */
  get last(): number {
    return this.#count === 0 ? 0 : this.#first + this.#count - 1;
  }

  get count(): number {
    return this.#count;
  }

  /** Segment of the lowest index held; Infinity if there is none. */
  get firstSegment(): number {
    return this.#count === 0 ? Infinity : this.#slots[this.#slotOf(this.#first)] & segmentMax;
  }

  termOf(index: number): number | undefined {
    return this.#isHeld(index) ? this.#slots[this.#slotOf(index) + 4] : undefined;
  }

  locate(index: number): EntryLocation | undefined {
    if (!this.#isHeld(index)) return undefined;
    const slot = this.#slotOf(index);
    return {
      kind: kinds[this.#slots[slot] >>> 30],
      fileNumber: this.#slots[slot] & segmentMax,
      position: this.#slots[slot + 1] * frameAlignmentBytes,
      start: this.#slots[slot + 2],
      end: this.#slots[slot + 3],
      term: this.#slots[slot + 4],
    };
  }

  /** Returns whether an entry leaves no gap, and its term does not fall. */
  accepts(index: number, term: number): boolean {
    if (this.#count === 0 || index <= this.#first) return true;
    return index <= this.last + 1 && term >= this.#slots[this.#slotOf(index - 1) + 4];
  }

  /** Adds an entry, and drops all that were held from its index on. */
  add({ index, term, entryKind, start, end }: PlacedEntry, place: LogPlace): void {
    invariant(
      this.accepts(index, term),
      () => `Entry ${index} of term ${term} does not follow entry ${this.last}`,
    );
    invariant(
      place.fileNumber <= segmentMax && end <= numberMax && term <= numberMax,
      () => `Entry ${index} does not fit the index: ${place.fileNumber}, ${end}, ${term}`,
    );
    if (this.#count === 0 || index <= this.#first) {
      this.#first = index;
      this.#head = 0;
    }
    this.#count = index - this.#first;
    if ((this.#head + this.#count + 1) * stride > this.#slots.length) {
      this.#compact((this.#count + 1) * 2);
    }
    const slot = this.#slotOf(index);
    this.#count++;
    this.#slots[slot] = place.fileNumber + kinds.indexOf(entryKind) * (segmentMax + 1);
    this.#slots[slot + 1] = place.position / frameAlignmentBytes;
    this.#slots[slot + 2] = start;
    this.#slots[slot + 3] = end;
    this.#slots[slot + 4] = term;
  }

  /** Drops the entries up to `index`, inclusive. */
  dropThrough(index: number): void {
    const dropCount = Math.min(this.#count, Math.max(0, index - this.#first + 1));
    this.#head += dropCount;
    this.#count -= dropCount;
    this.#first += dropCount;
    if (this.#head > this.#count && this.#head >= unusedCountMax) this.#compact(this.#count * 2);
  }

  copy(): EntryIndex {
    const copy = new EntryIndex();
    copy.#slots = this.#slots.slice();
    copy.#head = this.#head;
    copy.#count = this.#count;
    copy.#first = this.#first;
    return copy;
  }

  #isHeld(index: number): boolean {
    return index >= this.#first && index < this.#first + this.#count;
  }

  #slotOf(index: number): number {
    return (this.#head + index - this.#first) * stride;
  }

  #compact(capacity: number): void {
    const slots = new Uint32Array(Math.max(capacity, 16) * stride);
    const start = this.#head * stride;
    slots.set(this.#slots.subarray(start, start + this.#count * stride));
    this.#slots = slots;
    this.#head = 0;
  }
}
