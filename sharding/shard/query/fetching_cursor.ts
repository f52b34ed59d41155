/**
 * A cursor over index entries that reads them in batches, and looks up the values of each batch together.
 *
 * It finds only values that are in memory. The others are left to the visitor, which may wait for the disk.
 *
 * @module
 */
import type { CursorEntry } from "../model/cursor_entries.ts";
import type { LocatedValue, ReadStore, StoreCursor } from "../model/replica_store.ts";

/** An entry of an index, with the live value of its key if that is known already. */
export interface FetchedEntry extends CursorEntry {
  readonly value?: LocatedValue;
}

/** The lookups of a walk. */
export interface Fetching {
  readonly store: Pick<ReadStore, "locateCached">;
  readonly version: number;
  /** The entries that the walk will probably visit. */
  readonly expectedCount: number;
  /** Returns the tree key whose value a visit of an entry needs, if any. */
  keyOf(entryKey: string): string | undefined;
}

type Buffered = CursorEntry & { value: LocatedValue | undefined };

const batchCountMax = 128;
const noBytes = new Uint8Array(0);

/** Shows the entries and pauses of another cursor. It begins with a pause, as that one must. */
export class FetchingCursor implements StoreCursor, FetchedEntry {
  isValid = false;
  isPaused = true;
  key = "";
  version = 0;
  source: Uint8Array = noBytes;
  valueStart = 0;
  valueEnd = 0;
  value: LocatedValue | undefined = undefined;
  readonly #inner: StoreCursor;
  readonly #fetching: Fetching;
  #batch: Buffered[] = [];
  #place = 0;
  /** Set while the inner cursor is on the last entry of the batch. */
  #isInnerTaken = false;
  /** Cleared once most values of a batch were not in memory: those are looked up twice. */
  #isWorthwhile = true;

  constructor(inner: StoreCursor, fetching: Fetching) {
    this.#inner = inner;
    this.#fetching = fetching;
  }

  next(): void {
    if (++this.#place >= this.#batch.length) this.#fill();
    const entry = this.#batch[this.#place] as Buffered | undefined;
    this.isValid = entry !== undefined;
    this.isPaused = entry === undefined && this.#inner.isPaused;
    if (entry === undefined) return;
    this.key = entry.key;
    this.version = entry.version;
    this.source = entry.source;
    this.valueStart = entry.valueStart;
    this.valueEnd = entry.valueEnd;
    this.value = entry.value;
  }

  resume(): void {
    this.#inner.resume();
    this.next();
  }

  close(): void {
    this.isValid = this.isPaused = false;
    this.#inner.close();
  }

  /** Reads up to the next pause, and no further than the walk is expected to: the next block may be on the disk. */
  #fill(): void {
    const inner = this.#inner;
    const countMax = Math.min(this.#fetching.expectedCount, batchCountMax);
    const batch: Buffered[] = this.#batch = [];
    this.#place = 0;
    if (this.#isInnerTaken) inner.next();
    this.#isInnerTaken = false;
    while (inner.isValid && !this.#isInnerTaken) {
      const { key, version, source, valueStart, valueEnd } = inner;
      batch.push({ key, version, source, valueStart, valueEnd, value: undefined });
      if (batch.length < countMax) inner.next();
      else this.#isInnerTaken = true;
    }
    if (this.#isWorthwhile && batch.length > 1) this.#fetch(batch);
  }

  #fetch(batch: readonly Buffered[]): void {
    const { store, version, keyOf } = this.#fetching;
    const wanted: Buffered[] = [];
    const keys: string[] = [];
    for (const entry of batch) {
      const key = keyOf(entry.key);
      if (key === undefined) continue;
      wanted.push(entry);
      keys.push(key);
    }
    const values = store.locateCached?.(keys, version) ?? [];
    let foundCount = 0;
    for (let place = 0; place < values.length; place++) {
      if ((wanted[place].value = values[place]) !== undefined) foundCount++;
    }
    this.#isWorthwhile = 2 * foundCount >= keys.length;
  }
}
