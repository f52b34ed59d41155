/**
 * Draws keys from a window that moves over the key space.
 *
 * Uniform keys make every table span the whole space, which hides mistakes about the bounds of tables and ranges.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";
import { type Configuration, drawOne, drawSize } from "../configuration/configuration.ts";

/** The dimensions that describe the keys of a run. */
export type KeySpace = Pick<Configuration, "keyCount" | "keyWindowFraction">;

/** A source of key numbers below `keyCount`. */
export class KeyRange {
  readonly #random: Random;
  readonly #keyCount: number;
  readonly #widthMax: number;
  #start = 0;
  #width = 0;
  /** Draws until the window moves. */
  #leftCount = 0;

  constructor(random: Random, { keyCount, keyWindowFraction }: KeySpace) {
    this.#random = random;
    this.#keyCount = keyCount;
    this.#widthMax = Math.ceil(keyCount * keyWindowFraction);
  }

  /** Draws the number of a key. */
  next(): number {
    if (this.#leftCount-- === 0) this.move();
    return (this.#start + this.#random.below(this.#width)) % this.#keyCount;
  }

  /** Moves the window to the adjacent keys or to any others, and resizes it. */
  move(): void {
    const random = this.#random;
    this.#start = random.below(2) === 0 ? this.#start + this.#width : random.below(this.#keyCount);
    this.#width = drawSize(random, Math.ceil(this.#widthMax / 32), this.#widthMax);
    this.#leftCount = drawOne(random, [8, 30, 100]);
  }
}
