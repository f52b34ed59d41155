/**
 * A binary heap for merging the sorted streams of many shards.
 *
 * @module
 */

/** A heap whose first item may change in place. */
export class Heap<Item> {
  readonly #items: Item[];
  readonly #precedes: (left: Item, right: Item) => boolean;

  /** Takes ownership of `items`. */
  constructor(items: Item[], precedes: (left: Item, right: Item) => boolean) {
    this.#items = items;
    this.#precedes = precedes;
    for (let place = (items.length >> 1) - 1; place >= 0; place--) this.#siftDown(place);
  }

  get first(): Item | undefined {
    return this.#items.length === 0 ? undefined : this.#items[0];
  }

  /** Restores the order after the first item has changed. */
  firstChanged(): void {
    this.#siftDown(0);
  }

  removeFirst(): void {
    const last = this.#items.pop();
    if (last === undefined || this.#items.length === 0) return;
    this.#items[0] = last;
    this.#siftDown(0);
  }

  #siftDown(place: number): void {
    const items = this.#items;
    const item = items[place];
    for (let child = 2 * place + 1; child < items.length; child = 2 * place + 1) {
      if (child + 1 < items.length && this.#precedes(items[child + 1], items[child])) child++;
      if (!this.#precedes(items[child], item)) break;
      items[place] = items[child];
      place = child;
    }
    items[place] = item;
  }
}
