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
import type { StoreRange } from "../../../../sharding/shard/model/replica_store.ts";
import { encodeValue } from "../../../../sharding/shard/model/value.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import { Memtable } from "../../../../storage/memtable/memtable.ts";
import { type DeclaredIndex, EntryKind } from "../../../../storage/mod.ts";
import { VisibleCursor } from "../../../../storage/reads/visible_cursor.ts";
import { jsonEntry } from "./lanes.ts";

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
      const out = new ByteWriter();
      encodeValue(out, jsonEntry(key, document.object));
      this.#memtable.put(`k${key}`, 1, EntryKind.value, out.view(), 0, out.view().length);
      for (const one of indexes.flatMap((index) => entriesOf(index, key, document).keys)) {
        this.#memtable.put(one, 1, EntryKind.value, Uint8Array.of(0), 0, 1);
      }
    }
  }

  cursor(range: StoreRange): VisibleCursor {
    const cursor = new VisibleCursor(this.#memtable.cursor(), range);
    const next = cursor.next.bind(cursor);
    return Object.assign(cursor, { next: () => (this.readCount++, next()) });
  }

  sizeOf({ start, end }: TreeRange): { count: number; sizeBytes: number } {
    return this.#memtable.sizeBetween(start, end);
  }
}
