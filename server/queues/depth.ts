/**
 * Counts the items of a queue by their state.
 *
 * The count reads keys, because a counter would be a hot key that plain writes and deletes do not update.
 * A backlog changes at its ends, so the counts of the pages between them are cached and only the ends are read again.
 * Items that are due later change anywhere, so a large count of those is cached whole. A cached count lasts for a
 * multiple of the time that it took, which bounds the share of the CPU.
 *
 * @module
 */
import { Slices } from "../../storage/env/mod.ts";
import { prefixRange, type ScanResult, type SnapshotHold, type StoredEntry } from "../node/mod.ts";
import { isOnLastAttempt } from "../legacy/queues/last_attempts.ts";
import { parseRecord, recordsOf } from "./formats/job_keys.ts";
import { deadFolder, type ItemName, itemNameOf, parseItemName } from "./formats/queue_item.ts";
import { type Job, jobOf, recordedJob, withReason } from "./jobs.ts";
import { isLocal } from "./ownership.ts";
import type { QueueStore } from "./store.ts";
import { itemsOf, keyAfter } from "./time.ts";

/** The items of a queue at one moment. */
export interface QueueDepth {
  readonly ready: number;
  /** Enqueued with a delay, or released and waiting for their backoff. */
  readonly delayed: number;
  /** Leased, or in the backoff after an expired lease. */
  readonly leased: number;
  readonly dead: number;
  /** Ready, delayed and leased items whose last run was refused. */
  readonly refused: number;
  /** Items in any state that another cluster runs. They are in no other count. */
  readonly remote: number;
  /** When the first ready item was due. */
  readonly firstDue: number | undefined;
  /** The time of the oldest count that went into it. */
  readonly countedAt: number;
}

/** The due items of a range. */
interface Tally {
  readonly count: number;
  readonly remoteCount: number;
  /** The key of the first local item. */
  readonly first: string | undefined;
}

/** Consecutive pages of due items. */
interface Backlog {
  pages: (Tally & { readonly start: string; readonly end: string })[];
  countedAt: number;
  untilMs: number;
}

/** The items that are not due yet. */
type Later = Omit<QueueDepth, "ready" | "refused" | "firstDue"> & { readonly untilMs: number };

/** The count of refused jobs. */
type Refused = Pick<QueueDepth, "refused" | "countedAt"> & { readonly untilMs: number };

/** What is cached of one queue. */
interface Cache {
  readonly ready: Backlog;
  readonly dead: Backlog;
  later?: Later;
  refused?: Refused;
  /** Counts take turns, so that each can use the pages of the one before. */
  turn: Promise<unknown>;
}

/** One count. */
interface Reading {
  readonly store: QueueStore;
  readonly snapshot: SnapshotHold;
  readonly now: number;
}

const pageKeyCount = 5_000;
/** Fewer later items are counted for each request. */
const laterCountMax = 2 * pageKeyCount;
/** More refused jobs are not counted for each request, because each takes a read. */
const refusedCountMax = 100;
const reuseFactor = 50;
/** An enqueue in flight may still add an item that was due this long ago. */
const settledMicros = 1_000_000;
const queueCountMax = 1_000;

/** The counts of one node. */
export class QueueDepths {
  /** Least recently used first. */
  readonly #caches = new Map<string, Cache>();

  /** Returns the depth of a queue whose prefix the caller may read. */
  of(store: QueueStore, prefix: string, isFresh = false): Promise<QueueDepth> {
    const cache = (isFresh ? undefined : this.#caches.get(prefix)) ?? emptyCache();
    this.#caches.delete(prefix);
    this.#caches.set(prefix, cache);
    const [oldest] = this.#caches.keys();
    if (this.#caches.size > queueCountMax) this.#caches.delete(oldest);
    const depth = cache.turn.then(() => countItems(store, prefix, cache));
    cache.turn = depth.catch(() => {});
    return depth;
  }
}

/**
 * Returns for how long the first item has been available; null if none is.
 *
 * @param firstDue That of a count. It stands in if remote items come first, of which there may be many.
 */
export async function oldestAgeMs(
  store: QueueStore,
  prefix: string,
  firstDue: number | undefined,
): Promise<number | null> {
  const { database } = store;
  const { entries: [first], version } = await firstItems(store, prefix, {
    limit: 1,
    keysOnly: true,
  });
  const due = first && (isLocal(first) ? dueOf(prefix, first.key) : firstDue);
  const now = Math.max(version, database.versionNow);
  return due === undefined || due > now ? null : Math.floor((now - due) / 1_000);
}

/** A page of the jobs of a queue. */
export interface JobPage {
  readonly jobs: readonly Job[];
  /** True if the size of a page has left some out. */
  readonly isCut: boolean;
  /** The item after which the next page starts, if there is one. */
  readonly after: string | undefined;
}

/** Returns the first jobs of a queue, or those after an item, with their reasons. */
export async function peek(
  store: QueueStore,
  prefix: string,
  { limit, after }: { readonly limit: number; readonly after?: string },
): Promise<JobPage> {
  const { deadlineMs, database } = store;
  const { entries, hasMore, version } = await firstItems(store, prefix, { limit, after });
  const now = Math.max(version, database.versionNow);
  const jobs = entries.flatMap((entry) => jobOf(prefix, entry) ?? [])
    .filter((job) => !isOnLastAttempt(prefix, job, now));
  return {
    jobs: await Promise.all(jobs.map((job) => withReason(store, job, { deadlineMs }))),
    isCut: hasMore && entries.length < limit,
    after: hasMore ? entries.at(-1)?.key.slice(prefix.length) : undefined,
  };
}

/** Reads the first items of a queue, up to the size of one page, and skips the other keys among them. */
async function firstItems(
  { deadlineMs, clock, database, pageSizeBytesMax }: QueueStore,
  prefix: string,
  { limit, keysOnly, after }: {
    readonly limit: number;
    readonly keysOnly?: boolean;
    readonly after?: string;
  },
): Promise<ScanResult> {
  const slices = new Slices(clock);
  const items: StoredEntry[] = [];
  const options = { deadlineMs, limit, keysOnly, sizeBytesMax: pageSizeBytesMax, withOwners: true };
  let range = itemsOf(prefix);
  if (after !== undefined) range = { ...range, start: `${prefix}${after}\0` };
  for (;; await slices.next()) {
    const { entries, hasMore, version } = await database.scan(range, { ...options });
    const found = entries.filter((entry) => itemNameOf(prefix, entry));
    items.push(...found);
    options.sizeBytesMax -= found.reduce((sum, { bytes }) => sum + bytes.length, 0);
    const isFull = items.length >= limit || found.length === entries.length ||
      options.sizeBytesMax <= 0;
    if (!hasMore || isFull) {
      return { entries: items.slice(0, limit), hasMore: hasMore || items.length > limit, version };
    }
    options.limit = pageKeyCount;
    range = { ...range, start: `${entries[entries.length - 1].key}\0` };
  }
}

function dueOf(prefix: string, key: string): number | undefined {
  return parseItemName(key.slice(prefix.length))?.due;
}

function emptyCache(): Cache {
  const backlog = () => ({ pages: [], countedAt: 0, untilMs: 0 });
  return { ready: backlog(), dead: backlog(), turn: Promise.resolve() };
}

async function countItems(store: QueueStore, prefix: string, cache: Cache): Promise<QueueDepth> {
  const { deadlineMs, owner, clock, database } = store;
  const range = prefixRange(prefix);
  const version = await database.fresh({ deadlineMs, range });
  // The version of a read stands still while nobody writes.
  const now = Math.max(version, database.versionNow);
  const snapshot = await database.hold({ kind: "read", owner }, { version, range });
  try {
    const reading = { store, snapshot, now };
    const ready = await countDue(reading, prefix, cache.ready);
    const dead = await countDue(reading, prefix + deadFolder, cache.dead);
    const later = cache.later !== undefined && clock.monotonicMs() <= cache.later.untilMs
      ? cache.later
      : await countLater(reading, prefix);
    const { delayed, leased } = later;
    cache.later = delayed + leased + later.dead + later.remote > laterCountMax ? later : undefined;
    if (cache.refused === undefined || clock.monotonicMs() > cache.refused.untilMs) {
      cache.refused = await countRefused(reading, prefix);
    }
    const countedAt = Math.min(
      later.countedAt,
      cache.refused.countedAt,
      cache.ready.countedAt,
      cache.dead.countedAt,
    );
    return {
      ready: ready.count,
      delayed,
      leased,
      dead: dead.count + later.dead,
      refused: cache.refused.refused,
      remote: ready.remoteCount + dead.remoteCount + later.remote,
      firstDue: ready.first === undefined ? undefined : dueOf(prefix, ready.first),
      countedAt,
    };
  } finally {
    snapshot.release();
  }
}

/** Counts the items that are due. The pages that it adds to the cache outlive a missed deadline. */
async function countDue(reading: Reading, prefix: string, backlog: Backlog): Promise<Tally> {
  const { store: { deadlineMs, clock, database }, snapshot, now } = reading;
  const range = { start: keyAfter(prefix, -1), end: keyAfter(prefix, now) };
  if (clock.monotonicMs() > backlog.untilMs) backlog.pages = [];
  if (backlog.pages.length > 0) {
    const options = { deadlineMs, snapshot, limit: 1, keysOnly: true };
    const { entries: [first] } = await database.scan(range, options);
    backlog.pages = backlog.pages.filter(({ start }) => first !== undefined && start > first.key);
  }
  const { pages } = backlog;
  const tallies: Tally[] = [];
  if (pages.length === 0) Object.assign(backlog, { countedAt: now, untilMs: clock.monotonicMs() });
  else {
    const head = { start: range.start, end: pages[0].start };
    for await (const { entries } of pagesOf(reading, head)) tallies.push(tallyOf(prefix, entries));
    tallies.push(...pages);
  }
  const settled = keyAfter(prefix, now - settledMicros);
  const rest = { start: pages.at(-1)?.end ?? range.start, end: range.end };
  let pageAtMs = clock.monotonicMs();
  for await (const { entries, start, end } of pagesOf(reading, rest)) {
    const tally = tallyOf(prefix, entries);
    tallies.push(tally);
    if (end === undefined || end > settled) continue;
    pages.push({ ...tally, start, end });
    const nowMs = clock.monotonicMs();
    backlog.untilMs += reuseFactor * (nowMs - pageAtMs);
    pageAtMs = nowMs;
  }
  return {
    count: tallies.reduce((sum, { count }) => sum + count, 0),
    remoteCount: tallies.reduce((sum, { remoteCount }) => sum + remoteCount, 0),
    first: tallies.find(({ first }) => first !== undefined)?.first,
  };
}

function tallyOf(prefix: string, entries: readonly StoredEntry[]): Tally {
  const items = entries.filter((entry) => itemNameOf(prefix, entry));
  const local = items.filter(isLocal);
  return {
    count: local.length,
    remoteCount: items.length - local.length,
    first: local.at(0)?.key,
  };
}

async function countLater(reading: Reading, prefix: string): Promise<Later> {
  const { store: { clock }, now } = reading;
  const startMs = clock.monotonicMs();
  const counts = { delayed: 0, leased: 0, dead: 0, remote: 0 };
  for (const folder of [prefix, prefix + deadFolder]) {
    const range = { start: keyAfter(folder, now), end: itemsOf(folder).end };
    for await (const { entries } of pagesOf(reading, range)) {
      for (const entry of entries) {
        const name = itemNameOf(folder, entry);
        if (name === undefined) continue;
        counts[isLocal(entry) ? stateOf(name, folder !== prefix) : "remote"]++;
      }
    }
  }
  const untilMs = startMs + reuseFactor * (clock.monotonicMs() - startMs);
  return { ...counts, countedAt: now, untilMs };
}

/** Counts from the jobs' records. It stops after half of the remaining time, so that the other counts are returned. */
async function countRefused(reading: Reading, prefix: string): Promise<Refused> {
  const { store, store: { clock, deadlineMs }, snapshot, now } = reading;
  const startMs = clock.monotonicMs();
  const endMs = (startMs + deadlineMs) / 2;
  const slices = new Slices(clock);
  const { start = "", end } = recordsOf(prefix);
  let [refused, recordCount] = [0, 0];
  for await (const { entries } of pagesOf(reading, { start, end }, { keysOnly: false })) {
    recordCount += entries.length;
    for (const record of entries.filter((entry) => parseRecord(entry)?.refusalCount)) {
      if (clock.monotonicMs() > endMs) break;
      const job = await recordedJob(store, { prefix, record }, { deadlineMs, snapshot });
      if (job !== undefined && isLocal(job.entry)) refused++;
      if (slices.isOver) await slices.next();
    }
    if (clock.monotonicMs() > endMs) break;
  }
  const isLarge = recordCount > laterCountMax || refused > refusedCountMax;
  const untilMs = isLarge ? startMs + reuseFactor * (clock.monotonicMs() - startMs) : -Infinity;
  return { refused, countedAt: now, untilMs };
}

/** Returns the state of an item that is not due yet; `isLeased` in `jobs.ts` explains its name. */
function stateOf(
  { due, tryCount }: ItemName,
  isInDeadQueue: boolean,
): "delayed" | "leased" | "dead" {
  if (isInDeadQueue) return tryCount === 0 ? "leased" : "dead";
  return tryCount > 0 && due % 2 === 0 ? "leased" : "delayed";
}

/** Yields the keys of a range in pages. The last one has no `end`. */
async function* pagesOf(
  { store: { deadlineMs, clock, database, usage }, snapshot }: Reading,
  range: { readonly start: string; readonly end: string | undefined },
  { keysOnly }: { readonly keysOnly: boolean } = { keysOnly: true },
): AsyncGenerator<{ entries: readonly StoredEntry[]; start: string; end: string | undefined }> {
  const slices = new Slices(clock);
  const options = { deadlineMs, snapshot, limit: pageKeyCount, keysOnly, withOwners: true };
  for (let start: string | undefined = range.start; start !== undefined; await slices.next()) {
    const { entries, hasMore }: ScanResult = await database.scan({ ...range, start }, options);
    usage?.scanned(entries.length);
    const end: string | undefined = hasMore ? `${entries[entries.length - 1].key}\0` : undefined;
    yield { entries, start, end };
    start = end;
  }
}
