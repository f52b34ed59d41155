/**
 * A trial of a path that has the order of the results: its entries are walked, and ever fewer of them are tested, to
 * estimate where the page ends. It replaces the sample for a caller that gets its numbers from `confined_counts.ts`.
 *
 * @module
 */
import { keyOfOwner } from "../../../storage/mod.ts";
import { Filter } from "../documents/filter.ts";
import { documentIn } from "../indexes/entries.ts";
import { type CursorEntry, entriesOf } from "../model/cursor_entries.ts";
import { userKeyOf } from "../model/key_codec.ts";
import type { WalkedStore } from "./confined_store.ts";
import { isInSpans } from "./key_spans.ts";
import type { Path, PathQuery } from "./path.ts";
import { PathCursor, startOf } from "./path_cursor.ts";
import type { Rank } from "./ranking.ts";

/** The page that a trial looks for. */
export interface TriedPage extends PathQuery {
  readonly at: number;
  readonly wantedCount: number;
  readonly after: Rank | undefined;
}

/** A trial gives up after so many entries, pauses, or bytes of values. */
const tried = { countMax: 4_096, pauseCountMax: 64, sizeBytesMax: 2_097_152 };
/** The distance to the next tested entry is up to this share of the entries so far. So about 90 of 4,096 are tested. */
const gapShareMax = 1 / 8;
/** Its multiples vary the distances, so that they follow no period of the data. */
const goldenRatio = (1 + Math.sqrt(5)) / 2;
/** A page is extrapolated from so many matches. Half as many are needed to believe that a longer one has ended. */
const enoughMatchCount = 8;

/** The trial of one path. */
export class Trial implements Disposable {
  /** The entries that it has passed. */
  count = 0;
  readonly #store: WalkedStore;
  readonly #path: Path;
  readonly #page: TriedPage;
  readonly #filter: Filter;
  readonly #cursor: PathCursor;
  #testedCount = 0;
  #matchCount = 0;
  /** The matches among all passed entries, as the tested ones show them. */
  #foundCount = 0;
  #pauseCount = 0;
  #sizeBytes = 0;
  #finalCount: number | undefined;

  /** @param store From `storeForPlan`. */
  constructor(store: WalkedStore, path: Path, page: TriedPage) {
    this.#store = store;
    this.#path = path;
    this.#page = page;
    this.#filter = new Filter(page.query.where);
    const { from } = startOf(path, [], { last: undefined, after: page.after });
    this.#cursor = new PathCursor(
      { store, path, version: page.at, odd: undefined, from },
    );
  }

  /** The entries that the page takes: at least so many until the trial has ended, and infinite if it gave up without a match. */
  get walkedCount(): number {
    return this.#finalCount ?? this.count + this.#page.wantedCount - this.#foundCount;
  }

  /** Tests one more entry. Returns false if the trial had ended. @throws {StorageError} */
  advance(): boolean {
    if (this.#finalCount !== undefined) return false;
    const { wantedCount } = this.#page;
    const gap = 1 + Math.floor(this.#testedCount++ * goldenRatio % 1 * gapShareMax * this.count);
    if (!this.#pass(gap)) {
      this.#finalCount = this.#cursor.isValid || this.#cursor.isPaused
        ? this.#extrapolated()
        : this.count;
      return true;
    }
    if (this.#isMatch(this.#cursor)) {
      this.#matchCount++;
      this.#foundCount += Math.min(gap, Math.ceil(2 * wantedCount / enoughMatchCount));
    }
    if (this.#foundCount >= wantedCount || this.#matchCount === enoughMatchCount) {
      this.#finalCount = this.#extrapolated();
    }
    return true;
  }

  [Symbol.dispose](): void {
    this.#cursor.close();
  }

  #extrapolated(): number {
    return Math.max(1, this.count) * Math.max(1, this.#page.wantedCount / this.#foundCount);
  }

  /** Moves on by some entries. Returns false at the end of the path, or if the trial gives up. */
  #pass(gap: number): boolean {
    const cursor = this.#cursor;
    for (const end = this.count + gap; this.count < end;) {
      if (this.count >= tried.countMax || this.#sizeBytes >= tried.sizeBytesMax) return false;
      cursor.next();
      if (cursor.isValid) {
        this.count++;
        this.#sizeBytes += cursor.valueEnd - cursor.valueStart;
      } else if (!cursor.isPaused || ++this.#pauseCount > tried.pauseCountMax) return false;
    }
    return true;
  }

  #isMatch(entry: CursorEntry): boolean {
    const { keySpans, at: version } = this.#page;
    const isScan = this.#path.index === undefined;
    const start = isScan ? entry.key : keyOfOwner(entry.key);
    const key = userKeyOf(start);
    if (!isInSpans(keySpans, start) || !this.#filter.takesKey(key)) return false;
    const values = isScan ? [entry] : entriesOf(this.#store, { start, end: `${start}\0`, version });
    for (const value of values) {
      if (value === undefined) break;
      const { source, valueStart, valueEnd } = value;
      if (!isScan) this.#sizeBytes += valueEnd - valueStart;
      return this.#filter.takesValue(documentIn(source, valueStart, valueEnd), key);
    }
    return false;
  }
}
