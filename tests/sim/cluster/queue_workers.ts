/**
 * The workers of the queue workload. They take jobs, and extend, release, acknowledge or abandon them.
 *
 * @module
 */
import { deadFolder } from "../../../server/queues/formats/queue_item.ts";
import { isAcknowledged, leaseMsMin, mayBeAdded, mayHaveEffect } from "../shards/queue_history.ts";
import type { Commit, Delivery, Done, Job } from "../shards/queue_history_types.ts";
import { drawSize } from "../configuration/configuration.ts";
import { memberOf, sleep } from "./cluster_clients.ts";
import type { Item, Queue, QueueLedger } from "./queue_ledger.ts";
import type { QueueOperator } from "./queue_operator.ts";
import { type CallOptions, type Committed, timeOf, versionOf } from "./queue_requests.ts";
import { keyApart } from "./workload_stage.ts";

/** A delivery, as its worker has it. */
export interface Lease {
  readonly queue: Queue;
  readonly job: Job;
  readonly delivery: Delivery;
  readonly durationMs: number;
  /** As its take has reported it. */
  readonly jobId: string | undefined;
  id: string;
}

/** Parameters of a take. */
export interface TakeOptions extends Pick<CallOptions, "via"> {
  readonly durationMs: number;
  readonly limit: number;
  readonly waitMs: number;
}

type Deleted = Committed & { readonly deleted: boolean };

/** Each acknowledging transaction adds 1 to its own key here. */
export const effectPrefix = "queues/effect/";

const leasesMs = [leaseMsMin, 400, 1_000];

/** Sends the workers' requests, and records their outcomes. */
export class QueueWorkers {
  readonly #ledger: QueueLedger;
  readonly #operator: QueueOperator;
  #commitCount = 0;

  constructor(ledger: QueueLedger, operator: QueueOperator) {
    this.#ledger = ledger;
    this.#operator = operator;
  }

  /** Takes jobs and handles them. Sometimes a rival takes at the same time, probably on another node. */
  async step(): Promise<void> {
    const { random } = this.#ledger.stage;
    const queue = this.#ledger.drawQueue();
    if (!queue.jobs.some((job) => mayBeAdded(job) && !isAcknowledged(job))) return;
    await Promise.all(Array.from({ length: random.below(3) === 0 ? 2 : 1 }, async () => {
      const leases = await this.take(queue, {
        durationMs: leasesMs[random.below(leasesMs.length)],
        limit: this.#drawLimit(),
        waitMs: random.below(2) * 500,
      });
      await Promise.all(leases.map((lease) => this.#handle(lease)));
    }));
  }

  /** Has several workers of one node take jobs at once, and acknowledge them in one batch. Both may share a commit. */
  async stepTogether(queue: Queue): Promise<void> {
    const { stage, requests } = this.#ledger;
    const { random } = stage;
    const via = memberOf(stage)?.door;
    const takes = Array.from(
      { length: 3 },
      () =>
        this.take(queue, {
          durationMs: leasesMs[1 + random.below(2)],
          limit: this.#drawLimit(),
          waitMs: 500,
          via,
        }),
    );
    const leases = (await Promise.all(takes)).flat();
    if (leases.length < 2) return;
    // The shorter leases may expire meanwhile, and a rival then races with the batch.
    if (random.below(3) === 0) await sleep(stage, 700);
    const rival = this.#takeNext(queue);
    for (const { delivery } of leases) {
      delivery.acknowledgement = {};
    }
    const results = await requests.allInBatch<Deleted>(
      leases.map(({ id }) => ({ op: "delete", key: `${queue.name}/${id}` })),
    );
    for (const [at, body] of results?.entries() ?? []) {
      leases[at].delivery.acknowledgement = {
        result: { ...this.#done(body), isDeleted: body.deleted },
      };
    }
    for (const next of await rival) await this.finish(next);
  }

  /** Returns no leases if the outcome is unknown. */
  async take(queue: Queue, { durationMs, limit, waitMs, via }: TakeOptions): Promise<Lease[]> {
    const ledger = this.#ledger;
    const sentAtMs = ledger.nowMs;
    const reply = await ledger.requests.once<
      { items: (Item & { tries: number; until: string })[] }
    >(
      `POST /v1/queue/${queue.name}/take?for=${durationMs}ms&limit=${limit}&wait=${waitMs}ms`,
      { via },
    );
    return (reply?.body?.items ?? []).flatMap((item) => {
      const job = ledger.observe(queue, item);
      if (job === undefined) return [];
      const { id, jobId, tries } = item;
      if (jobId === undefined && job.addedAt !== undefined) {
        ledger.fail(`Job ${job.name} is delivered without its job ID as ${id}`);
      }
      const until = timeOf(item.until);
      const start = until - durationMs * 1_000;
      const mayBeRedriven = queue.redrivenAtMs !== undefined;
      const delivery: Delivery = { sentAtMs, start, until, tries, mayBeRedriven, commits: [] };
      job.deliveries.push(delivery);
      const lease = { queue, job, delivery, durationMs, jobId, id };
      this.#checkPlace(lease);
      return lease;
    });
  }

  /** No redrive or purge may take a job from its worker. The last attempt is closest to death, so it gets the most. */
  async disturb({ queue, delivery, id, job }: Lease): Promise<void> {
    if (!queue.isOperated) return;
    const operator = this.#operator;
    const choice = this.#ledger.stage.random.below(delivery.tries === job.attempts ? 6 : 24);
    if (choice === 0) await operator.redrive(queue);
    else if (choice === 1) await operator.purge(queue, "dead");
    else if (choice === 2) await operator.purge(queue, "waiting");
    else if (choice < 5 && (await operator.redrive(queue, id) ?? Infinity) < delivery.until) {
      this.#ledger.fail(`Job ${job.name} is redriven before its lease ends: ${id}`);
    }
  }

  /** Acknowledges a job: usually with an effect, and sometimes in two transactions. */
  async finish(lease: Lease): Promise<void> {
    const { random } = this.#ledger.stage;
    const { queue, delivery, jobId, id } = lease;
    if (jobId !== undefined && random.below(6) === 0) {
      const reply = await this.#operator.lookUp(queue, jobId);
      // The clock of the node decides whether the lease is shown as expired.
      const isRunning = reply?.body?.state === "running" || reply?.body?.state === "ready";
      delivery.isShownRunning = reply && isRunning && reply.body?.id === id;
    }
    const choice = random.below(8);
    if (choice < 3) return await this.#acknowledge(lease);
    await Promise.all(Array.from({ length: choice === 3 ? 2 : 1 }, () => this.#commit(lease, id)));
    if (choice === 4) await this.#commit(lease, id);
    if (!delivery.commits.some(mayHaveEffect)) await this.#confirmLoss(lease);
  }

  /** Works on a job, sometimes beyond its lease. Then acknowledges, releases or abandons it. */
  async #handle(lease: Lease): Promise<void> {
    const { stage } = this.#ledger;
    const { random } = stage;
    const { queue, durationMs, jobId } = lease;
    await this.disturb(lease);
    const isPaused = random.below(4) === 0;
    await sleep(
      stage,
      isPaused ? durationMs + random.below(durationMs) : random.below(durationMs / 5),
    );
    if (stage.isOver) return;
    // Another worker gets the job while this one is paused, and the two race to acknowledge it.
    const rivals = isPaused && random.below(2) === 0 ? await this.#takeNext(queue) : [];
    await Promise.all([
      this.#end(lease),
      ...rivals.map((rival) => this.finish(rival)),
      jobId !== undefined && random.below(16) === 0 && this.#operator.cancel(queue, jobId),
    ]);
  }

  async #end(lease: Lease): Promise<void> {
    const { random } = this.#ledger.stage;
    if (random.below(3) === 0 && !await this.#extend(lease)) return;
    const choice = random.below(8);
    if (choice < 4) await this.finish(lease);
    else if (choice < 6) await this.#release(lease, random.below(4) === 0 ? "dead" : "failed");
    else if (choice === 6) {
      await this.#release(lease, "interrupted");
      // If the next delivery comes before a lease could expire, no unseen one can explain a counted attempt.
      for (const next of await this.#takeNext(lease.queue)) await this.finish(next);
    }
  }

  #takeNext(queue: Queue): Promise<Lease[]> {
    return this.take(queue, { durationMs: 400, limit: 1, waitMs: 0 });
  }

  #checkPlace({ job, id }: Lease): void {
    if (id.startsWith(deadFolder)) this.#ledger.fail(`Job ${job.name} runs among the dead: ${id}`);
  }

  /** Returns false if the worker no longer knows the `id` of its job. */
  async #extend(lease: Lease): Promise<boolean> {
    const ledger = this.#ledger;
    const { queue, delivery, durationMs, id } = lease;
    const reply = await ledger.requests.idempotent<Committed & { id: string; until: string }>(
      `PUT /v1/queue/${queue.name}/${id}?for=${durationMs}ms`,
      { codes: ["not_found"] },
    );
    if (reply?.body === undefined) {
      if (reply !== undefined) await this.#confirmLoss(lease);
      return false;
    }
    const [version, until] = [versionOf(reply.body), timeOf(reply.body.until)];
    if (until <= delivery.until) ledger.fail(`${id} is not extended: ${until}`);
    if (version >= delivery.until) delivery.resumedAt = version;
    delivery.until = until;
    lease.id = reply.body.id;
    this.#checkPlace(lease);
    if (ledger.stage.random.below(4) === 0) await this.#commit(lease, id);
    return true;
  }

  async #release(lease: Lease, kind: "failed" | "dead" | "interrupted"): Promise<void> {
    const { requests, stage: { random } } = this.#ledger;
    const { queue, delivery, id } = lease;
    const isDelayed = kind !== "dead" && random.below(kind === "failed" ? 2 : 4) === 0;
    const delay = isDelayed ? `${random.below(500)}ms` : undefined;
    // For a job with several attempts, a refusal is an interruption with a delay.
    const isRefused = lease.job.attempts > 1 && (isDelayed || lease.job.deliveries.length === 2);
    const outcome = kind === "interrupted"
      ? { interrupted: !isRefused, refused: isRefused }
      : { reason: "failed", dead: kind === "dead" };
    delivery.release = { kind };
    const reply = await requests.idempotent<Committed & { due: string; dead: boolean }>(
      `POST /v1/queues/${queue.name}/release`,
      { body: { id, delay, ...outcome }, codes: ["not_found"] },
    );
    if (reply?.body !== undefined) {
      const { due, dead: isDead } = reply.body;
      delivery.release.result = { ...this.#done(reply.body), due: timeOf(due), isDead };
    } else if (reply !== undefined) {
      delivery.release = undefined;
      await this.#confirmLoss(lease);
    }
  }

  /** Acknowledges an `id` together with an increment in another shard. */
  async #commit(lease: Lease, id: string): Promise<void> {
    const ledger = this.#ledger;
    const { name } = lease.queue;
    const key = keyApart(ledger.stage, `${effectPrefix}${++this.#commitCount}/`, `${name}/${id}`);
    const commit: Commit = { key, isStale: id !== lease.id, outcome: "unknown" };
    lease.delivery.commits.push(commit);
    const ackAt = ledger.stage.random.below(2);
    const mutations: object[] = [{ op: "add", key, value: 1 }];
    mutations.splice(ackAt, 0, { op: "ack", queue: name, id });
    const reply = await ledger.requests.idempotent<Committed>("POST /v1/txn", {
      body: { mutations },
      codes: ["delivery_lost"],
    });
    if (reply === undefined) return;
    commit.outcome = reply.body === undefined ? "refused" : this.#done(reply.body);
    if (reply.body === undefined && String(reply.failedAcks) !== String(ackAt)) {
      ledger.fail(`The ack of ${id} is mutation ${ackAt}, but failedAcks is ${reply.failedAcks}`);
    }
  }

  /** Acknowledges by the route, or as released clients do: by deleting the key in a batch. */
  async #acknowledge({ queue, delivery, id }: Lease): Promise<void> {
    const { requests, stage: { random } } = this.#ledger;
    delivery.acknowledgement = {};
    const isBatched = random.below(2) === 0;
    const reply = isBatched
      ? await requests.inBatch<Deleted>({ op: "delete", key: `${queue.name}/${id}` })
      : await requests.idempotent<Deleted>(`DELETE /v1/queue/${queue.name}/${id}`);
    if (reply?.body === undefined) return;
    delivery.acknowledgement.result = { ...this.#done(reply.body), isDeleted: reply.body.deleted };
  }

  /** A refusal has no version. That of an acknowledgement shows whether the lease could be over. */
  async #confirmLoss(lease: Lease): Promise<void> {
    await this.#acknowledge(lease);
    if (lease.delivery.acknowledgement?.result?.isDeleted === true) {
      this.#ledger.fail(`${lease.id} was reported as lost, and is then acknowledged`);
    }
  }

  #drawLimit(): number {
    const { random, kind } = this.#ledger.stage;
    return drawSize(random, 1, Math.ceil(kind.batchSizeMax / 3));
  }

  #done(body: Committed): Done {
    return { version: versionOf(body), doneAtMs: this.#ledger.nowMs };
  }
}
