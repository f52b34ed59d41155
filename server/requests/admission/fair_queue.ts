/**
 * A queue that serves first the tenant with the least in flight, and each tenant in arrival order.
 *
 * @module
 */

/** The part of one tenant. */
export interface Lane<Item> {
  /** Requests in flight. The user of the queue counts them. */
  activeCount: number;
  readonly items: Set<Item>;
  /** Ends with the newest item. Earlier places may hold items that have left. */
  stack: Item[];
}

const sweepCountMin = 1_024;

/** Waiting items by tenant. */
export class FairQueue<Item extends { readonly lane: Lane<Item> }> {
  /** Number of waiting items. */
  size = 0;
  readonly #lanes = new Map<string, Lane<Item>>();
  /** Lanes with items; the one served longest ago comes first. */
  readonly #waiting = new Set<Lane<Item>>();
  #sweepCount = sweepCountMin;

  /** Returns the lane of a tenant. It may be dropped while it has nothing active or waiting. */
  laneOf(tenant: string): Lane<Item> {
    return this.#lanes.get(tenant) ?? this.#newLane(tenant);
  }

  add(item: Item): void {
    item.lane.items.add(item);
    item.lane.stack.push(item);
    this.#waiting.add(item.lane);
    this.size++;
  }

  remove(item: Item): void {
    const { lane } = item;
    lane.items.delete(item);
    const { items, stack } = lane;
    while (stack.length > 0 && !items.has(stack[stack.length - 1])) stack.pop();
    if (stack.length > 1.25 * items.size) lane.stack = [...items];
    this.size--;
    this.#waiting.delete(lane);
    if (lane.items.size > 0) this.#waiting.add(lane);
  }

  /** Returns the item to serve next, without removing it. */
  peek(): Item | undefined {
    let best: Lane<Item> | undefined;
    for (const lane of this.#waiting) {
      if (best === undefined || lane.activeCount < best.activeCount) best = lane;
      if (best.activeCount === 0) break;
    }
    return best?.items.values().next().value;
  }

  /** Returns the newest item of the same tenant as a waiting one. */
  newestBeside({ lane: { stack } }: Item): Item {
    return stack[stack.length - 1];
  }

  /** Returns a copy of all waiting items. */
  items(): Item[] {
    const all: Item[] = [];
    for (const { items } of this.#waiting) for (const item of items) all.push(item);
    return all;
  }

  #newLane(tenant: string): Lane<Item> {
    if (this.#lanes.size >= this.#sweepCount) {
      for (const [other, { activeCount, items }] of this.#lanes) {
        if (activeCount === 0 && items.size === 0) this.#lanes.delete(other);
      }
      this.#sweepCount = Math.max(sweepCountMin, 2 * this.#lanes.size);
    }
    const lane = { activeCount: 0, items: new Set<Item>(), stack: [] };
    this.#lanes.set(tenant, lane);
    return lane;
  }
}
