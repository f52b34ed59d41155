/**
 * Looks into the lock tables of all simulated replicas. No client can tell which transactions are in doubt.
 *
 * @module
 */
import { type LockingAttempt, Locks } from "../../../sharding/shard/commands/locks.ts";
import { contains } from "../../../sharding/shard/commands/range_check.ts";

/** Sees the prepares that are applied until it is disposed. */
export class LockObserver implements Disposable {
  /** The keys that they have locked. */
  readonly keys = new Set<string>();
  /** Is told of each before it takes its locks. */
  onPrepare: ((attempt: LockingAttempt) => void) | undefined;
  readonly #tables = new Set<Locks>();
  readonly #keysOfAttempts = new Map<string, Set<string>>();
  readonly #add = Locks.prototype.add;

  constructor() {
    const add = this.#add;
    const note = (table: Locks, ...[attempt, keys]: Parameters<Locks["add"]>): void => {
      this.#tables.add(table);
      const own = this.#keysOfAttempts.get(attempt.name) ?? new Set();
      this.#keysOfAttempts.set(attempt.name, own);
      for (const { key } of keys) for (const set of [this.keys, own]) set.add(key);
      this.onPrepare?.(attempt);
    };
    Locks.prototype.add = function (...given) {
      note(this, ...given);
      return add.apply(this, given);
    };
  }

  /** Returns the open attempts that will write a key if they commit. A declaration writes its whole range. */
  writersOf(key: string): LockingAttempt[] {
    return [...this.#tables].flatMap((table) =>
      table.attempts.filter(({ name, declaration, range }) =>
        declaration === undefined
          ? table.writesOf(name)?.keys.includes(key)
          : contains(range ?? {}, key)
      )
    );
  }

  /** Returns the open attempts that have locked a key or a range around it, whether or not that lock has expired. */
  holdersOf(key: string): LockingAttempt[] {
    return [...this.#tables].flatMap((table) =>
      table.attempts.filter(({ name, range, readRanges = range ? [range] : [] }) =>
        // One that is older than this observer may have locked any key.
        (this.#keysOfAttempts.get(name)?.has(key) ?? true) ||
        readRanges.some((one) => contains(one, key))
      )
    );
  }

  [Symbol.dispose](): void {
    Locks.prototype.add = this.#add;
  }
}
