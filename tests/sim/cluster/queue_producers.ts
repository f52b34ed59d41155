/**
 * The producers of the queue workload. They enqueue by the single route, in batches and in transactions, and race for
 * a few given job IDs.
 *
 * Every enqueue has an `Idempotency-Key`. Without one the server draws a random ID, and a seed would not replay.
 *
 * @module
 */
import { timeText } from "../../../server/formats/times.ts";
import { wasAdded } from "../shards/queue_history.ts";
import type { Job } from "../shards/queue_history_types.ts";
import { backoffMs, type Queue, type QueueLedger } from "./queue_ledger.ts";
import { type Committed, type Reply, versionOf } from "./queue_requests.ts";

/** A job that is being enqueued. */
interface NewJob {
  readonly queue: Queue;
  readonly job: Job;
  readonly operation: {
    readonly op: "enqueue";
    readonly queue: string;
    readonly value: string;
    readonly attempts: number;
    readonly delay?: string;
    readonly due?: string;
    readonly backoff: string;
    readonly jobId: string | undefined;
  };
}

type Enqueued = Committed & { readonly jobId?: string; readonly added?: boolean };
type AllEnqueued = Committed & { readonly jobIds?: (string | null)[]; readonly added?: boolean[] };

/** Each enqueuing transaction adds 1 to a key here, named after its first job. */
const receiptPrefix = "queues/receipt/";
/** The second needs percent-encoding, and looks like a hash tag. */
const givenIds: readonly string[] = ["invoice-1", "é/{2} %"];
/** Bounds the cost of a run, however long it is. */
const jobCountMax = 36;

/** Enqueues jobs, and checks the other effect of each transaction. */
export class QueueProducers {
  readonly #ledger: QueueLedger;
  /** The jobs of each transaction, by its receipt. */
  readonly #transactions = new Map<string, readonly Job[]>();

  constructor(ledger: QueueLedger) {
    this.#ledger = ledger;
  }

  /** Sends one request, or two at once that have the same job ID. */
  async step(): Promise<void> {
    const ledger = this.#ledger;
    if (ledger.jobCount >= jobCountMax) return;
    const { random } = ledger.stage;
    const queue = ledger.drawQueue();
    const jobId = random.below(2) === 0 ? givenIds[Number(random.below(4) === 0)] : undefined;
    const isRace = jobId !== undefined && random.below(2) === 0;
    await Promise.all(Array.from({ length: isRace ? 2 : 1 }, () => this.enqueue(queue, jobId)));
  }

  /** Enqueues a job by any route. */
  async enqueue(queue: Queue, jobId: string | undefined): Promise<void> {
    const { requests, stage: { random } } = this.#ledger;
    const first = this.#drawJob(queue, jobId);
    const choice = random.below(4);
    if (choice >= 2) {
      const otherId = random.below(2) === 0 ? jobId : undefined;
      const others = choice === 3 ? [this.#drawJob(this.#ledger.drawQueue(), otherId)] : [];
      return await this.#transact([first, ...others]);
    }
    const { value, attempts, delay, due, backoff } = first.operation;
    const time = due === undefined ? `delay=${delay}` : `due=${due}`;
    const query = `attempts=${attempts}&${time}&backoff=${backoff}` +
      (jobId === undefined ? "" : `&job_id=${encodeURIComponent(jobId)}`);
    this.#record(
      first,
      choice === 0
        ? await requests.idempotent(`POST /v1/queue/${queue.name}?${query}`, { body: value })
        : await requests.inBatch(first.operation),
    );
  }

  /** Resolves unknown outcomes. A receipt is conclusive before the drain, and its absence only afterwards. */
  async resolveOutcomes(): Promise<void> {
    for (const receipt of (await this.#ledger.requests.list(receiptPrefix)).keys()) {
      for (const job of this.#transactions.get(receipt) ?? []) {
        // A job with a given ID may have been a duplicate.
        const isGiven = givenIds.includes(job.jobIds[0]);
        if (job.enqueue === "unknown" && !isGiven) job.enqueue = "committed";
      }
    }
  }

  /** Checks that each committed transaction has written its receipt once, even if it has added no job. */
  async judge(): Promise<void> {
    const receipts = await this.#ledger.requests.list<number>(receiptPrefix);
    for (const [receipt, jobs] of this.#transactions) {
      const count = receipts.get(receipt) ?? 0;
      const isCommitted = jobs.some((job) => wasAdded(job) || job.enqueue === "duplicate");
      const isLate = jobs[0].enqueue === "unknown" && count === 1;
      if (count !== Number(isCommitted) && !isLate) {
        this.#ledger.fail(`${receipt} was written ${count} times: ${JSON.stringify(jobs)}`);
      }
    }
  }

  #drawJob(queue: Queue, jobId: string | undefined): NewJob {
    const { random } = this.#ledger.stage;
    const delayMs = random.below(3) === 0 ? random.below(1_000) : 0;
    const attempts = 1 + random.below(3);
    const job = this.#ledger.addJob(queue, { attempts, delayMs, jobId });
    const time = delayMs % 2 === 0 ? { delay: `${delayMs}ms` } : { due: timeText(job.notBefore) };
    const terms = { attempts, ...time, backoff: `${backoffMs}ms`, jobId };
    const operation = { op: "enqueue", queue: queue.name, value: job.name, ...terms } as const;
    return { queue, job, operation };
  }

  /** Enqueues jobs in a transaction that may fail. */
  async #transact(items: readonly NewJob[]): Promise<void> {
    const { requests, stage: { random } } = this.#ledger;
    const key = receiptPrefix + items[0].job.name;
    const isFailing = random.below(6) === 0;
    const checks = isFailing ? [{ key, versionstamp: "00000000000000010000" }] : [];
    const enqueues = items.map(({ operation }) => operation);
    this.#transactions.set(key, items.map(({ job }) => job));
    if (isFailing) { for (const { job } of items) job.enqueue = "failed"; }
    const reply = await requests.idempotent<AllEnqueued>("POST /v1/txn", {
      body: { checks, mutations: [{ op: "add", key, value: 1 }, ...enqueues] },
      codes: isFailing ? ["check_failed"] : [],
    });
    if (isFailing) return;
    for (const [at, item] of items.entries()) {
      const all = reply?.body;
      const body = all && { ...all, jobId: all.jobIds?.[at] ?? undefined, added: all.added?.[at] };
      this.#record(item, reply && { ...reply, body });
    }
  }

  #record({ queue, job, operation }: NewJob, reply: Reply<Enqueued> | undefined): void {
    if (reply === undefined) return;
    const ledger = this.#ledger;
    const { body } = reply;
    job.doneAtMs = ledger.nowMs;
    job.enqueue = body === undefined ? "failed" : body.added === false ? "duplicate" : "committed";
    if (body === undefined) return;
    const { added } = body;
    if (added === undefined || (operation.jobId !== undefined && body.jobId === undefined)) {
      ledger.fail(`The enqueue of ${job.name} has the response ${JSON.stringify(body)}`);
    }
    const { jobId } = body;
    ledger.observe(queue, { jobId, value: job.name });
    if (added === false) return;
    const version = versionOf(body);
    if (jobId !== undefined) job.addedAt = version;
    job.notBefore = Math.max(job.notBefore, version);
    queue.version = Math.max(queue.version, version);
  }
}
