/**
 * The requests of one queue.
 *
 * @module
 */
import type { CallQueue } from "../keys/call_queue.ts";
import type { Connection, Timed } from "../connection/connection.ts";
import { AnkyloError, timedOut, withField } from "../core/errors.ts";
import { failureOf } from "../core/failures.ts";
import { checkedJobId } from "../core/identifiers.ts";
import { TakeSeries } from "./take_series.ts";
import { Backlog, type Deadline, marginMsOf, millisecondsOf, now } from "../core/time.ts";
import type {
  AddedJob,
  Cancelling,
  Duration,
  JobState,
  JobStatus,
  LeasedItem,
  Purging,
  QueueItem,
  QueueStats,
  Releasing,
  Taking,
} from "../types.ts";
import { pathOf, type Shown, valueOf } from "../core/wire.ts";

/** An extension of a lease. Sending it again has no further effect. */
export interface Extension {
  readonly id: string;
  readonly lease: Duration | undefined;
  readonly idempotencyKey: string;
}

/** The part of a commit's response about its enqueues. */
export interface Enqueued {
  readonly ids?: readonly string[];
  readonly jobIds?: readonly string[];
  readonly added?: readonly boolean[];
  readonly outcomes?: readonly (AddedJob["outcome"] | null)[];
}

/** The response to a take. An acknowledgment that has failed has `code` instead of `deleted`. */
export interface Taken<Item = LeasedItem> {
  readonly items: readonly Item[];
  readonly acks: readonly { readonly deleted?: boolean; readonly code?: string }[];
}

interface ShownItem extends Partial<Shown> {
  readonly id: string;
  readonly jobId: string;
  readonly tries: number;
  readonly until: string;
  readonly reason?: string;
}

/** An enqueue that waits for its batch. */
interface Addition {
  readonly json: Promise<string>;
  readonly options: Timed & Deadline;
  resolve(job: AddedJob): void;
  reject(error: unknown): void;
}

/** The server's limit for one take, peek, redrive or purge. */
export const itemCountMax = 1_000;
const batchCountMax = 256;
const batchLengthMax = 262_144;
/** An abandoned take may have leased items, which then wait for their lease to expire. */
const takePatienceMs = 4_000;

/** The enqueues that wait, by client and queue. A queue has an entry while one of its batches is in flight. */
const additions = new WeakMap<Connection, Map<string, Addition[]>>();

/** Returns the result of each enqueue of a commit. */
export function addedJobsOf(
  { ids = [], jobIds = [], added = [], outcomes = [] }: Enqueued,
): AddedJob[] {
  return ids.map((id, at) => ({
    id,
    jobId: jobIds[at],
    added: added[at],
    ...outcomes[at] && { outcome: outcomes[at] },
  }));
}

/** Sends the requests of a queue. */
export class QueueCalls {
  readonly connection: Connection;
  readonly name: string;
  readonly #calls: CallQueue;
  readonly #encoded: string;
  /** Sends all workers to one node, where they do not compete for the same items. */
  readonly #key: string;

  constructor(connection: Connection, calls: CallQueue, name: string) {
    this.connection = connection;
    this.#calls = calls;
    this.name = name;
    this.#encoded = encodeURIComponent(name);
    this.#key = `${name}/0`;
  }

  /** Enqueues in order. One batch is in flight, and the calls made meanwhile form the next. */
  add(json: Promise<string>, options: Timed): Promise<AddedJob> {
    const { connection } = this;
    const queues = additions.get(connection) ?? new Map<string, Addition[]>();
    additions.set(connection, queues);
    // Its batch reports a failure.
    json.catch(() => {});
    return new Promise((resolve, reject) => {
      const endsAt = connection.endOf(options);
      const timed = { signal: options.signal, endsAt, marginMs: marginMsOf(endsAt) };
      const addition = { json, options: timed, resolve, reject };
      if (queues.get(this.name)?.push(addition)) return;
      const waiting = [addition];
      queues.set(this.name, waiting);
      void (async () => {
        const backlog = new Backlog();
        while (waiting.length > 0) await this.#sendBatch(waiting, backlog);
        queues.delete(this.name);
      })();
    });
  }

  async take(
    limit: number,
    options: Taking & {
      /** The IDs of items to acknowledge. */
      readonly acks?: readonly string[];
      readonly series?: TakeSeries;
      readonly failed?: (error: AnkyloError) => void;
    },
  ): Promise<Taken> {
    const { lease, wait, series = new TakeSeries() } = options;
    const waitMs = wait ? millisecondsOf(wait) : 0;
    const ack = options.acks?.join() || undefined;
    const { items = [], acks = [] } = await this.connection.call<Partial<Taken<ShownItem>>>({
      kind: "data",
      path: pathOf(`/v1/queue/${this.#encoded}/take`, { for: lease, wait, limit, ack }),
      method: "POST",
      key: this.#key,
      waitMs: waitMs + takePatienceMs,
      prefer: () => series.next(),
      failed(error) {
        series.fail(error);
        options.failed?.(error);
      },
      options: {
        signal: options.signal,
        endsAt: this.connection.endOf(options) + waitMs,
        lane: waitMs > 0 ? "none" : "leases",
      },
      readsText: true,
      read: async (answer) =>
        answer.status === 204
          ? {}
          : withField(await this.connection.json.read<object>(answer), "items"),
    });
    return { items: items.map((item) => ({ ...itemOf(item), until: new Date(item.until) })), acks };
  }

  /** Acknowledgments are deletes, so that they share batches. */
  async ack(id: string, options: Timed): Promise<boolean> {
    const key = `${this.name}/${checkedId(id)}`;
    return (await this.#calls.add({ op: "delete", key }, options)).deleted === true;
  }

  /** Returns false if the lease was lost. */
  async release(id: string, options: Releasing & Timed): Promise<boolean> {
    const { delay, dead, interrupted } = options;
    const body = JSON.stringify({
      id: checkedId(id),
      reason: options.reason?.slice(0, 1_000),
      delay,
      dead,
      interrupted,
      // The server refuses it together with either of them.
      refused: dead || interrupted ? undefined : options.refused,
    });
    const path = `/v1/queues/${this.#encoded}/release`;
    const released = await this.connection
      .call({
        kind: "data",
        path,
        body,
        expects: "id",
        key: this.#key,
        isWrite: true,
        options: { ...options, lane: "leases" },
      })
      .catch(undefinedIfLost);
    return released !== undefined;
  }

  async extend(
    { id, lease, idempotencyKey }: Extension,
    options: Timed,
  ): Promise<{ readonly id: string; readonly until: Date }> {
    const kept = await this.connection.call<ShownItem>({
      kind: "data",
      path: pathOf(`/v1/queue/${this.#encoded}/${encodeURIComponent(checkedId(id))}`, {
        for: lease,
      }),
      headers: { "idempotency-key": idempotencyKey },
      method: "PUT",
      expects: "id",
      key: this.#key,
      isWrite: true,
      options: { lane: "leases", ...options },
    }).catch((error) => {
      throw isLost(error) ? new AnkyloError("gone", error.message, error.problem) : error;
    });
    return { id: kept.id, until: new Date(kept.until) };
  }

  async inspect(
    query: { readonly peek?: number; readonly fresh?: boolean },
    options: Timed,
  ): Promise<{ readonly stats: QueueStats; readonly items: QueueItem[] }> {
    const path = pathOf(`/v1/queue/${this.#encoded}`, query);
    const { ready, delayed, leased, dead, refused, remote, oldestAgeMs, items = [] } = await this
      .connection
      .call<QueueStats & { items?: ShownItem[] }>({ kind: "data", path, key: this.#key, options });
    const stats = { ready, delayed, leased, dead, oldestAgeMs, ...refused && { refused } };
    return {
      stats: remote ? { ...stats, remote } : stats,
      items: this.connection.json.exact(items.map(itemOf), this.name),
    };
  }

  async job(jobId: string, options: Timed): Promise<JobStatus | undefined> {
    const found = await this.connection.call<
      ShownItem & { state: JobState; due: string; rerun?: true; refusals?: number }
    >({
      kind: "data",
      path: this.#pathOfJob(jobId),
      key: this.#key,
      options,
    }).catch(undefinedIfLost);
    return found &&
      {
        ...this.connection.json.exact(itemOf(found), this.name),
        state: found.state,
        due: new Date(found.due),
        ...found.rerun && { rerun: true },
        ...found.refusals && { refusals: found.refusals },
      };
  }

  async cancel(jobId: string, options: Cancelling & Timed): Promise<JobState | undefined> {
    const cancelled = await this.connection.call<{ state: JobState }>({
      kind: "data",
      path: pathOf(this.#pathOfJob(jobId), { state: options.state }),
      method: "DELETE",
      key: this.#key,
      isWrite: true,
      options,
    }).catch(undefinedIfLost);
    return cancelled?.state;
  }

  redrive(options: Timed & { readonly limit?: number; readonly id?: string }): Promise<number> {
    return this.#inPages("redrive", { id: options.id }, options);
  }

  purge(options: Timed & Purging): Promise<number> {
    return this.#inPages("purge", { state: options.state }, options);
  }

  async adopt(from: string, options: Timed & { readonly force?: boolean }): Promise<number> {
    let count = 0;
    let after: string | undefined;
    for (;;) {
      const page: { adopted: number; after: string | null } = await this.connection.call({
        kind: "data",
        path: pathOf(`/v1/queues/${this.#encoded}/adopt`, { from, force: options.force, after }),
        method: "POST",
        key: this.#key,
        isWrite: true,
        waitMs: takePatienceMs,
        options,
      });
      count += page.adopted;
      if (page.after === null) return count;
      after = page.after;
    }
  }

  #pathOfJob(jobId: string): string {
    return `/v1/queues/${this.#encoded}/jobs/${encodeURIComponent(checkedJobId(jobId))}`;
  }

  /** Repeats a request until it has reached `limit` items or all of them. Returns their number. */
  async #inPages(
    action: "redrive" | "purge",
    selection: object,
    options: Timed & { readonly limit?: number },
  ): Promise<number> {
    const { limit = Infinity } = options;
    let count = 0;
    let before: string | undefined;
    while (count < limit) {
      const query = { limit: Math.min(limit - count, itemCountMax), ...selection, before };
      const page = await this.connection.call<
        { redriven?: number; purged?: number; more: boolean; before: string }
      >({
        kind: "data",
        path: pathOf(`/v1/queues/${this.#encoded}/${action}`, query),
        method: "POST",
        key: this.#key,
        isWrite: true,
        waitMs: takePatienceMs,
        options,
      }).catch(undefinedIfLost);
      count += page?.redriven ?? page?.purged ?? 0;
      if (!page?.more) break;
      before = page.before;
    }
    return count;
  }

  /** Sends the first enqueues. Never rejects. */
  async #sendBatch(waiting: Addition[], backlog: Backlog): Promise<void> {
    const batch: Addition[] = [];
    const texts: string[] = [];
    let takenCount = 0;
    for (let length = 0; takenCount < waiting.length && length < batchLengthMax;) {
      const next = waiting[takenCount];
      const { signal, endsAt, marginMs } = next.options;
      const { options } = batch[0] ?? next;
      const isAlike = signal === options.signal && Math.abs(endsAt - options.endsAt) <= marginMs;
      if (!isAlike || batch.length === batchCountMax) break;
      takenCount++;
      try {
        const json = await next.json;
        signal?.throwIfAborted();
        if (backlog.isTooLate(next.options, now())) {
          throw timedOut("Request timed out in the client queue");
        }
        length += json.length;
        texts.push(json);
        batch.push(next);
      } catch (error) {
        next.reject(error);
      }
    }
    waiting.splice(0, takenCount);
    if (batch.length === 0) return;
    await this.#commit(batch, texts);
    backlog.ended(batch[0].options, now());
  }

  /** Enqueues in one transaction: the retry of a partly applied batch would change the order. Never rejects. */
  async #commit(batch: readonly Addition[], texts: readonly string[]): Promise<void> {
    try {
      const enqueued = await this.connection.call<Enqueued>({
        kind: "data",
        path: "/v1/txn",
        expects: "versionstamp",
        body: `{"mutations":[${texts}]}`,
        key: this.#key,
        isWrite: true,
        options: batch[0].options,
      });
      const jobs = addedJobsOf(enqueued);
      batch.forEach(({ resolve }, at) => resolve(jobs[at]));
    } catch (error) {
      const mayBeOfOne = error instanceof AnkyloError && /^(invalid|not_unique)$/.test(error.code);
      if (batch.length === 1 || !mayBeOfOne) return batch.forEach(({ reject }) => reject(error));
      const half = batch.length >> 1;
      await this.#commit(batch.slice(0, half), texts.slice(0, half));
      await this.#commit(batch.slice(half), texts.slice(half));
    }
  }
}

function itemOf(shown: ShownItem): QueueItem {
  const { id, jobId, tries, reason } = shown;
  return { id, jobId, value: valueOf(shown), tries, ...reason !== undefined && { reason } };
}

/** An acknowledgment with any other text would delete a key that is no item. */
function checkedId(id: string): string {
  if (/^(dead\/)?[\da-f]{16}-[\da-f]{8}-\d\d$/.test(id)) return id;
  throw new AnkyloError("invalid", `Cannot use ${id}: it is not the "id" field of a job`);
}

function undefinedIfLost(error: unknown): undefined {
  if (!isLost(error)) throw error;
}

/** A wrong base path in the URL is reported with the same code. */
function isLost(error: unknown): error is AnkyloError {
  return error instanceof AnkyloError && error.problem?.code === "not_found" &&
    failureOf(error).source === "cluster" &&
    !error.message.startsWith("No such path");
}
