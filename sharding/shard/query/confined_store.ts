/**
 * The entries of a tree that a caller with limited permissions may know of.
 *
 * The key `t/acme` has the same second segment as the keys under `t/acme/`, so its entries lie among theirs in an index
 * over that segment. These cursors skip them, before anything counts them.
 *
 * @module
 */
import { indexedKeyOf, indexSpace } from "../../../storage/mod.ts";
import { type TreeRange, userKeyOf } from "../model/key_codec.ts";
import type { ReadStore, StoreCursor, StoreRange } from "../model/replica_store.ts";
import type { Path } from "./path.ts";

/** A tree that is only walked. */
export type WalkedStore = Pick<ReadStore, "cursor">;

/** Dead entries that the cursors of one plan pass in a turn: so many times so many in a row. */
const passed = { runCount: 64, runLength: 1_024 };

/** Returns the tree key that is named like the folder at which a range begins. */
export function bareKeyOf({ start }: TreeRange): string | undefined {
  return start.endsWith("/") ? start.slice(0, -1) : undefined;
}

/** Returns the store in which a caller walks a path. @param within The keys that it may read; undefined for all. */
export function storeForWalk(
  store: WalkedStore,
  { index, isInKeySpans }: Path,
  within: TreeRange | undefined,
): WalkedStore {
  const bareKey = within && bareKeyOf(within);
  if (index === undefined || isInKeySpans || !bareKey?.startsWith(index.prefix)) return store;
  const skipped = { key: userKeyOf(bareKey), pauseCount: 0 };
  return { cursor: (range) => new ConfinedCursor(store.cursor(range), skipped) };
}

/**
 * Returns the store for one attempt at a plan. Its cursors pause only after very many dead entries, because those may
 * be a former tenant's, and the neighbors' writes decide when they are vacuumed.
 */
export function storeForPlan(store: WalkedStore, within: TreeRange): WalkedStore {
  const bareKey = bareKeyOf(within);
  const skipped = { key: bareKey && userKeyOf(bareKey), pauseCount: passed.runCount };
  return {
    cursor: ({ start, end, version, reverse }: StoreRange) =>
      new ConfinedCursor(
        store.cursor({ start, end, version, reverse, pauseAfterCount: passed.runLength }),
        skipped,
      ),
  };
}

/** Returns false if a span has no live entry at a version. @throws {StorageError} */
export function mayHaveEntries(
  store: WalkedStore,
  { start, end }: TreeRange,
  version: number,
): boolean {
  const cursor = store.cursor({ start, end, version, pauseAfterCount: passed.runLength });
  const isEmpty = !cursor.isValid && !cursor.isPaused;
  cursor.close();
  return !isEmpty;
}

/** The entries of one user key, and a number of pauses that several cursors share. */
interface Skipped {
  readonly key: string | undefined;
  pauseCount: number;
}

class ConfinedCursor implements StoreCursor {
  readonly #inner: StoreCursor;
  readonly #skipped: Skipped;

  constructor(inner: StoreCursor, skipped: Skipped) {
    this.#inner = inner;
    this.#skipped = skipped;
    try {
      this.#skip();
    } catch (error) {
      inner.close();
      throw error;
    }
  }

  get isValid(): boolean {
    return this.#inner.isValid;
  }

  get isPaused(): boolean {
    return this.#inner.isPaused;
  }

  get key(): string {
    return this.#inner.key;
  }

  get version(): number {
    return this.#inner.version;
  }

  get source(): Uint8Array {
    return this.#inner.source;
  }

  get valueStart(): number {
    return this.#inner.valueStart;
  }

  get valueEnd(): number {
    return this.#inner.valueEnd;
  }

  next(): void {
    this.#inner.next();
    this.#skip();
  }

  resume(): void {
    this.#inner.resume();
    this.#skip();
  }

  close(): void {
    this.#inner.close();
  }

  #skip(): void {
    const inner = this.#inner;
    const skipped = this.#skipped;
    for (;;) {
      if (inner.isValid && isEntryOf(inner.key, skipped.key)) inner.next();
      else if (inner.isPaused && skipped.pauseCount-- > 0) inner.resume();
      else return;
    }
  }
}

function isEntryOf(treeKey: string, key: string | undefined): boolean {
  return key !== undefined && treeKey.endsWith(key) && treeKey[0] === indexSpace &&
    indexedKeyOf(treeKey) === key;
}
