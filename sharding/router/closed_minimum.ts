/**
 * The version that all shards have closed, without visiting all of them.
 *
 * A heap holds the last version read from each shard. Closed versions rise, so these are lower bounds, and the
 * first one is the minimum once it is up to date.
 *
 * @module
 */
import { Heap } from "../shard/model/heap.ts";

interface Shard {
  readonly closedVersion: number;
}

interface Bound {
  readonly shard: Shard;
  version: number;
}

/** Tracks the minimum of some closed versions. */
export class ClosedMinimum {
  readonly #bounds: readonly Bound[];
  #heap: Heap<Bound> | undefined;

  constructor(shards: readonly Shard[]) {
    this.#bounds = shards.map((shard) => ({ shard, version: 0 }));
  }

  get version(): number {
    // The version of a single shard may follow the clock, and differ at each read.
    if (this.#bounds.length === 1) return this.#bounds[0].shard.closedVersion;
    const heap = this.#heap ??= new Heap([...this.#bounds], isLower);
    for (let bound = heap.first; bound !== undefined; bound = heap.first) {
      bound.version = bound.shard.closedVersion;
      heap.firstChanged();
      if (heap.first === bound) return bound.version;
    }
    return Infinity;
  }

  /** Must be called when a version may have fallen, as with an older snapshot or on a new standby. */
  recheck(place: number): void {
    const bound = this.#bounds[place];
    if (bound.version === 0 || bound.shard.closedVersion >= bound.version) return;
    bound.version = 0;
    this.#heap = undefined;
  }
}

function isLower(left: Bound, right: Bound): boolean {
  return left.version < right.version;
}
