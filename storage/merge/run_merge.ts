/**
 * Sorted runs of entries as one sequence. Entries that several runs have come once for each, the newest
 * run first.
 *
 * `reads/merge_cursor.ts` could do it too, a tenth slower: it copies each entry, and it also goes back.
 *
 * @module
 */
import type { Cursor } from "../model/cursor.ts";

/** The part of a cursor that a merge needs. */
export type RunCursor = Pick<Cursor, "isValid" | "key" | "version" | "next">;

interface Run<Source extends RunCursor> {
  /** Smaller is newer. */
  readonly rank: number;
  readonly cursor: Source;
}

/** Merges runs on their way forward. */
export class RunMerge<Source extends RunCursor = Cursor> {
  /** In the order of their current entries. */
  readonly #runs: Run<Source>[];
  /** Points to the smallest entry; undefined at the end. The caller must not move it. */
  cursor: Source | undefined;

  /** @param cursors Newest run first, each on its first entry. One without entries is left out. */
  constructor(cursors: readonly Source[]) {
    this.#runs = cursors.map((cursor, rank) => ({ rank, cursor }))
      .filter(({ cursor }) => cursor.isValid)
      .sort((left, right) => isBefore(left, right) ? -1 : 1);
    this.cursor = this.#runs.at(0)?.cursor;
  }

  /** Goes one entry on. Only if `cursor` is defined. @throws {StorageError} `corruption`, `io`. */
  next(): void {
    const runs = this.#runs;
    const run = runs[0];
    run.cursor.next();
    if (!run.cursor.isValid) {
      runs.shift();
    } else if (runs.length > 1 && isBefore(runs[1], run)) {
      let place = 2;
      for (let end = runs.length; place < end;) {
        const middle = (place + end) >>> 1;
        if (isBefore(runs[middle], run)) place = middle + 1;
        else end = middle;
      }
      for (let slot = 1; slot < place; slot++) runs[slot - 1] = runs[slot];
      runs[place - 1] = run;
    }
    this.cursor = runs.length === 0 ? undefined : runs[0].cursor;
  }
}

function isBefore(left: Run<RunCursor>, right: Run<RunCursor>): boolean {
  const a = left.cursor;
  const b = right.cursor;
  if (a.key !== b.key) return a.key < b.key;
  return a.version !== b.version ? a.version > b.version : left.rank < right.rank;
}
