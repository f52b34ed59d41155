/**
 * Queries from text, and a tree in memory with the entries of indexes.
 *
 * @module
 */
import { entriesOf } from "../../../../sharding/shard/indexes/entries.ts";
import { prefixRange, type TreeRange } from "../../../../sharding/shard/model/key_codec.ts";
import { keySpansOf } from "../../../../sharding/shard/query/key_spans.ts";
import { parseCondition, parseOrder } from "../../../../sharding/shard/documents/language.ts";
import type { PathQuery } from "../../../../sharding/shard/query/path.ts";
import type { StoreEntry, StoreRange } from "../../../../sharding/shard/model/replica_store.ts";
import { Memtable } from "../../../../storage/memtable/memtable.ts";
import { type DeclaredIndex, EntryKind } from "../../../../storage/mod.ts";
import { VisibleCursor } from "../../../../storage/reads/visible_cursor.ts";

/** Reads a query such as `a=1 b>2 by -c,d`. */
export function askedOf(text: string, range = prefixRange("c/")): PathQuery {
  const [conditions, by] = text.split(/ ?\bby /);
  const where = conditions === "" ? [] : conditions.split(" ").map(parseCondition);
  const query = { where, order: by === undefined ? [] : parseOrder(by) };
  return { query, keySpans: keySpansOf(range, where), isReverse: false };
}

/** Returns a whole index of `c/`. */
export function indexOf(fields: string, others: Partial<DeclaredIndex> = {}): DeclaredIndex {
  const state = { isUnique: false, arrayFields: 0, wholeVersion: 1, position: "" };
  return { version: 1, prefix: "kc/", fields, ...state, ...others };
}

/** The keys `c/10000` and up, and their entries. */
export class IndexedTree {
  readonly entries: {
    key: string;
    document: { json: string; object: object };
    sizeBytes: number;
  }[];
  /** Entries that cursors have gone to. */
  readCount = 0;
  readonly #memtable = new Memtable();

  constructor(objects: readonly object[], indexes: readonly DeclaredIndex[]) {
    this.entries = objects.map((object, at) => (
      { key: `c/${10_000 + at}`, document: { json: "", object }, sizeBytes: 1 }
    ));
    for (const { key, document } of this.entries) {
      const all = [`k${key}`, ...indexes.flatMap((index) => entriesOf(index, key, document).keys)];
      for (const one of all) this.#memtable.put(one, 1, EntryKind.value, Uint8Array.of(0), 0, 1);
    }
  }

  cursor(range: StoreRange): VisibleCursor {
    const cursor = new VisibleCursor(this.#memtable.cursor(), range);
    const next = cursor.next.bind(cursor);
    return Object.assign(cursor, { next: () => (this.readCount++, next()) });
  }

  entry(key: string, version: number): StoreEntry | undefined {
    return this.#memtable.get(key, version);
  }

  sizeOf({ start, end }: TreeRange): { count: number; sizeBytes: number } {
    return this.#memtable.sizeBetween(start, end);
  }
}
