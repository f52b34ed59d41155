/**
 * The operator of the queue workload. It looks jobs up, cancels them, and lists, redrives and purges dead letters.
 *
 * @module
 */
import { isAcknowledged, mayBeAdded } from "../shards/queue_history.ts";
import type { Cancellation, Job } from "../shards/queue_history_types.ts";
import type { Item, Queue, QueueLedger } from "./queue_ledger.ts";
import { type Committed, type Reply, timeOf, versionOf } from "./queue_requests.ts";

/** The response to a lookup. */
export type ShownJob = Item & { readonly state: "ready" | "delayed" | "running" | "dead" };

/** Sends the operator's requests, and records their outcomes. */
export class QueueOperator {
  readonly #ledger: QueueLedger;

  constructor(ledger: QueueLedger) {
    this.#ledger = ledger;
  }

  /** Inspects or changes a queue. */
  async step(): Promise<void> {
    const { random } = this.#ledger.stage;
    const queue = this.#ledger.drawQueue();
    const choice = random.below(8);
    if (choice < 3) {
      // The latest jobs are the most likely to exist.
      const jobId = queue.jobs.at(-1 - random.below(3))?.jobIds.at(0);
      if (jobId === undefined) return;
      if (choice === 0) await this.cancel(queue, jobId);
      await this.lookUp(queue, jobId);
      return;
    }
    const wasDelivered = (job: Job) => job.deliveries.length > 0 && !isAcknowledged(job);
    if (choice < 5 || !queue.jobs.some(wasDelivered)) return;
    const items = await this.peekDead(queue) ?? [];
    if (!queue.isOperated || items.length === 0) return;
    if (random.below(4) === 0) await this.purge(queue, "dead");
    else await this.redrive(queue, items.at(random.below(2 * items.length))?.id);
  }

  /** Returns undefined if there is no response. */
  async lookUp(queue: Queue, jobId: string): Promise<Reply<ShownJob> | undefined> {
    const ledger = this.#ledger;
    const sentAtMs = ledger.nowMs;
    const reply = await ledger.requests.once<ShownJob>(`GET ${jobPath(queue, jobId)}`, {
      codes: ["not_found"],
    });
    if (reply === undefined) return undefined;
    if (reply.body !== undefined) ledger.observe(queue, reply.body);
    queue.lookups.push({ jobId, name: reply.body?.value, sentAtMs, doneAtMs: ledger.nowMs });
    return reply;
  }

  async cancel(queue: Queue, jobId: string): Promise<void> {
    const ledger = this.#ledger;
    const cancellation: Cancellation = { jobId, sentAtMs: ledger.nowMs, outcome: "unknown" };
    queue.cancellations.push(cancellation);
    const reply = await ledger.requests.idempotent<Committed>(`DELETE ${jobPath(queue, jobId)}`, {
      codes: ["not_found"],
    });
    if (reply === undefined) return;
    cancellation.doneAtMs = ledger.nowMs;
    cancellation.outcome = reply.body === undefined ? "not found" : versionOf(reply.body);
  }

  /** Purges at most one job, so that an unknown outcome excuses the loss of no more. */
  async purge(queue: Queue, state: "dead" | "waiting"): Promise<void> {
    const purge = { countMin: 0, countMax: 1 };
    queue.purges.push(purge);
    const reply = await this.#ledger.requests.once<{ purged: number }>(
      `POST /v1/queues/${queue.name}/purge?state=${state}&limit=1`,
    );
    if (reply?.body === undefined) return;
    purge.countMin = reply.body.purged;
    purge.countMax = Math.min(reply.body.purged, 1);
  }

  /** Lists the dead letters that are available. */
  async peekDead(queue: Queue): Promise<Item[] | undefined> {
    const ledger = this.#ledger;
    const gone = new Set(queue.jobs.filter((job) => isAcknowledged(job) || !mayBeAdded(job)));
    // A job that was stored without an ID is named by its item until it moves.
    const named = new Set(queue.jobs.flatMap(({ name, jobIds }) => jobIds.length > 0 ? name : []));
    const reply = await ledger.requests.once<{ items: (Item & { due: string })[] }>(
      `GET /v1/queue/${queue.name}/dead?peek=100`,
    );
    for (const item of reply?.body?.items ?? []) {
      const job = ledger.observe(queue, named.has(item.value) ? item : { value: item.value });
      if (job === undefined) continue;
      if (gone.has(job)) ledger.fail(`Job ${job.name} is dead twice, or does not exist`);
      gone.add(job);
      job.deaths.push(timeOf(item.due));
    }
    return reply?.body?.items;
  }

  /** Redrives one job or all. Returns the version by which those that it moved were dead. */
  async redrive(queue: Queue, id?: string): Promise<number | undefined> {
    queue.redrivenAtMs ??= this.#ledger.nowMs;
    const reply = await this.#ledger.requests.once<{ redriven: number; before: string }>(
      `POST /v1/queues/${queue.name}/redrive${id === undefined ? "" : `?id=${id}`}`,
      { codes: id === undefined ? [] : ["not_found"] },
    );
    return reply?.body?.redriven ? versionOf({ versionstamp: reply.body.before }) : undefined;
  }
}

function jobPath({ name }: Queue, jobId: string): string {
  return `/v1/queues/${name}/jobs/${encodeURIComponent(jobId)}`;
}
