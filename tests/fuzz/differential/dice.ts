/**
 * Random choices from a seed.
 *
 * @module
 */
import { SeededRandom } from "../../../storage/env/mod.ts";

/** The source of a sequence's choices. */
export class Dice extends SeededRandom {
  chance(probability: number): boolean {
    return this.fraction() < probability;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.below(items.length)];
  }

  /** Prefers the last items. */
  recent<Item>(items: readonly Item[]): Item | undefined {
    return items.at(-1 - Math.floor(this.fraction() ** 3 * items.length));
  }

  /** Returns a limit, or a neighbor of it. */
  around(limit: number): number {
    return limit + this.pick([-1, 0, 0, 1, 1]);
  }
}
