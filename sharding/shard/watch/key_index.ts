/**
 * Finds the watches of a key.
 *
 * Most watches cover one key or one prefix. A hash table finds those, with one table for each length
 * of a prefix. Watches of other ranges are in a tree (`range_tree.ts`).
 *
 * @module
 */
import { type Change, ChangeKind } from "../model/change_record.ts";
import type { KeyRange } from "../api/database.ts";
import { prefixRange } from "../model/key_codec.ts";
import { RangeTree } from "./range_tree.ts";

/** Watches of the same keys. Never empty. */
export type Watchers<Watcher> = Set<Watcher>;

interface PrefixTable<Watcher> {
  readonly length: number;
  readonly byPrefix: Map<string, Watchers<Watcher>>;
}

/** An index of watches by key. */
export class WatchIndex<Watcher> {
  readonly #byKey = new Map<string, Watchers<Watcher>>();
  readonly #prefixTables: PrefixTable<Watcher>[] = [];
  readonly #byRange = new RangeTree<Watchers<Watcher>>();
  #size = 0;

  /** Watches in the index. */
  get size(): number {
    return this.#size;
  }

  /** Adds a watch that is not in the index. */
  add(range: KeyRange, watcher: Watcher): void {
    this.#size++;
    const shape = shapeOf(range);
    if (shape.kind === "range") {
      const known = this.#byRange.get(range);
      if (known === undefined) this.#byRange.add(range, new Set([watcher]));
      else known.add(watcher);
      return;
    }
    const table = shape.kind === "key" ? this.#byKey : this.#prefixTable(shape.text.length);
    table.getOrInsertComputed(shape.text, () => new Set()).add(watcher);
  }

  /** Removes a watch that was added with this range. */
  delete(range: KeyRange, watcher: Watcher): void {
    const shape = shapeOf(range);
    if (shape.kind === "range") {
      const known = this.#byRange.get(range);
      if (known?.delete(watcher)) this.#size--;
      if (known?.size === 0) this.#byRange.delete(range);
      return;
    }
    const { text } = shape;
    const table = shape.kind === "key" ? this.#byKey : this.#prefixTable(text.length);
    const known = table.get(text);
    if (known?.delete(watcher)) this.#size--;
    if (known?.size === 0) table.delete(text);
    if (shape.kind === "prefix" && table.size === 0) {
      const slot = this.#prefixTables.findIndex(({ length }) => length === text.length);
      this.#prefixTables.splice(slot, 1);
    }
  }

  /** Replaces the contents of `into` with the watches of a key, each once. */
  find(key: string, into: Watchers<Watcher>[]): void {
    into.length = 0;
    const exact = this.#byKey.get(key);
    if (exact !== undefined) into.push(exact);
    for (const { length, byPrefix } of this.#prefixTables) {
      if (length > key.length) continue;
      const found = byPrefix.get(length === key.length ? key : key.slice(0, length));
      if (found !== undefined) into.push(found);
    }
    this.#byRange.find(key, into);
  }

  /** Finds the watches of any key under a prefix. It looks at all watches of keys and prefixes. */
  findUnder(prefix: string, into: Watchers<Watcher>[]): void {
    into.length = 0;
    for (const [key, found] of this.#byKey) if (key.startsWith(prefix)) into.push(found);
    for (const { byPrefix } of this.#prefixTables) {
      for (const [own, found] of byPrefix) {
        if (own.startsWith(prefix) || prefix.startsWith(own)) into.push(found);
      }
    }
    this.#byRange.findOverlapping(prefixRange(prefix), into);
  }

  /** Finds the watches that hear of a change. */
  findFor({ key, kind }: Change, into: Watchers<Watcher>[]): void {
    if (kind === ChangeKind.drop) this.findUnder(key, into);
    else this.find(key, into);
  }

  #prefixTable(length: number): Map<string, Watchers<Watcher>> {
    let table = this.#prefixTables.find((one) => one.length === length);
    if (table === undefined) {
      table = { length, byPrefix: new Map() };
      this.#prefixTables.push(table);
    }
    return table.byPrefix;
  }
}

type Shape = { readonly kind: "key" | "prefix"; readonly text: string } | {
  readonly kind: "range";
};

function shapeOf({ start = "", end }: KeyRange): Shape {
  if (end === `${start}\0`) return { kind: "key", text: start };
  return prefixRange(start).end === end ? { kind: "prefix", text: start } : { kind: "range" };
}
