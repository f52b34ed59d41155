/**
 * A cursor over one source that leaps over what drops hide.
 *
 * If a drop is newer than a table or some leaves of a memtable, it hides all their entries under its prefix, and one
 * seek passes them. An older drop may have later writes among them, so they are walked, as tombstones are.
 *
 * Only `next` and `previous` leap, and only now and then: a few steps cost less than a seek. So the reader must still
 * check each entry against the drops.
 *
 * @module
 */
import type { Drop } from "../model/catalog.ts";
import { type Cursor, EntryKind, versionMax } from "../model/cursor.ts";
import { indexedKeyOf, userSpace } from "../model/key_space.ts";
import { dropsOver, type KeySpan } from "./drops.ts";
import { endOfPrefix, type TreeRange } from "./retention.ts";

/** Options of a {@linkcode LeapingCursor}. */
export interface LeapOptions {
  /** Those that the read heeds. */
  readonly drops: readonly Drop[];
  /** That of the read. A leap out of it ends the cursor. */
  readonly range: TreeRange;
  /** Returns the part of the source that has a key. @param hidden Its neighbours that a drop hides. */
  partOf(key: string, hidden: Drop): KeySpan;
}

const stepsPerLook = 16;

/** Shows all entries that no drop hides, and some others. */
export class LeapingCursor implements Cursor {
  isValid = false;
  key = "";
  version = 0;
  kind: EntryKind = EntryKind.tombstone;
  source: Uint8Array;
  valueStart = 0;
  valueEnd = 0;
  readonly #inner: Cursor;
  readonly #options: LeapOptions;
  #stepCount = 0;

  constructor(inner: Cursor, options: LeapOptions) {
    this.#inner = inner;
    this.#options = options;
    this.source = inner.source;
  }

  get loadedBytes(): number {
    return this.#inner.loadedBytes ?? 0;
  }

  unload(): void {
    this.#inner.unload?.();
    this.source = this.#inner.source;
    this.isValid = false;
  }

  seek(key: string, version: number): void {
    this.#inner.seek(key, version);
    this.#show();
  }

  seekBefore(key: string, version: number): void {
    this.#inner.seekBefore(key, version);
    this.#show();
  }

  seekToFirst(): void {
    this.#inner.seekToFirst();
    this.#show();
  }

  seekToLast(): void {
    this.#inner.seekToLast();
    this.#show();
  }

  next(): void {
    const end = this.#hiddenAround()?.end;
    if (end === undefined) {
      this.#inner.next();
      this.#show();
    } else if (end < (this.#options.range.end ?? `${end}\0`)) this.seek(end, versionMax);
    else this.isValid = false;
  }

  previous(): void {
    const start = this.#hiddenAround()?.start;
    if (start === undefined) {
      this.#inner.previous();
      this.#show();
    } else if (start > this.#options.range.start) this.seekBefore(start, versionMax);
    else this.isValid = false;
  }

  /** Returns a range around the current key in which all is hidden, if there is one and it is time to look. */
  #hiddenAround(): { start: string; end: string } | undefined {
    if (++this.#stepCount % stepsPerLook > 0) return undefined;
    const { key } = this;
    const drop = dropsOver(this.#options.drops, key).at(0);
    if (drop === undefined) return undefined;
    // The entries of equal values are in the order of their user keys.
    const prefix = key.startsWith(drop.prefix)
      ? drop.prefix
      : key.slice(0, key.length - indexedKeyOf(key).length) + drop.prefix.slice(userSpace.length);
    const { smallestKey, largestKey, newestVersion } = this.#options.partOf(key, {
      ...drop,
      prefix,
    });
    if (drop.version < newestVersion) return undefined;
    const end = endOfPrefix(prefix);
    return {
      start: prefix > smallestKey ? prefix : smallestKey,
      end: end <= largestKey ? end : `${largestKey}\0`,
    };
  }

  #show(): void {
    const inner = this.#inner;
    this.isValid = inner.isValid;
    this.key = inner.key;
    this.version = inner.version;
    this.kind = inner.kind;
    this.source = inner.source;
    this.valueStart = inner.valueStart;
    this.valueEnd = inner.valueEnd;
  }
}
