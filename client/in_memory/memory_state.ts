/**
 * The keys of `memory()` at one version.
 *
 * @module
 */
import { inOrder } from "../core/wire.ts";
import type { Content } from "../types/operation_types.ts";
import { SortedMap } from "./sorted_map.ts";

/** A value with all that is stored with it, as a response shows it. */
export interface Stored extends Content {
  readonly versionstamp: string;
}

/** A change of a key: its new value, or the reason why it has none. */
export type Change = readonly [key: string, after: Stored | "delete" | "expire", before?: Stored];

/** The positions of a range's keys. */
export type Span = readonly [start: number, end: number];

/** An immutable set of keys, with an index of their expiries. */
export class MemoryState {
  readonly values: SortedMap<Stored>;
  readonly #expiries: SortedMap<{ readonly key: string; readonly timeMs: number }>;

  constructor(
    values: SortedMap<Stored> = new SortedMap(),
    expiries: SortedMap<{ readonly key: string; readonly timeMs: number }> = new SortedMap(),
  ) {
    this.values = values;
    this.#expiries = expiries;
  }

  /** Infinity if no key expires. */
  get nextExpiryMs(): number {
    return this.#expiries.at(0)?.[1].timeMs ?? Infinity;
  }

  /** Returns the changes that remove what has expired by a time. */
  expiriesBy(nowMs: number): Change[] {
    const count = this.#expiries.countWhile((_, { timeMs }) => timeMs <= nowMs);
    return this.#expiries.values(0, count).map(({ key }) => [key, "expire"]);
  }

  after(changes: readonly Change[]): MemoryState {
    let [values, expiries] = [this.values, this.#expiries];
    for (const [key, after] of changes) {
      const before = values.get(key);
      if (before?.expiresAt) expiries = expiries.without(byTime(Date.parse(before.expiresAt), key));
      values = typeof after === "string" ? values.without(key) : values.with(key, after);
      if (typeof after === "string" || !after.expiresAt) continue;
      const timeMs = Date.parse(after.expiresAt);
      expiries = expiries.with(byTime(timeMs, key), { key, timeMs });
    }
    return new MemoryState(values, expiries);
  }

  /** Finds the single `key` of a query, or its range. */
  spanOf(query: Readonly<Record<string, unknown>>): Span {
    const { prefix = "", start = "", end } = query.key === undefined
      ? query
      : { start: query.key, end: `${query.key}\0` };
    const isBefore = (key: string, bound: unknown): boolean => inOrder(key, String(bound)) < 0;
    const first = this.values.countWhile((key) => isBefore(key, prefix) || isBefore(key, start));
    const last = this.values.countWhile((key) =>
      (isBefore(key, prefix) || key.startsWith(String(prefix))) &&
      (end === undefined || isBefore(key, end))
    );
    return [first, Math.max(first, last)];
  }

  /** Returns the entries between two positions, as a response shows them. */
  entriesIn([start, end]: Span): (Stored & { readonly key: string })[] {
    return Array.from(this.values.entries(start, end), ([key, value]) => ({ key, ...value }));
  }
}

/** Returns a key that sorts by a time. */
export function byTime(timeMs: number, name: string): string {
  return String(timeMs).padStart(16, "0") + name;
}
