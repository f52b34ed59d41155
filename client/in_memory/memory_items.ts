/**
 * The indexes of the in-memory queues, so that no call reads more jobs than it concerns.
 *
 * @module
 */
import { SortedMap } from "./sorted_map.ts";

/** The key of a job, with its parts. */
export interface Item {
  readonly key: string;
  readonly prefix: string;
  readonly due: number;
  readonly serial: string;
  readonly tries: number;
}

/** A subset of a queue's items. `spent` ones have used all their attempts. */
export type View = "all" | "leased" | "refused" | "rerun" | "spent" | `job ${string}`;

/** The items of each view of each queue, in delivery order. */
export class MemoryItems {
  readonly #byView = new Map<string, SortedMap<Item>>();
  readonly #viewsByKey = new Map<string, readonly View[]>();

  of(prefix: string, view: View = "all"): SortedMap<Item> {
    return this.#byView.get(nameOf(prefix, view)) ?? new SortedMap();
  }

  /** Puts an item into some views, and removes it from all others. */
  set(item: Item, views: readonly View[]): void {
    const { key, prefix } = item;
    for (const view of this.#viewsByKey.get(key) ?? []) {
      const rest = this.of(prefix, view).without(key);
      if (rest.size > 0) this.#byView.set(nameOf(prefix, view), rest);
      else this.#byView.delete(nameOf(prefix, view));
    }
    for (const view of views) {
      this.#byView.set(nameOf(prefix, view), this.of(prefix, view).with(key, item));
    }
    if (views.length > 0) this.#viewsByKey.set(key, views);
    else this.#viewsByKey.delete(key);
  }
}

function nameOf(prefix: string, view: View): string {
  return `${prefix.length} ${prefix}${view}`;
}
