/**
 * Non-blocking moves of a cursor over raw entries, for use in generators.
 *
 * @module
 */
import { type Cursor, versionMax } from "../model/cursor.ts";
import type { Steps } from "../env/mod.ts";
import { ReadAhead, type ScanBounds } from "./read_ahead.ts";
import { blockMiss } from "../cache/block_miss.ts";
import type { ReadTask } from "./read_task.ts";

type Move = (cursor: Cursor) => void;

/** The steps over unwanted versions of one key before a seek replaces them. */
const skippedCountMax = 12;

const noPauses: readonly undefined[] = [];
const next: Move = (cursor) => cursor.next();
const previous: Move = (cursor) => cursor.previous();

/** Moves a cursor. Each method returns the pauses of its move, which the caller must `yield*`. */
export class CursorMover implements Disposable {
  readonly cursor: Cursor;
  readonly #task: ReadTask | undefined;
  readonly #forward: ReadAhead;
  readonly #backward = new ReadAhead({ reverse: true });
  #skippedKey = "";
  #skippedCount = 0;

  /** @param task Without it, moves read synchronously and never pause. */
  constructor(cursor: Cursor, task: ReadTask | undefined, bounds?: ScanBounds) {
    this.cursor = cursor;
    this.#task = task;
    this.#forward = new ReadAhead(bounds);
  }

  seek(key: string, version: number): Iterable<undefined> {
    this.#backward.release();
    const seek: Move = (cursor) => cursor.seek(key, version);
    return this.#tryMove(this.#forward, seek) ? noPauses : this.#retry(this.#forward, key, seek);
  }

  seekBefore(key: string, version: number): Iterable<undefined> {
    const seek: Move = (cursor) => cursor.seekBefore(key, version);
    return this.#tryMove(this.#backward, seek) ? noPauses : this.#retry(this.#backward, key, seek);
  }

  next(): Iterable<undefined> {
    const { key, version } = this.cursor;
    if (this.#tryMove(this.#forward, next)) return noPauses;
    return this.#retry(this.#forward, key, (cursor) => cursor.seek(key, version - 1));
  }

  /** As `next`, but may pass entries whose versions are outside (after, through]. */
  nextIn(
    { after, through }: { readonly after: number; readonly through: number },
  ): Iterable<undefined> {
    const { key, version } = this.cursor;
    if (version > after && version <= through) return this.next();
    this.#skippedCount = key === this.#skippedKey ? this.#skippedCount + 1 : 1;
    this.#skippedKey = key;
    if (this.#skippedCount < skippedCountMax) return this.next();
    return version > through ? this.seek(key, through) : this.seek(`${key}\0`, versionMax);
  }

  previous(): Iterable<undefined> {
    const { key, version } = this.cursor;
    if (this.#tryMove(this.#backward, previous)) return noPauses;
    return this.#retry(this.#backward, key, (cursor) => cursor.seekBefore(key, version));
  }

  [Symbol.dispose](): void {
    this.#forward.release();
    this.#backward.release();
  }

  #tryMove(readAhead: ReadAhead, move: Move): boolean {
    if (this.#task !== undefined) return readAhead.attempt(move, this.cursor) !== blockMiss;
    move(this.cursor);
    return true;
  }

  *#retry(readAhead: ReadAhead, key: string, seek: Move): Steps {
    for (let reachedKey: string | undefined = key;; reachedKey = undefined) {
      this.#task?.waitFor(readAhead.load(reachedKey));
      yield;
      if (this.#tryMove(readAhead, seek)) return;
    }
  }
}
