/**
 * The queues of the in-memory database. As on a server, an item is a key that is renamed at each step.
 *
 * @module
 */
import { refusal } from "../core/errors.ts";
import { type Item, MemoryItems, type View } from "./memory_items.ts";
import type { Change, Stored } from "./memory_state.ts";
import { MemoryRoles, type Role } from "./memory_roles.ts";
import type { KeyMutation, Mutation, QueueMutation } from "../types/operation_types.ts";
import { isOfQueue } from "../keys/operations.ts";
import type { AddedJob, JobState } from "../types.ts";
import { now as monotonicMs, parseDuration } from "../core/time.ts";

type Fields = Readonly<Record<string, unknown>>;

/** What queues need of the database. */
export interface QueueStore {
  get(key: string): Stored | undefined;
  commit(make: (version: string) => readonly Change[]): string;
  /** Runs the `delete` of a batch, and returns its result. */
  delete(key: string): Fields;
}

interface Terms {
  /** There is one attempt more. */
  readonly pausesMs: readonly number[];
  /** The queue to which the pauses apply, unlike its dead-letter queue. */
  readonly prefix: string;
  readonly jobId: string;
  reason?: string;
  refusals?: number;
  /** The attempts that a dead job had made. */
  finalTries?: number;
  isLeased?: boolean;
}

/** An item that is not stored yet. */
interface NewItem extends Item {
  readonly write: KeyMutation;
}

/** What the operations of one transaction have done so far. */
interface Plan {
  /** The waiting or running jobs that it has changed, by `liveName`. Undefined for one that has ended. */
  readonly live: Map<string, Item | undefined>;
  readonly reruns: Map<string, NewItem>;
  readonly jobs: (AddedJob & { readonly prefix: string })[];
  readonly cancelled: (JobState | null)[];
  readonly failedCancels: number[];
}

const pausesMsDefault = [100, 1_000, 5_000, 30_000, 60_000];
const dayMs = 86_400_000;
const delayMsMax = 3_650 * dayMs;
const jobIdSizeBytesMax = 128;
const dead = "dead/";
const timePattern = /^(\d{4}-\d\d-\d\d)[T ]\d\d:[\d:.]+(Z|[+-]\d\d:?\d\d)$/i;
const itemPattern = /^(.*\/)([\da-f]{16})-([\da-f]{8})-(\d\d)$/s;

/** Serves the routes of queues. */
export class MemoryQueues {
  readonly #store: QueueStore;
  /** By `jobOf`. */
  readonly #terms = new Map<string, Terms>();
  /** The successors of running jobs that were replaced, by `jobOf` those jobs. */
  readonly #reruns = new Map<string, NewItem>();
  readonly #roles = new MemoryRoles();
  readonly #items = new MemoryItems();
  #lastMicros = 0;

  constructor(store: QueueStore) {
    this.#store = store;
  }

  /** Turns a transaction's operations on queues into sets and deletes. @throws {AnkyloError} */
  expand(
    mutations: readonly Mutation[],
  ): { readonly writes: KeyMutation[]; readonly failedCancels: number[]; onCommit(): Fields } {
    const keyOf = ({ queue, id }: QueueMutation<"ack">) => `${queue}/${id}`;
    const acks = mutations.filter((one) => one.op === "ack");
    if (acks.some((one) => !itemPattern.test(keyOf(one)))) throw invalid("the ID of an item");
    const failedAcks = mutations.flatMap((one, at) =>
      one.op === "ack" && !this.#roles.isItem(keyOf(one)) ? [at] : []
    );
    if (failedAcks.length > 0) {
      const detail = "Cannot commit: the job was acknowledged, cancelled or redelivered";
      throw refusal(409, "delivery_lost", detail, { ok: false, failedAcks });
    }
    const plan: Plan = {
      live: new Map(),
      reruns: new Map(),
      jobs: [],
      cancelled: [],
      failedCancels: [],
    };
    for (
      const queue of new Set(
        mutations.flatMap((one) => isOfQueue(one) && "jobId" in one ? one.queue : []),
      )
    ) {
      // An expired delivery can still be acknowledged.
      if (!acks.some((one) => one.queue === queue)) this.#expireLastAttempts(`${queue}/`);
    }
    const ended = acks.flatMap((one) => this.#planAck(plan, one));
    const writes = mutations.flatMap((mutation, at): KeyMutation[] => {
      if (!isOfQueue(mutation)) return [mutation];
      switch (mutation.op) {
        case "enqueue":
          return this.#planEnqueue(plan, mutation);
        case "cancel":
          return this.#planCancel(plan, mutation, at);
        case "ack":
          return [];
      }
    });
    return {
      writes: [...ended, ...writes],
      failedCancels: plan.failedCancels,
      onCommit: () => {
        for (const [job, rerun] of plan.reruns) this.#reruns.set(job, rerun);
        const given = new Set<Mutation>(mutations);
        for (const write of [...ended, ...writes]) {
          if (!given.has(write)) this.#setRole(write.key, "job");
        }
        return resultOf(plan);
      },
    };
  }

  /** Gives a role to each key with the name of an item, by the state before the commit. */
  noteCommit(changes: readonly Change[]): void {
    const written = itemsOf(changes.map(([key]) => key)).map((item) => {
      const { key, prefix } = item;
      const value = this.#store.get(key);
      const isLive = () => this.#newestWithId(prefix, idOf(item)) !== undefined;
      return { key, role: value && this.#roles.ofWrite(key, value, isLive) };
    });
    for (const { key, role } of written) this.#setRole(key, role);
  }

  /** Follows the revert of a key to an earlier value. */
  noteRevert(key: string, earlier: Stored): void {
    this.#setRole(key, this.#roles.ofEarlier(earlier));
  }

  /** Returns the acknowledgment that deleting a key stands for, if its job is to run once more. */
  ackOf(key: string): QueueMutation<"ack"> | undefined {
    const [item] = itemsOf([key]);
    if (!item || !this.#reruns.has(jobOf(item)) || !this.#roles.isItem(key)) return undefined;
    return { op: "ack", queue: key.slice(0, key.lastIndexOf("/")), id: idOf(item) };
  }

  /** Returns a function that tells whether a request is a take that still has to wait for an item. */
  waiting(url: string): () => boolean {
    const [, name, wait] = /\/v1\/queue\/([^/]+)\/take\?.*\bwait=([^&]+)/.exec(url) ?? [];
    if (!name) return () => false;
    const endsAt = monotonicMs() + parseDuration(wait);
    const prefix = `${decodeURIComponent(name)}/`;
    return () => {
      this.#expireLastAttempts(prefix);
      return monotonicMs() < endsAt && this.#dueCount(prefix) === 0;
    };
  }

  /** Answers a request such as `POST /v1/queue/mail/take`. @returns Undefined for any other route. */
  answer(route: string, query: Fields, body: string): Fields | undefined {
    const [, method, name, rest] = /^(\w+) \/v1\/queues?\/([^/]+)\/?(.*)/.exec(route) ?? [];
    if (!name) return undefined;
    const prefix = `${decodeURIComponent(name)}/`;
    if (method === "PUT") return this.#extend(prefix, decodeURIComponent(rest), query);
    if (rest === "release") return this.#release(prefix, JSON.parse(body));
    // An expired delivery can still be acknowledged.
    const acks = rest === "take" && query.ack !== undefined
      ? String(query.ack).split(",").map((id) => this.#store.delete(prefix + id))
      : undefined;
    this.#expireLastAttempts(prefix);
    if (rest.startsWith("jobs/")) {
      const { item, state } = this.#job(prefix, decodeURIComponent(rest.slice("jobs/".length)));
      if (method === "DELETE") {
        if (query.state !== undefined && !isWaiting(state)) {
          throw refusal(409, "job_not_waiting", `Cannot cancel the job: it is ${state}`, { state });
        }
        return { cancelled: true, state, versionstamp: this.#delete([item]) };
      }
      const id = item.key.slice(prefix.length);
      return {
        ...this.#shown(item),
        id,
        state,
        due: timeOf(item.due),
        refusals: this.#refusalsOf(item),
        rerun: this.#reruns.has(jobOf(item)),
      };
    }
    if (method === "GET") return this.#stats(prefix, query);
    if (rest === "take") return { ...this.#take(prefix, query), acks };
    // Nothing links to a database in memory.
    if (rest === "adopt") return { adopted: 0, more: false, after: null };
    if (rest === "purge") return this.#purge(prefix, query);
    return rest === "redrive" ? this.#redrive(prefix, query) : undefined;
  }

  #planAck(plan: Plan, { queue, id }: QueueMutation<"ack">): KeyMutation[] {
    const prefix = `${queue}/`;
    const item = this.#held(prefix + id);
    const next = this.#successorOf(prefix, item);
    plan.live.set(liveName(prefix, this.#jobIdOf(item)), next);
    return [{ op: "delete", key: item.key }, ...next ? [next.write] : []];
  }

  #planCancel(plan: Plan, cancel: QueueMutation<"cancel">, at: number): KeyMutation[] {
    const [prefix, jobId] = [`${cancel.queue}/`, jobIdOf(cancel.jobId)];
    if (plan.jobs.some((job) => job.prefix === prefix && job.jobId === jobId)) {
      throw refusal(400, "invalid_request", "Cannot cancel a job that this transaction enqueues");
    }
    const holder = this.#liveIn(plan, prefix, jobId);
    const item = holder ?? this.#newestWithId(prefix + dead, jobId);
    const state = holder ? this.#stateOf(holder) : item ? "dead" : null;
    if (cancel.state !== undefined && !isWaiting(state)) plan.failedCancels.push(at);
    plan.cancelled.push(state);
    plan.live.set(liveName(prefix, jobId), undefined);
    return item ? [{ op: "delete", key: item.key }] : [];
  }

  #planEnqueue(plan: Plan, { replace, ...enqueue }: QueueMutation<"enqueue">): KeyMutation[] {
    if ((replace ?? false) !== false && (replace !== true || enqueue.jobId === undefined)) {
      throw refusal(400, "invalid_request", "Cannot replace: it needs the value true and a job ID");
    }
    const prefix = `${enqueue.queue}/`;
    const item = this.#newItem(prefix, enqueue);
    const jobId = this.#jobIdOf(item);
    const hasId = enqueue.jobId !== undefined;
    const holder = hasId ? this.#liveIn(plan, prefix, jobId) : undefined;
    const note = (current: Item, outcome?: AddedJob["outcome"]): void => {
      if (hasId) plan.live.set(liveName(prefix, jobId), current);
      plan.jobs.push({
        prefix,
        id: idOf(current),
        jobId,
        added: !holder,
        ...replace && { outcome },
      });
    };
    if (!holder || !replace) {
      note(holder ?? item, "added");
      return holder ? [] : [item.write];
    }
    if (this.#termsOf(holder)?.isLeased) {
      note(holder, "rerun");
      plan.reruns.set(jobOf(holder), item);
      return [{ ...item.write, key: holder.key }];
    }
    const keepsPlace = holder.tries === 0 && Math.max(holder.due, item.due) <= this.#now();
    const next = keepsPlace ? dueAt(prefix, item, holder.due) : item;
    note(next, "replaced");
    return [{ op: "delete", key: holder.key }, next.write];
  }

  /** Returns the waiting or running job with an ID. */
  #liveIn({ live }: Plan, prefix: string, jobId: string): Item | undefined {
    const name = liveName(prefix, jobId);
    return live.has(name) ? live.get(name) : this.#newestWithId(prefix, jobId);
  }

  /** Returns the item that a replaced job becomes when its delivery ends. */
  #successorOf(prefix: string, item: Item): NewItem | undefined {
    const rerun = this.#reruns.get(jobOf(item));
    return rerun && dueAt(prefix, rerun, Math.max(rerun.due, this.#now()));
  }

  #newItem(
    prefix: string,
    enqueue: QueueMutation<"enqueue">,
  ): NewItem {
    const { queue: _, jobId: givenId, delay, due: time, attempts = 6, backoff, ...value } = enqueue;
    const given = backoff === undefined
      ? pausesMsDefault
      : [backoff].flat().map((one) => msOf(one));
    if (given.length < 1 || given.length > 10) throw invalid("backoff");
    if (givenId !== undefined && prefix.endsWith(`/${dead}`)) {
      throw refusal(400, "invalid_request", "Cannot give a job ID in a dead-letter queue");
    }
    const length = countOf(attempts, 99) - 1;
    const pausesMs = Array.from({ length }, (_, at) => given[Math.min(at, given.length - 1)]);
    if (time !== undefined && delay !== undefined) {
      throw refusal(400, "invalid_request", "Cannot enqueue with both due and delay");
    }
    const now = this.#now();
    const due = time === undefined
      ? now + msOf(delay ?? "0s", delayMsMax) * 1_000
      : Math.max(now, dueMsOf(String(time)) * 1_000);
    const serial = this.#terms.size.toString(16).padStart(8, "0");
    const id = idOf({ due, serial, tries: 0 });
    const jobId = givenId === undefined ? id : jobIdOf(givenId);
    this.#terms.set(jobOf({ prefix, serial }), { pausesMs, prefix, jobId });
    return {
      key: prefix + id,
      prefix,
      due,
      serial,
      tries: 0,
      write: { ...value, op: "set", key: prefix + id },
    };
  }

  #take(prefix: string, query: Fields): Fields {
    for (const item of this.#dueIn(prefix, "rerun")) {
      const next = this.#successorOf(prefix, item);
      if (next) this.#move(item, next.key);
    }
    const now = this.#now();
    const until = now + msOf(query.for ?? "30s") * 1_000;
    const count = Math.min(this.#dueCount(prefix), countOf(query.limit ?? 1, 1_000));
    const items = this.#items.of(prefix).values(0, count).map((item) => {
      const tries = item.tries + 1;
      const shown = this.#shown(item);
      const pauseMs = this.#pausesOf(prefix, item)[item.tries] ?? 0;
      const id = idOf({ ...item, due: until + pauseMs * 1_000, tries });
      // A run whose lease has expired was not refused, and ends the series.
      const hasExpired = this.#termsOf(item)?.isLeased;
      this.#lease(item, prefix + id, { isLeased: true, ...hasExpired && { refusals: 0 } });
      return { ...shown, id, tries, until: timeOf(until) };
    });
    return { items };
  }

  #extend(prefix: string, held: string, query: Fields): Fields {
    const item = this.#held(prefix + held);
    const until = this.#now() + msOf(query.for ?? "30s") * 1_000;
    const due = until + (this.#pausesOf(prefix, item)[item.tries - 1] ?? 0) * 1_000;
    const id = idOf({ ...item, due });
    this.#lease(item, prefix + id);
    return { id, until: timeOf(until) };
  }

  #release(prefix: string, release: Fields): Fields {
    const { id: held, reason, delay, dead: givesUp, interrupted, refused } = release;
    const item = this.#held(prefix + held);
    const next = this.#successorOf(prefix, item);
    if (next) {
      this.#move(item, next.key);
      return { id: idOf(next), dead: false, due: timeOf(next.due) };
    }
    const pausesMs = this.#pausesOf(prefix, item);
    const isCounted = refused ? pausesMs.length === 0 : !interrupted;
    const refusals = isCounted ? 0 : this.#refusalsOf(item) + (refused ? 1 : 0);
    const isDead = isCounted && (givesUp === true || this.#isLastAttempt(prefix, item));
    const backoffMs = refused
      ? refusalDelayMs(refusals)
      : interrupted
      ? 0
      : pausesMs[item.tries - 1] ?? 0;
    const pauseMs = delay === undefined ? backoffMs : msOf(delay, delayMsMax);
    const due = this.#now() + (isDead ? 0 : pauseMs * 1_000);
    const tries = isDead ? 0 : Math.max(0, item.tries - (isCounted ? 0 : 1));
    const id = (isDead ? dead : "") + idOf({ ...item, due, tries });
    this.#move(item, prefix + id, {
      isLeased: false,
      refusals,
      ...isDead && { finalTries: item.tries },
      ...(!interrupted || reason !== undefined) && { reason: reason as string || undefined },
    });
    return { id, dead: isDead, due: timeOf(due) };
  }

  #redrive(prefix: string, { id, limit = 1_000, before = this.#now() }: Fields): Fields {
    const countMax = countOf(limit, 1_000);
    const all = this.#items.of(prefix + dead);
    const key = prefix + dead + String(id).replace(dead, "");
    const start = id === undefined ? 0 : all.countWhile((one) => one < key);
    const end = all.countWhile((one, { due }) =>
      due <= Number(before) && (id === undefined || one <= key)
    );
    let [redriven, skipped] = [0, 0];
    for (const [, item] of all.entries(start, end)) {
      if (redriven === countMax) break;
      if (this.#newestWithId(prefix, this.#jobIdOf(item))) {
        skipped++;
        continue;
      }
      const id = idOf({ ...item, due: this.#now(), tries: 0 });
      this.#move(item, prefix + id, { reason: undefined, finalTries: 0, isLeased: false });
      redriven++;
    }
    return { redriven, skipped, more: end - start > redriven + skipped, before: String(before) };
  }

  #purge(prefix: string, { state = "dead", limit = 1_000, before = this.#now() }: Fields): Fields {
    if (state !== "dead" && state !== "waiting") throw invalid(`the state ${state}`);
    const countMax = countOf(limit, 1_000);
    const found: Item[] = [];
    for (const [, item] of this.#items.of(state === "dead" ? prefix + dead : prefix).entries()) {
      if (found.length > countMax || (state === "dead" && item.due > Number(before))) break;
      const isRunning = state === "waiting" && this.#stateOf(item) === "running";
      if (!isRunning && !this.#isCopy(item)) found.push(item);
    }
    const some = found.slice(0, countMax);
    this.#delete(some);
    return { purged: some.length, more: found.length > countMax, before: String(before) };
  }

  #stats(prefix: string, { peek }: Fields): Fields {
    const items = this.#items.of(prefix);
    const now = this.#now();
    const isDue = (_: string, { due }: Item): boolean => due <= now;
    const ready = items.countWhile(isDue);
    const deliveries = this.#items.of(prefix, "leased");
    const leased = deliveries.size - deliveries.countWhile(isDue);
    return {
      ready,
      delayed: items.size - ready - leased,
      leased,
      dead: this.#items.of(prefix + dead).size,
      refused: this.#items.of(prefix, "refused").size,
      oldestAgeMs: ready > 0 ? Math.floor((now - items.values(0, 1)[0].due) / 1_000) : null,
      items: peek && items.values(0, countOf(peek, 1_000)).map((item) => this.#shown(item)),
    };
  }

  /** Returns the live job with an ID, or else the newest dead one. */
  #job(prefix: string, jobId: string): { readonly item: Item; readonly state: JobState } {
    const live = this.#newestWithId(prefix, jobIdOf(jobId));
    const item = live ?? this.#newestWithId(prefix + dead, jobId);
    if (!item) throw refusal(404, "not_found", "The queue has no job with this ID");
    return { item, state: live ? this.#stateOf(live) : "dead" };
  }

  /** Moves last attempts whose leases have expired to the dead-letter queue, also if that is the queue in use. */
  #expireLastAttempts(prefix: string): void {
    if (prefix.endsWith(`/${dead}`)) this.#expireLastAttempts(prefix.slice(0, -dead.length));
    for (const item of this.#dueIn(prefix, "spent")) {
      const key = prefix + dead + idOf({ ...item, tries: 0 });
      this.#move(item, key, { isLeased: false, refusals: 0, finalTries: item.tries });
    }
  }

  #newestWithId(prefix: string, jobId: string): Item | undefined {
    return this.#items.of(prefix, `job ${jobId}`).at(-1)?.[1];
  }

  #dueCount(prefix: string, view?: View): number {
    const now = this.#now();
    return this.#items.of(prefix, view).countWhile((_, { due }) => due <= now);
  }

  #dueIn(prefix: string, view: View): Item[] {
    return this.#items.of(prefix, view).values(0, this.#dueCount(prefix, view));
  }

  #stateOf(item: Item): JobState {
    if (item.due <= this.#now()) return "ready";
    return this.#termsOf(item)?.isLeased ? "running" : "delayed";
  }

  #jobIdOf(item: Item): string {
    return this.#termsOf(item)?.jobId ?? idOf(item);
  }

  #refusalsOf(item: Item): number {
    return this.#reruns.has(jobOf(item)) ? 0 : this.#termsOf(item)?.refusals ?? 0;
  }

  #isLastAttempt(prefix: string, item: Item): boolean {
    return !this.#reruns.has(jobOf(item)) && item.tries > this.#pausesOf(prefix, item).length;
  }

  #shown(item: Item): Fields {
    const { reason, finalTries = 0 } = this.#termsOf(item) ?? {};
    const tries = item.tries || finalTries;
    const stored = this.#store.get(item.key);
    return { ...stored, id: idOf(item), jobId: this.#jobIdOf(item), tries, reason };
  }

  #delete(items: readonly Item[]): string {
    return this.#store.commit(() => items.map(({ key }) => [key, "delete"]));
  }

  #pausesOf(prefix: string, item: Item): readonly number[] {
    const terms = this.#termsOf(item);
    return terms?.prefix === prefix ? terms.pausesMs : pausesMsDefault;
  }

  /** As `#move`, to the key of a delivery. */
  #lease(item: Item, key: string, changes?: Partial<Terms>): void {
    this.#roles.noteDelivery(key, this.#store.get(item.key) as Stored);
    this.#move(item, key, changes);
  }

  /** Renames an item, and changes its terms. */
  #move(item: Item, key: string, changes?: Partial<Terms>): void {
    const stored = this.#store.get(item.key) as Stored;
    const jobId = this.#jobIdOf(item);
    if (this.#isCopy(item)) {
      this.#terms.set(jobOf(item), { pausesMs: pausesMsDefault, prefix: item.prefix, jobId });
    }
    if (jobId === idOf(item)) this.#roles.noteDelivery(item.key, stored);
    this.#store.commit((
      versionstamp,
    ) => [[item.key, "delete"], [key, { ...stored, versionstamp }]]);
    Object.assign(this.#terms.get(jobOf(item)) ?? {}, changes);
    this.#setRole(key, "job");
  }

  /** Also indexes the key, so it must follow every change to its job's terms or rerun. */
  #setRole(key: string, role: Role | undefined): void {
    this.#roles.set(key, this.#store.get(key), role);
    for (const item of itemsOf([key])) {
      this.#items.set(item, this.#roles.isItem(key) ? this.#viewsOf(item) : []);
    }
  }

  #viewsOf(item: Item): View[] {
    const views: View[] = ["all", `job ${this.#jobIdOf(item)}`];
    if (this.#termsOf(item)?.isLeased) views.push("leased");
    if (this.#refusalsOf(item) > 0) views.push("refused");
    if (this.#reruns.has(jobOf(item))) views.push("rerun");
    if (this.#isLastAttempt(item.prefix, item)) views.push("spent");
    return views;
  }

  /** A copy has none until it moves. */
  #termsOf(item: Item): Terms | undefined {
    return this.#isCopy(item) ? undefined : this.#terms.get(jobOf(item));
  }

  #isCopy({ key }: Item): boolean {
    return this.#roles.of(key) === "copy";
  }

  #held(key: string): Item {
    const [item] = this.#roles.isItem(key) ? itemsOf([key]) : [];
    if (item) return item;
    throw refusal(404, "not_found", "The item was acknowledged or redelivered");
  }

  #now(): number {
    return this.#lastMicros = Math.max(Date.now() * 1_000, this.#lastMicros + 1);
  }
}

function resultOf({ jobs, cancelled }: Plan): Fields {
  return {
    ...cancelled.length > 0 && { cancelled },
    ...jobs.length > 0 && {
      ids: jobs.map(({ id }) => id),
      jobIds: jobs.map(({ jobId }) => jobId),
      added: jobs.map(({ added }) => added),
      outcomes: jobs.map(({ outcome }) => outcome ?? null),
    },
  };
}

function liveName(prefix: string, jobId: string): string {
  return JSON.stringify([prefix, jobId]);
}

function isWaiting(state: JobState | null): boolean {
  return state === "ready" || state === "delayed";
}

function dueAt(prefix: string, item: NewItem, due: number): NewItem {
  const key = prefix + idOf({ ...item, due });
  return { ...item, key, due, write: { ...item.write, key } };
}

function itemsOf(keys: readonly string[]): Item[] {
  return keys.flatMap((key) => {
    const [, prefix, due, serial, tries] = itemPattern.exec(key) ?? [];
    return due ? { key, prefix, due: parseInt(due, 16), serial, tries: Number(tries) } : [];
  });
}

/** Names a job in all its states. A copy in another queue has the same serial, but is another job. */
function jobOf({ prefix, serial }: Pick<Item, "prefix" | "serial">): string {
  return prefix.replace(/\/(?:dead\/)+$/, "/") + serial;
}

function idOf({ due, serial, tries }: Omit<Item, "key" | "prefix">): string {
  return `${due.toString(16).padStart(16, "0")}-${serial}-${String(tries).padStart(2, "0")}`;
}

function jobIdOf(given: unknown): string {
  const sizeBytes = typeof given === "string" ? new TextEncoder().encode(given).length : 0;
  if (sizeBytes >= 1 && sizeBytes <= jobIdSizeBytesMax) return given as string;
  throw invalid("the job ID");
}

function timeOf(micros: number): string {
  return new Date(micros / 1_000).toISOString();
}

function msOf(duration: unknown, msMax = dayMs): number {
  const durationMs = parseDuration(String(duration));
  if (durationMs <= msMax) return durationMs;
  throw invalid(`the duration ${duration}`);
}

function dueMsOf(time: string): number {
  const [, day] = timePattern.exec(time) ?? [];
  const dueMs = Date.parse(time);
  // `Date` reads 30 February as a day in March.
  if (day && new Date(day).toJSON()?.startsWith(day) && dueMs <= Date.now() + delayMsMax) {
    return dueMs;
  }
  throw invalid(`the time ${time}`);
}

function countOf(given: unknown, countMax: number): number {
  const count = Number(given);
  if (Number.isInteger(count) && count >= 1 && count <= countMax) return count;
  throw invalid(`the count ${given}`);
}

function invalid(what: string): Error {
  return refusal(400, "invalid_request", `Cannot read ${what}: it is out of range`);
}

/** Returns the delay of a job after a number of consecutive refusals, by the server's rule. */
function refusalDelayMs(refusalCount: number): number {
  return Math.min(500 * 2 ** (refusalCount - 1), 60_000);
}
