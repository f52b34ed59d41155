/**
 * Lookahead over commits, for prefetching the values that they changed.
 *
 * @module
 */
import type { Change, SweptCommit } from "./change_record.ts";

/** A change and the version of its commit. */
export interface VersionedChange {
  readonly change: Change;
  readonly version: number;
}

/** Undefined is a pause. */
type Commits = Generator<SweptCommit | undefined, void, undefined>;

/** Limits the work of a reader that wants few of the changes. */
const peekedCountMax = 2_048;

/** Commits that can be iterated once, and inspected in advance. */
export class PeekingCommits {
  readonly #commits: Commits;
  /** The commits taken from the source, starting with the current one. */
  readonly #peeked: (SweptCommit | undefined)[] = [];

  constructor(commits: Commits) {
    this.#commits = commits;
  }

  *[Symbol.iterator](): Commits {
    for (const commit of this.#commits) {
      for (this.#peeked.push(commit); this.#peeked.length > 0; this.#peeked.shift()) {
        yield this.#peeked[0];
      }
    }
  }

  /** Yields the changes from a slot of the current commit up to the next pause. */
  *upcoming(firstSlot: number): Generator<VersionedChange, void, undefined> {
    for (let at = 0, count = 0; at < peekedCountMax; at++) {
      if (at === this.#peeked.length) {
        const next = this.#commits.next();
        if (next.done) return;
        this.#peeked.push(next.value);
      }
      const commit = this.#peeked[at];
      if (commit === undefined) return;
      for (let slot = at === 0 ? firstSlot : 0; slot < commit.changes.length; slot++) {
        if (count++ === peekedCountMax) return;
        yield { change: commit.changes[slot], version: commit.version };
      }
    }
  }
}
