/**
 * The order of the results of a query, and the first of them in bounded memory.
 *
 * @module
 */
import { type Steps } from "../../../storage/env/mod.ts";
import type { StoredValue } from "../model/value.ts";
import {
  comparedValues,
  compareValues,
  type Document,
  type FieldValue,
  valuesInSteps,
  valuesOf,
} from "../documents/fields.ts";
import type { OrderField, Rank } from "../documents/language.ts";

export type { Rank };

/** An entry with its place. */
export interface Ranked extends Rank {
  readonly entry: StoredValue & { readonly key: string; readonly isDocument?: boolean };
}

/**
 * The place up to which a walk has found all matches. With a key, that place is among them. Without one it may have
 * only the first values, and all that come before those are found.
 */
export interface Frontier {
  readonly key?: string;
  readonly values: readonly FieldValue[];
}

/** An order of entries. */
export interface Ordering {
  readonly order: readonly OrderField[];
  /** Lets the keys fall. */
  readonly isReverse: boolean;
}

/** Memory that an entry or a group takes beside its bytes, about. */
export const itemSizeBytes = 256;

/** Returns the place of an entry. Of several values in a field, the one counts that comes first. */
export function rankOf(
  order: readonly OrderField[],
  key: string,
  document: Document | undefined,
): Rank {
  const values = order.map((by) => firstOf(valuesOf(by.field, key, document), by));
  return { key, values };
}

/** As `rankOf`, for a large document. */
export function* rankInSteps(
  order: readonly OrderField[],
  key: string,
  document: Document | undefined,
): Steps<Rank> {
  const values: FieldValue[] = [];
  for (const by of order) values.push(firstOf(yield* valuesInSteps(by.field, key, document), by));
  return { key, values };
}

/** Returns the value by which a field is ranked. */
export function firstOf(
  values: readonly FieldValue[],
  { isFalling, isFolded }: OrderField,
): FieldValue {
  let first: FieldValue = null;
  for (const value of comparedValues(values, isFolded)) {
    if (compareIn(isFalling, value, first) < 0) first = value;
  }
  return first;
}

/** Compares places: by the fields, then by key. */
export function compareRanks({ order, isReverse }: Ordering, left: Rank, right: Rank): number {
  for (let place = 0; place < order.length; place++) {
    const sign = compareIn(order[place].isFalling, left.values[place], right.values[place]);
    if (sign !== 0) return sign;
  }
  return compareIn(isReverse, left.key, right.key);
}

/** Tells whether a walk has come past a place. */
export function hasPassed(ordering: Ordering, { key, values }: Frontier, rank: Rank): boolean {
  if (key !== undefined) return compareRanks(ordering, rank, { key, values }) <= 0;
  const order = ordering.order.slice(0, values.length);
  return compareRanks({ ...ordering, order }, rank, { key: rank.key, values }) < 0;
}

/** Entries without a value come last, in both directions. */
function compareIn(isFalling: boolean, left: FieldValue, right: FieldValue): number {
  const sign = compareValues(left, right);
  return isFalling && left !== null && right !== null ? -sign : sign;
}

/**
 * The first entries of an order.
 *
 * Invariant: it has every entry that it was given and that comes before `bar`.
 */
export class Ranking {
  /** The first entry that had no room. */
  bar: Rank | undefined;
  /** In order after `trim`. */
  readonly kept: Ranked[] = [];
  /** Bytes of the kept entries at the last `trim`. */
  sizeBytes = 0;
  readonly #ordering: Ordering;
  readonly #limit: number;
  readonly #sizeBytesMax: number;

  /** @param bounds The first entry is kept however large it is. */
  constructor(
    ordering: Ordering,
    bounds: { readonly limit: number; readonly sizeBytesMax: number },
  ) {
    this.#ordering = ordering;
    this.#limit = bounds.limit;
    this.#sizeBytesMax = bounds.sizeBytesMax;
  }

  /** Tells whether an entry may be among the first. */
  takes(rank: Rank): boolean {
    return this.bar === undefined || compareRanks(this.#ordering, rank, this.bar) < 0;
  }

  /** Adds an entry that it takes. */
  add(ranked: Ranked): void {
    if (this.kept.push(ranked) > 2 * this.#limit) this.trim();
  }

  /** Sorts the entries unless they were added in order, and drops those that have no room. */
  trim(isSorted = false): void {
    const { kept } = this;
    if (!isSorted) kept.sort((left, right) => compareRanks(this.#ordering, left, right));
    this.sizeBytes = 0;
    for (let place = 0; place < kept.length; place++) {
      const { key, values, entry } = kept[place];
      let sizeBytes = this.sizeBytes + key.length + entry.bytes.length;
      // The arrays differ in their kind of elements, which makes an iterator slow.
      for (let field = 0; field < values.length; field++) {
        const value = values[field];
        if (typeof value === "string") sizeBytes += value.length;
      }
      if (place === this.#limit || (place > 0 && sizeBytes > this.#sizeBytesMax)) {
        this.bar = { key, values };
        kept.length = place;
        return;
      }
      this.sizeBytes = sizeBytes;
    }
  }
}
