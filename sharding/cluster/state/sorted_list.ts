/**
 * An immutable sorted list. A change copies one chunk and the list of chunks, and shares the rest.
 *
 * @module
 */

const chunkLengthMax = 128;

/** Returns a negative number for items before a sought one, 0 for that one, and a positive number for later ones. */
export type Probe<Item> = (item: Item) => number;

/** Items in an order that the caller maintains through probes. */
export class SortedList<Item> {
  /** None is empty. */
  readonly #chunks: readonly (readonly Item[])[];

  private constructor(chunks: readonly (readonly Item[])[]) {
    this.#chunks = chunks;
  }

  static of<Item>(sorted: readonly Item[]): SortedList<Item> {
    return new SortedList(Array.from(
      { length: Math.ceil(sorted.length / chunkLengthMax) },
      (_, at) => sorted.slice(at * chunkLengthMax, (at + 1) * chunkLengthMax),
    ));
  }

  /** Returns the first item that is not before the sought one. */
  first(probe: Probe<Item>): Item | undefined {
    const [chunk, at] = this.#find(probe);
    return this.#chunks[chunk]?.[at];
  }

  /** Yields the items that are not before the sought one. */
  *from(probe: Probe<Item>): Generator<Item, undefined> {
    for (let [chunk, at] = this.#find(probe); chunk < this.#chunks.length; chunk++, at = 0) {
      for (const items = this.#chunks[chunk]; at < items.length; at++) yield items[at];
    }
  }

  /** Inserts or replaces the sought item. Without `item`, removes it. */
  with(probe: Probe<Item>, item?: Item): SortedList<Item> {
    const [chunk, at] = this.#find(probe);
    const before = this.#chunks[chunk] ?? [];
    const foundCount = at < before.length && probe(before[at]) === 0 ? 1 : 0;
    const items = before.toSpliced(at, foundCount, ...item === undefined ? [] : [item]);
    const half = items.length > chunkLengthMax ? items.length >> 1 : 0;
    const parts = half > 0 ? [items.slice(0, half), items.slice(half)] : [items];
    return new SortedList(this.#chunks.toSpliced(chunk, 1, ...items.length > 0 ? parts : []));
  }

  /** Returns the items that another list lacks, by identity. Shared chunks are not read. */
  without(other: SortedList<Item>): Item[] {
    const [own, others] = [this.#chunks, other.#chunks];
    const sharedMax = Math.min(own.length, others.length);
    let [head, tail] = [0, 0];
    while (head < sharedMax && own[head] === others[head]) head++;
    while (head + tail < sharedMax && own.at(-1 - tail) === others.at(-1 - tail)) tail++;
    const [left, right] = [own, others].map((all) => new Set(all.slice(head, all.length - tail)));
    const known = new Set([...right.difference(left)].flat());
    return [...left].filter((items) => !right.has(items)).flat().filter((item) => !known.has(item));
  }

  /** Returns the chunk and the position in it. Beyond the last item, that is the end of the last chunk. */
  #find(probe: Probe<Item>): [number, number] {
    const chunks = this.#chunks;
    const chunk = firstNotBefore(chunks.length - 1, (at) => probe(chunks[at].at(-1) as Item));
    const items = chunks[chunk] ?? [];
    return [chunk, firstNotBefore(items.length, (at) => probe(items[at]))];
  }
}

function firstNotBefore(count: number, probe: Probe<number>): number {
  let [low, high] = [0, count];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (probe(middle) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
