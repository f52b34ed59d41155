/**
 * Draws none, one or several of a thing, and counts which cases a run has reached.
 *
 * @module
 */
import { type Random, SeededRandom } from "../../../storage/env/mod.ts";
import { drawOne, drawSome } from "../configuration/configuration.ts";

const quantities = ["none", "one", "several"] as const;

/** The random choices of one seed. */
export class Draws {
  readonly seed: number;
  readonly random: Random;
  /** How often each case has occurred, including those that have not. */
  readonly counts: Map<string, number> = new Map();

  constructor(seed: number) {
    this.seed = seed;
    this.random = new SeededRandom(seed).fork("plural");
  }

  /** Draws a number up to `max`. The first draw of a run follows the seed, so that any three in a row cover it. */
  count(name: string, max = 3): number {
    const drawn = this.counts.size === 0 ? this.seed % 3 : this.random.below(3);
    const count = Math.min(max, drawn < 2 ? drawn : 2 + this.random.below(Math.max(1, max - 1)));
    quantities.forEach((quantity, at) =>
      this.reach(`${name}: ${quantity}`, at === Math.min(count, 2))
    );
    return count;
  }

  /** Creates none, one or several items. */
  list<Item>(name: string, create: (index: number) => Item): Item[] {
    return Array.from({ length: this.count(name) }, (_, index) => create(index));
  }

  /** Selects none, one or several of the items. */
  some<Item>(name: string, items: readonly Item[]): Item[] {
    return drawSome(this.random, items, this.count(name, items.length));
  }

  one<const Item>(...items: readonly Item[]): Item {
    return drawOne(this.random, items);
  }

  /** Declares a case that some seed of the gate must reach. */
  reach(name: string, isReached: boolean): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + Number(isReached));
  }
}
