/**
 * Counts the items of a queue by their state.
 *
 * The count reads keys, because a counter would be a hot key that older releases and plain deletes do not update. A
 * large count is reused for a multiple of the time that it took, which bounds its share of the CPU.
 *
 * @module
 */
import { Slices } from "../../../storage/env/mod.ts";
import { prefixRange, type SnapshotHold } from "../../node/mod.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { deadFolder, type ItemName, parseItemName } from "../../wire/queue_item.ts";
import { itemsOf, keyAfter } from "./queue_time.ts";

/** The items of a queue at one moment. */
export interface QueueDepth {
  readonly ready: number;
  /** Enqueued with a delay, or released and waiting for their backoff. */
  readonly delayed: number;
  /** Leased, or in the backoff after an expired lease. */
  readonly leased: number;
  readonly dead: number;
  readonly countedAt: number;
}

interface Counted {
  readonly depth: Promise<QueueDepth>;
  /** Infinite while the count runs. */
  reusableUntilMs: number;
}

/** Smaller queues are counted for each request. */
const smallCountMax = 10_000;
const reuseFactor = 20;
const pageKeyCount = 4_096;
const queueCountMax = 1_000;

/** The counts of one node. */
export class QueueDepths {
  /** The queues that were large when they were last counted. */
  readonly #large = new Map<string, Counted>();

  /** Returns the depth of a queue whose prefix the caller may read. */
  async of(exchange: Exchange, prefix: string, isFresh = false): Promise<QueueDepth> {
    const { clock } = exchange.context;
    const startMs = clock.monotonicMs();
    const known = this.#large.get(prefix);
    if (known !== undefined && !isFresh && startMs <= known.reusableUntilMs) {
      // The request that counts may have had an earlier deadline.
      return await known.depth.catch(() => this.of(exchange, prefix, true));
    }
    const counted = { depth: countItems(exchange, prefix), reusableUntilMs: Infinity };
    if (known !== undefined) this.#large.set(prefix, counted);
    const depth = await counted.depth.finally(() => this.#large.delete(prefix));
    if (depth.ready + depth.delayed + depth.leased + depth.dead > smallCountMax) {
      const endMs = clock.monotonicMs();
      counted.reusableUntilMs = endMs + reuseFactor * (endMs - startMs);
      this.#large.set(prefix, counted);
      const [oldest] = this.#large.keys();
      if (this.#large.size > queueCountMax) this.#large.delete(oldest);
    }
    return depth;
  }
}

/** Returns for how long the first item has been available; null if none is. */
export async function oldestAgeMs(
  { deadlineMs, context: { database } }: Exchange,
  prefix: string,
): Promise<number | null> {
  const options = { deadlineMs, limit: 1, keysOnly: true };
  const range = { start: keyAfter(prefix, -1), end: itemsOf(prefix).end };
  const { entries: [first], version } = await database.scan(range, options);
  const due = first && parseItemName(first.key.slice(prefix.length))?.due;
  const now = Math.max(version, database.versionNow);
  return due === undefined || due > now ? null : Math.floor((now - due) / 1_000);
}

async function countItems(exchange: Exchange, prefix: string): Promise<QueueDepth> {
  const { deadlineMs, owner, context: { database } } = exchange;
  const range = prefixRange(prefix);
  const version = await database.fresh({ deadlineMs, range });
  // The version of a read stands still while nobody writes.
  const now = Math.max(version, database.versionNow);
  const snapshot = await database.hold({ kind: "read", owner }, { version, range });
  try {
    const deadPrefix = prefix + deadFolder;
    const [ready, dead] = await Promise.all([prefix, deadPrefix].map(async (folder) => {
      const due = { start: keyAfter(folder, -1), end: keyAfter(folder, now) };
      return (await database.count(due, { deadlineMs, snapshot })).count;
    }));
    const depth = { ready, delayed: 0, leased: 0, dead, countedAt: now };
    await visitLater(exchange, { prefix, now, snapshot }, ({ due, tryCount }) => {
      depth[tryCount > 0 && due % 2 === 0 ? "leased" : "delayed"]++;
    });
    await visitLater(exchange, { prefix: deadPrefix, now, snapshot }, ({ tryCount }) => {
      depth[tryCount === 0 ? "leased" : "dead"]++;
    });
    return depth;
  } finally {
    snapshot.release();
  }
}

/** Visits the items that are not due yet. */
async function visitLater(
  { deadlineMs, context: { clock, database } }: Exchange,
  { prefix, now, snapshot }: {
    readonly prefix: string;
    readonly now: number;
    readonly snapshot: SnapshotHold;
  },
  visit: (name: ItemName) => void,
): Promise<void> {
  const slices = new Slices(clock);
  const options = { deadlineMs, snapshot, limit: pageKeyCount, keysOnly: true };
  for (let start = keyAfter(prefix, now);; await slices.next()) {
    const { entries, hasMore } = await database.scan({ ...itemsOf(prefix), start }, options);
    for (const { key } of entries) {
      const name = parseItemName(key.slice(prefix.length));
      if (name !== undefined) visit(name);
    }
    if (!hasMore) return;
    start = `${entries[entries.length - 1].key}\0`;
  }
}
