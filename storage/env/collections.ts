/**
 * Algorithms on lists that the runtime lacks.
 *
 * @module
 */

/** The keys between two bounds. */
export type KeyBounds = { readonly start: string; readonly end: string };

/**
 * Returns the index of the first item that fails a test, or the length. All that pass must come first.
 * Point reads and writes have their own binary searches, which avoid the callback.
 */
export function partitionPoint<Item>(
  items: readonly Item[],
  isBefore: (item: Item) => boolean,
): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(items[middle])) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Sorts ranges, and joins those that overlap or touch. */
export function joinRanges(ranges: readonly KeyBounds[]): KeyBounds[] {
  const sorted = [...ranges].sort((left, right) => left.start < right.start ? -1 : 1);
  const result: KeyBounds[] = [];
  for (const { start, end } of sorted) {
    const last = result.at(-1);
    if (last === undefined || last.end < start) result.push({ start, end });
    else if (last.end < end) result[result.length - 1] = { start: last.start, end };
  }
  return result;
}

/** Adds up a number of each item. */
export function sumBy<Item>(items: readonly Item[], numberOf: (item: Item) => number): number {
  return items.reduce((sum, item) => sum + numberOf(item), 0);
}

/** Splits a list into batches, each of which ends with the item that makes it reach `weightMax`. */
export function* batchesOf<Item>(
  items: readonly Item[],
  weightMax: number,
  weightOf: (item: Item) => number = () => 1,
): Generator<Item[]> {
  for (let start = 0, end = 0; start < items.length; start = end) {
    for (let weight = 0; end < items.length && weight < weightMax; end++) {
      weight += weightOf(items[end]);
    }
    yield items.slice(start, end);
  }
}
