/**
 * The interface of sorted entries: memtables, sstables and their merge.
 *
 * Order: tree key ascending, then version descending, so that the newest version of a key comes
 * first. The value of an entry is a piece of a shared buffer: a view of its own would cost an
 * allocation for every entry that is only skipped.
 *
 * @module
 */

/** The kind of an entry. On disk since format 1: never renumber. */
export const EntryKind = {
  /** The key has no value from this version on. */
  tombstone: 0,
  /** The key has this value from this version on. */
  value: 1,
} as const;

/** One of {@linkcode EntryKind}. */
export type EntryKind = typeof EntryKind[keyof typeof EntryKind];

/** A version larger than every version: `seek(key, versionMax)` finds a key's newest entry. */
export const versionMax = Number.MAX_SAFE_INTEGER;

/** One entry. Its value is `source` from `valueStart` to `valueEnd`. */
export interface FoundEntry {
  readonly version: number;
  readonly kind: EntryKind;
  /** Not to be modified; never reused for other bytes. */
  readonly source: Uint8Array;
  readonly valueStart: number;
  readonly valueEnd: number;
}

/** A position in sorted entries: on one of them, or beyond either end. */
export interface Cursor {
  /** True on an entry. The other fields have a meaning only then. */
  isValid: boolean;
  /** The tree key. */
  key: string;
  version: number;
  kind: EntryKind;
  /** As in {@linkcode FoundEntry}. */
  source: Uint8Array;
  valueStart: number;
  valueEnd: number;

  /** Goes to the first entry at or after (key, version). */
  seek(key: string, version: number): void;
  /** Goes to the last entry before (key, version). */
  seekBefore(key: string, version: number): void;
  seekToFirst(): void;
  seekToLast(): void;
  /** Goes one entry on. Only if `isValid`. */
  next(): void;
  /** Goes to the first entry of the next key, faster than by steps. Call it through {@linkcode skipKey}. */
  nextKey?(): void;
  /** Goes one entry back. Only if `isValid`. */
  previous(): void;
  /**
   * Advances over the following keys before `end`, while their newest entry is a value at or below `version` that the
   * sink takes. Stays on the last one taken. May stop anywhere, and loads no block. Only after a forward move.
   */
  drain?(sink: ValueSink, end: string, version: number): void;
  /** The size of the large blocks that it keeps in memory. */
  readonly loadedBytes?: number;
  /** Releases all its blocks. The next move must be a seek. */
  unload?(): void;
}

/** Takes values without their keys, which saves building and comparing a string for each. */
export interface ValueSink {
  /** Returns false, without any effect, to refuse a value. It must refuse any that has an expiry. */
  take(value: Omit<Cursor, "key">, keySize: number): boolean;
}

/** The steps over the versions of a key before a seek replaces them. */
export const skippedCountMax = 12;

/** Moves a cursor to the first entry of the next key. Only if it `isValid`, and after a forward move. */
export function skipKey(cursor: Cursor): void {
  if (cursor.nextKey !== undefined) return cursor.nextKey();
  const { key } = cursor;
  cursor.next();
  for (let count = 0; cursor.isValid && cursor.key === key; count++) {
    if (count === skippedCountMax) return cursor.seek(`${key}\0`, versionMax);
    cursor.next();
  }
}
