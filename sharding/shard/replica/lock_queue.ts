/**
 * The commands that wait for keys on the leader of a shard: first come, first served.
 *
 * Otherwise all would try whenever a transaction lets keys go, and some would never get their turn.
 *
 * Nobody waits in a ring: who is in this queue waits for transactions that hold keys here, and these wait for
 * shards with larger numbers only (`router/transactions.ts`). A command that waits for a transaction in doubt leaves
 * the queue, where it would block its other keys.
 *
 * @module
 */
import { type Footprint, hasKeys } from "../commands/footprint.ts";
import { isTouched } from "../commands/locks.ts";

/** A place in the queue. */
export interface QueuePlace {
  readonly touched: Footprint;
  /** Order of arrival. */
  readonly number: number;
}

/** A queue in which only those stand behind each other who want the same keys. */
export class LockQueue {
  /** In the order in which they came. */
  readonly #places = new Set<QueuePlace>();
  /** The same by key. */
  readonly #ofKey = new Map<string, Set<QueuePlace>>();
  /** Places of commands that want a range: they and all others wait for each other. */
  readonly #ofRanges = new Set<QueuePlace>();
  /** Places of commands that check ranges: they and the writers there wait for each other. */
  readonly #ofChecks = new Set<QueuePlace>();
  #enteredCount = 0;

  get size(): number {
    return this.#places.size;
  }

  enter(touched: Footprint): QueuePlace {
    const place = { touched, number: this.#enteredCount++ };
    this.#places.add(place);
    if (touched.range !== undefined) this.#ofRanges.add(place);
    if (touched.checkedRanges !== undefined) this.#ofChecks.add(place);
    for (const key of keysOf(touched)) {
      this.#ofKey.getOrInsertComputed(key, () => new Set()).add(place);
    }
    return place;
  }

  /** Leaves the queue. Does nothing the second time. */
  leave(place: QueuePlace): void {
    if (!this.#places.delete(place)) return;
    this.#ofRanges.delete(place);
    this.#ofChecks.delete(place);
    for (const key of keysOf(place.touched)) {
      const places = this.#ofKey.get(key);
      places?.delete(place);
      if (places?.size === 0) this.#ofKey.delete(key);
    }
  }

  /** Tells whether nobody wants the same keys, or nobody before a place. */
  isFree(touched: Footprint, place?: QueuePlace): boolean {
    // A settle wants no keys. It must pass a range, which may wait for the locks that it lets go.
    if (this.#places.size === 0 || !hasKeys(touched)) return true;
    if (touched.range !== undefined || this.#ofRanges.size > 0) {
      return first(this.#places) === place;
    }
    return keysOf(touched).every((key) => first(this.#ofKey.get(key)) === place) &&
      !this.#meetsInRange(touched, place);
  }

  /** Tells whether an earlier command writes into a range that this one checks, or the reverse. */
  #meetsInRange(touched: Footprint, place: QueuePlace | undefined): boolean {
    for (const other of touched.checkedRanges === undefined ? this.#ofChecks : this.#places) {
      if (place !== undefined && other.number >= place.number) break;
      if (writesInto(touched, other.touched) || writesInto(other.touched, touched)) return true;
    }
    return false;
  }
}

function writesInto(writer: Footprint, { checkedRanges }: Footprint): boolean {
  return checkedRanges?.some(({ range }) => isTouched(range, writer)) === true;
}

function keysOf({ reads, writes }: Footprint): readonly string[] {
  return reads.length === 0 ? writes : [...reads, ...writes];
}

function first(places: Iterable<QueuePlace> = []): QueuePlace | undefined {
  for (const place of places) return place;
  return undefined;
}
