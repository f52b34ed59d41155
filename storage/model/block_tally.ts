/**
 * Measures how much some work would read from the tables of one tree with empty caches, as after a restart.
 *
 * Hits in a key cache are not counted. The block cache bounds what they can add.
 *
 * @module
 */

/** Set only during synchronous work, so one variable serves all trees of a thread. */
let current: BlockTally | undefined;

/** The distinct data blocks that were used. */
export class BlockTally {
  readonly #blocksByTable = new Map<number, Set<number>>();
  #sizeBytes = 0;

  /** Their uncompressed size. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  add(tableNumber: number, block: number, sizeBytes: number): void {
    let blocks = this.#blocksByTable.get(tableNumber);
    if (blocks === undefined) this.#blocksByTable.set(tableNumber, blocks = new Set());
    if (blocks.has(block)) return;
    blocks.add(block);
    this.#sizeBytes += sizeBytes;
  }
}

/** Runs synchronous work, and adds the blocks that it uses to a tally. */
export function withBlockTally<Result>(tally: BlockTally, work: () => Result): Result {
  const outer = current;
  current = tally;
  try {
    return work();
  } finally {
    current = outer;
  }
}

/** Returns the tally to which a table reports the blocks that it serves, if there is one. */
export function currentBlockTally(): BlockTally | undefined {
  return current;
}
