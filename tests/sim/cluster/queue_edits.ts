/**
 * The part of the queue workload that replaces and cancels jobs while a worker runs them.
 *
 * Each round has a queue and counters of its own. Every snapshot must satisfy two rules, whatever requests were lost:
 *
 * - A document whose last edit is not indexed has a job.
 * - An order is paid, is cancelled or has a job, and only one of these.
 *
 * @module
 */
import { isItemKey } from "../../../server/queues/formats/queue_item.ts";
import { sleep } from "./cluster_clients.ts";
import type { QueueLedger } from "./queue_ledger.ts";
import { type Committed, type Reply, timeOf, versionOf } from "./queue_requests.ts";

interface Taken {
  readonly id: string;
  readonly until: string;
}

const root = "queues/edits/";
const roundCountMax = 3;
const jobId = "one";

/** Runs the rounds, and judges them. */
export class QueueEdits {
  readonly #ledger: QueueLedger;
  readonly #queues: string[] = [];

  constructor(ledger: QueueLedger) {
    this.#ledger = ledger;
  }

  async step(): Promise<void> {
    if (this.#draw(3) > 0 || this.#queues.length === roundCountMax) return;
    const queue = `${root}q${this.#queues.length}`;
    this.#queues.push(queue);
    await (this.#draw(3) === 0 ? this.#order(queue) : this.#document(queue));
  }

  async judge(): Promise<void> {
    if (this.#queues.length === 0) return;
    const values = await this.#ledger.requests.list<number>(root);
    for (const queue of this.#queues) {
      const [edits, indexed, placed, ended] = ["edits", "indexed", "placed", "ended"]
        .map((name) => values.get(`${queue}.${name}`) ?? 0);
      const jobCount =
        [...values.keys()].filter((key) => key.startsWith(`${queue}/`) && isItemKey(key)).length;
      const isRight = edits > 0
        ? jobCount === 1 || (jobCount === 0 && indexed === edits)
        : placed === ended + jobCount;
      if (isRight) continue;
      this.#ledger.fail(
        `${queue} has lost or doubled a job: ${
          JSON.stringify({ edits, indexed, placed, ended, jobCount })
        }`,
      );
    }
  }

  async #document(queue: string): Promise<void> {
    const edit = (): Promise<Reply<Committed> | undefined> =>
      this.#commit([
        { op: "add", key: `${queue}.edits`, value: 1 },
        {
          op: "enqueue",
          queue,
          jobId,
          value: this.#draw(2),
          replace: true,
          delay: this.#draw(4) === 0 ? "20ms" : undefined,
        },
      ]);
    if ((await edit())?.body === undefined) return;
    const [taken] = await Promise.all([this.#take(queue), this.#draw(2) === 0 && edit()]);
    if (taken === undefined) return;
    const value = (await this.#ledger.requests.once<number>(`GET /v1/kv/${queue}.edits`))?.body;
    if (value === undefined) return;
    if ((await this.#commit([{ op: "max", key: `${queue}.indexed`, value }]))?.body === undefined) {
      return;
    }
    await Promise.all([edit(), this.#soon(() => this.#finish(queue, taken.id))]);
  }

  /** Nobody else takes or cancels the job, so no replacement may cost the worker its delivery. */
  async #finish(queue: string, id: string): Promise<void> {
    const { requests } = this.#ledger;
    const choice = this.#draw(5);
    if (choice === 0) await requests.idempotent(`DELETE /v1/queue/${queue}/${id}`);
    else if (choice === 1) await requests.inBatch({ op: "delete", key: `${queue}/${id}` });
    else if (choice === 2) await this.#commit([{ op: "ack", queue, id }]);
    else if (choice === 3) await requests.idempotent(`PUT /v1/queue/${queue}/${id}`);
    else await requests.idempotent(`POST /v1/queues/${queue}/release`, { body: { id } });
  }

  async #order(queue: string): Promise<void> {
    const placed = await this.#commit([
      { op: "add", key: `${queue}.placed`, value: 1 },
      { op: "enqueue", queue, jobId, value: 0 },
    ]);
    if (placed?.body === undefined) return;
    const end = { op: "add", key: `${queue}.ended`, value: 1 };
    const [taken, cancelled] = await Promise.all([
      this.#soon(() => this.#take(queue)),
      this.#soon(() =>
        this.#commit([end, { op: "cancel", queue, jobId, state: "waiting" }], "job_not_waiting")
      ),
    ]);
    if (taken === undefined) return;
    if (cancelled?.body !== undefined && versionOf(cancelled.body) < timeOf(taken.until)) {
      this.#ledger.fail(`${queue}: a running job was cancelled as waiting`);
    }
    await this.#commit([end, { op: "ack", queue, id: taken.id }], "delivery_lost");
  }

  async #take(queue: string): Promise<Taken | undefined> {
    return (await this.#ledger.requests.once<Taken>(`POST /v1/queue/${queue}/take?wait=100ms`))
      ?.body;
  }

  #commit(
    mutations: readonly object[],
    ...codes: string[]
  ): Promise<Reply<Committed> | undefined> {
    return this.#ledger.requests.idempotent("POST /v1/txn", { body: { mutations }, codes });
  }

  async #soon<Result>(request: () => Promise<Result>): Promise<Result> {
    await sleep(this.#ledger.stage, this.#draw(20));
    return await request();
  }

  #draw(count: number): number {
    return this.#ledger.stage.random.below(count);
  }
}
