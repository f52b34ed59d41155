/**
 * Interface of a replica's tree for reads and for applying commands.
 *
 * The storage engine implements it, and so does a sorted map in tests.
 *
 * @module
 */
import type { Steps } from "../../../storage/env/mod.ts";
import type {
  Drop,
  Engine,
  EntryKind,
  FoundEntry,
  RangeSize,
  VisibleRange,
} from "../../../storage/mod.ts";

/** A live value of a tree key. */
export interface StoreValue {
  readonly version: number;
  /** A view that stays valid; not to be modified. */
  readonly bytes: Uint8Array;
}

/** A live value in a buffer that it may share with others. */
export type LocatedValue = Omit<FoundEntry, "kind">;

/** Newest entry of a key at a version: a value, expired or not, or a tombstone. */
export type StoreEntry = FoundEntry;

/** Range of a tree, and how to walk it. */
export type StoreRange = VisibleRange & {
  /** Set if the order of the entries does not matter. Several shards are then read one after the other. */
  readonly isUnordered?: boolean;
};

/** Cursor over the live values of a range. */
export interface StoreCursor {
  /** Set if the cursor is on a value. */
  readonly isValid: boolean;
  /** Set if the cursor has paused before the next value. `resume` goes on. */
  readonly isPaused: boolean;
  // The fields below have a meaning only while `isValid`.
  readonly key: string;
  readonly version: number;
  /** Buffer that holds the value. Not to be modified; never reused for other bytes. */
  readonly source: Uint8Array;
  readonly valueStart: number;
  readonly valueEnd: number;
  /** Moves to the next value. Only while `isValid`. */
  next(): void;
  /** As `VisibleCursor.drain`. */
  drain?(sink: { take(value: LocatedValue, keySize: number): boolean }): void;
  /** Goes on after a pause. Only while `isPaused`. */
  resume(): void;
  /** As `VisibleCursor.loadedBytes`, `isUnloaded` and `unload`. A store in memory needs none. */
  readonly isUnloaded?: boolean;
  readonly loadedBytes?: number;
  unload?(): void;
  /** Releases the files that the cursor reads. */
  close(): void;
}

/** A tree, for reads. */
export interface ReadStore {
  /** Returns the value of a key at `version`; undefined if it has none. */
  get(key: string, version: number): StoreValue | undefined;
  /** See `Engine.getOr`. A store in memory needs none. */
  getOr?: Engine["getOr"];
  /** As `get`, but returns the place of the value in its buffer. A store in memory needs none. */
  locate?(key: string, version: number): LocatedValue | undefined;
  /** See `Engine.locateCached`. Without it, callers get each key. */
  locateCached?(keys: readonly string[], version: number): readonly (LocatedValue | undefined)[];
  /** See `Engine.isVacant`. Without it, callers use a cursor. */
  isVacant?(prefix: string): boolean;
  /** Returns the newest entry of a key at or below `version`; undefined if there is none. */
  entry(key: string, version: number): StoreEntry | undefined;
  /**
   * Yields the entries of a key, newest first, from the version `from` down. Entries below its horizon may
   * be missing. An entry is valid until the next step.
   */
  versions(key: string, from: number): Iterable<StoreEntry>;
  /** As `versions`, but yields undefined instead of blocking on a slow disk. A store in memory needs none. */
  versionsInSteps?: Engine["versionsInSteps"];
  /** See `Engine.hasWrites`. Returns undefined if it cannot tell. Applying a command never needs it. */
  hasWrites?(span: Parameters<Engine["hasWrites"]>[0]): Steps<boolean | undefined>;
  /** See `Engine.recentEntries`. Only archiving needs it. */
  recentEntries?: Engine["recentEntries"];
  /** See `Engine.rawEntries`. A store that merges trees has none; read its `shards`. */
  rawEntries?: Engine["rawEntries"];
  /** See `Engine.readPolicy`. A store in memory needs none. */
  readonly readPolicy?: Engine["readPolicy"];
  /** The trees that this store merges, in the order of their hash ranges. Absent for a single tree. */
  readonly shards?: readonly ReadStore[];
  /** Returns whether a cursor over a range would merge several of `shards`. */
  spansShards?(range: { readonly start: string; readonly end: string }): boolean;
  /** Returns the one of `shards` that a key belongs to. */
  treeOf?(key: string): ReadStore;
  /** Walks the live values of a range. */
  cursor(range: StoreRange): StoreCursor;
  /** Returns the size of a range as it is now: exact for a few keys. Replicas differ in it. */
  sizeOf(range: Parameters<Engine["sizeOf"]>[0]): RangeSize;
}

/** A tree while an entry of the log is applied. */
export interface ReplicaStore extends ReadStore {
  /** Has `get` and `cursor` heed the drops of the entry at once. */
  heedDrops(drops: readonly Drop[]): void;
  /** Adds a version of a key below that of the last entry: nobody could read the key at it until now. */
  writeLate: ReplicaStore["write"];
  /** Adds a version of a key. Copies the bytes; `get` sees it at once. */
  write(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    start: number,
    end: number,
  ): void;
}
