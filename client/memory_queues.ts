/**
 * The queues of the in-memory database. As on a server, an item is a key that is renamed at each step.
 *
 * @module
 */
import { refusal } from "./errors.ts";
import type { Change, Stored } from "./memory_log.ts";
import { now as monotonicMs, parseDuration } from "./time.ts";

type Fields = Readonly<Record<string, unknown>>;

/** What queues need of the database. */
export interface QueueStore {
  readonly values: ReadonlyMap<string, Stored>;
  commit(make: (version: string) => readonly Change[]): string;
}

interface Item {
  readonly key: string;
  readonly due: number;
  readonly serial: string;
  readonly tries: number;
}

interface Terms {
  /** There is one attempt more. */
  readonly pausesMs: readonly number[];
  /** The queue to which the pauses apply, unlike its dead-letter queue. */
  readonly prefix: string;
  reason?: string;
  isLeased?: boolean;
}

const pausesMsDefault = [100, 1_000, 5_000, 30_000, 60_000];
const dayMs = 86_400_000;
const dead = "dead/";
const itemPattern = /^(.*\/)([\da-f]{16})-([\da-f]{8})-(\d\d)$/s;

/** Serves the routes of queues. */
export class MemoryQueues {
  readonly #store: QueueStore;
  /** By serial. */
  readonly #terms = new Map<string, Terms>();
  #lastMicros = 0;

  constructor(store: QueueStore) {
    this.#store = store;
  }

  /** Returns an enqueue as a `set`, and any other operation as it is. */
  asSet(operation: Fields): Fields {
    const { op, queue, delay = "0s", attempts = 6, backoff, ...value } = operation;
    if (op !== "enqueue") return operation;
    const given = backoff === undefined
      ? pausesMsDefault
      : [backoff].flat().map((one) => msOf(one));
    if (given.length < 1 || given.length > 10) throw invalid("backoff");
    const length = countOf(attempts, 99) - 1;
    const pausesMs = Array.from({ length }, (_, at) => given[Math.min(at, given.length - 1)]);
    const due = this.#now() + msOf(delay, 30 * dayMs) * 1_000;
    const serial = this.#terms.size.toString(16).padStart(8, "0");
    this.#terms.set(serial, { pausesMs, prefix: `${queue}/` });
    return { ...value, op: "set", key: `${queue}/${idOf({ due, serial, tries: 0 })}` };
  }

  /** Returns a function that tells whether a request is a take that still has to wait for an item. */
  waiting(url: string): () => boolean {
    const [, name, wait] = /\/v1\/queue\/([^/]+)\/take\?.*\bwait=([^&]+)/.exec(url) ?? [];
    if (!name) return () => false;
    const endsAt = monotonicMs() + parseDuration(wait);
    const prefix = `${decodeURIComponent(name)}/`;
    return () =>
      monotonicMs() < endsAt && !this.#items(prefix).some(({ due }) => due <= this.#now());
  }

  /** Answers a request such as `POST /v1/queue/mail/take`. @returns Undefined for any other route. */
  answer(route: string, query: Fields, body: string): Fields | undefined {
    const [, method, name, rest] = /^(\w+) \/v1\/queues?\/([^/]+)\/?(.*)/.exec(route) ?? [];
    if (!name) return undefined;
    const prefix = `${decodeURIComponent(name)}/`;
    if (method === "GET") return this.#stats(prefix, query);
    if (method === "PUT") return this.#extend(prefix, decodeURIComponent(rest), query);
    if (rest === "take") return this.#take(prefix, query);
    if (rest === "release") return this.#release(prefix, JSON.parse(body));
    return rest === "redrive" ? this.#redrive(prefix, query) : undefined;
  }

  #take(prefix: string, query: Fields): Fields {
    const now = this.#now();
    const until = now + msOf(query.for ?? "30s") * 1_000;
    const ready = this.#items(prefix).filter(({ due }) => due <= now);
    const items = ready.slice(0, countOf(query.limit ?? 1, 1_000)).map((item) => {
      const tries = item.tries + 1;
      const shown = this.#shown(item);
      const pauseMs = this.#pausesOf(prefix, item)[item.tries];
      const id = pauseMs === undefined
        ? dead + idOf({ ...item, due: until, tries: 0 })
        : idOf({ ...item, due: until + pauseMs * 1_000, tries });
      this.#move(item, prefix + id).isLeased = true;
      return { ...shown, id, tries, until: timeOf(until) };
    });
    return { items };
  }

  #extend(prefix: string, held: string, query: Fields): Fields {
    const item = this.#held(prefix + held);
    const until = this.#now() + msOf(query.for ?? "30s") * 1_000;
    const due = until + (this.#pausesOf(prefix, item)[item.tries - 1] ?? 0) * 1_000;
    const id = (held.startsWith(dead) ? dead : "") + idOf({ ...item, due });
    this.#move(item, prefix + id);
    return { id, until: timeOf(until) };
  }

  #release(prefix: string, { id: held, reason, delay, dead: givesUp }: Fields): Fields {
    const item = this.#held(prefix + held);
    const isDead = givesUp === true || String(held).startsWith(dead);
    const pauseMs = delay === undefined
      ? this.#pausesOf(prefix, item)[item.tries - 1] ?? 0
      : msOf(delay, 30 * dayMs);
    const due = this.#now() + (isDead ? 0 : pauseMs * 1_000);
    const id = isDead ? dead + idOf({ ...item, due, tries: 0 }) : idOf({ ...item, due });
    Object.assign(this.#move(item, prefix + id), { reason: reason || undefined, isLeased: false });
    return { id, dead: isDead, due: timeOf(due) };
  }

  #redrive(prefix: string, { id, limit = 1_000, before = this.#now() }: Fields): Fields {
    const all = this.#items(prefix + dead).filter(({ key, due }) =>
      due <= Number(before) && (id === undefined || key.endsWith(`/${id}`))
    );
    const some = all.slice(0, countOf(limit, 1_000));
    for (const item of some) {
      const terms = this.#move(item, prefix + idOf({ ...item, due: this.#now(), tries: 0 }));
      Object.assign(terms, { reason: undefined, isLeased: false });
    }
    return { redriven: some.length, more: all.length > some.length, before: String(before) };
  }

  #stats(prefix: string, { peek }: Fields): Fields {
    const now = this.#now();
    const items = this.#items(prefix);
    const ready = items.filter(({ due }) => due <= now);
    const leased = items.filter(({ due, serial }) =>
      due > now && this.#terms.get(serial)?.isLeased
    );
    const failed = this.#items(prefix + dead);
    const lastCount = failed.filter(({ due, tries }) => due > now && tries === 0).length;
    return {
      ready: ready.length,
      delayed: items.length - ready.length - leased.length,
      leased: leased.length + lastCount,
      dead: failed.length - lastCount,
      oldestAgeMs: ready.length > 0 ? Math.floor((now - ready[0].due) / 1_000) : null,
      items: peek &&
        items.filter((item) => !prefix.endsWith(`/${dead}`) || item.tries > 0 || item.due <= now)
          .slice(0, countOf(peek, 1_000)).map((item) => this.#shown(item)),
    };
  }

  #shown(item: Item): Fields {
    const { reason } = this.#terms.get(item.serial) ?? {};
    return { ...this.#store.values.get(item.key), id: idOf(item), tries: item.tries, reason };
  }

  #pausesOf(prefix: string, { serial }: Item): readonly number[] {
    const terms = this.#terms.get(serial);
    return terms?.prefix === prefix ? terms.pausesMs : pausesMsDefault;
  }

  /** Renames an item, and returns its terms. */
  #move(item: Item, key: string): Partial<Terms> {
    const stored = this.#store.values.get(item.key) as Stored;
    this.#store.commit((
      versionstamp,
    ) => [[item.key, "delete"], [key, { ...stored, versionstamp }]]);
    return this.#terms.get(item.serial) ?? {};
  }

  #held(key: string): Item {
    const [item] = this.#store.values.has(key) ? itemsOf([key]) : [];
    if (item) return item;
    throw refusal(404, "not_found", "The item was acknowledged or redelivered");
  }

  /** Returns the items of a queue in delivery order. */
  #items(prefix: string): Item[] {
    const keys = [...this.#store.values.keys()]
      .filter((key) => key.startsWith(prefix) && !key.includes("/", prefix.length));
    return itemsOf(keys.sort());
  }

  #now(): number {
    return this.#lastMicros = Math.max(Date.now() * 1_000, this.#lastMicros + 1);
  }
}

function itemsOf(keys: readonly string[]): Item[] {
  return keys.flatMap((key) => {
    const [, , due, serial, tries] = itemPattern.exec(key) ?? [];
    return due ? { key, due: parseInt(due, 16), serial, tries: Number(tries) } : [];
  });
}

function idOf({ due, serial, tries }: Omit<Item, "key">): string {
  return `${due.toString(16).padStart(16, "0")}-${serial}-${String(tries).padStart(2, "0")}`;
}

function timeOf(micros: number): string {
  return new Date(micros / 1_000).toISOString();
}

function msOf(duration: unknown, msMax = dayMs): number {
  const durationMs = parseDuration(String(duration));
  if (durationMs <= msMax) return durationMs;
  throw invalid(`the duration ${duration}`);
}

function countOf(given: unknown, countMax: number): number {
  const count = Number(given);
  if (Number.isInteger(count) && count >= 1 && count <= countMax) return count;
  throw invalid(`the count ${given}`);
}

function invalid(what: string): Error {
  return refusal(400, "invalid_request", `Cannot read ${what}: it is out of range`);
}
