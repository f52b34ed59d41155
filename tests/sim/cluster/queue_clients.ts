/**
 * Producers, workers and an operator of queues in a simulated cluster. They use only the HTTP API.
 * `shards/queue_history.ts` judges each job.
 *
 * There are two queues, one of them in a single shard. The operator redrives only one during the run, so in the other
 * no job may ever start its attempts again. After recovery, both must drain without losing a job.
 *
 * Every enqueue has an `Idempotency-Key`. Without one the server draws a random ID, and a seed would not replay.
 *
 * @module
 */
import { protocolSince } from "../../../consensus/mod.ts";
import { parseTime, parseVersionstamp } from "../../../server/wire/times.ts";
import {
  type Delivery,
  isAcknowledged,
  isOutstanding,
  type Job,
  jobAnomalies,
  leaseMsMin,
} from "../shards/queue_history.ts";
import { type ClusterStage, sleep, think, versionsAheadMsMax } from "./cluster_clients.ts";
import { QueueRequests } from "./queue_requests.ts";
import { forkStage } from "./workload_stage.ts";

interface Queue {
  readonly name: string;
  readonly jobs: Map<string, Job>;
  /** Set once a redrive was sent. */
  isRedriven: boolean;
  /** The version of its last acknowledged enqueue. */
  version: number;
}

interface Item {
  readonly id: string;
  /** The name of the job. */
  readonly value: string;
}

/** A delivery, as its worker has it. */
interface Lease {
  readonly queue: Queue;
  readonly job: Job;
  readonly delivery: Delivery;
  readonly durationMs: number;
  id: string;
}

type Committed = { readonly versionstamp: string };
type Depth = Readonly<Record<"ready" | "delayed" | "leased" | "dead", number>>;

/** Each enqueuing transaction adds 1 to a key here, named after its first job. */
const receiptPrefix = "queues/receipt/";
const leasesMs = [leaseMsMin, 400, 1_000];
const backoffMs = 50;
/** These bound the cost of a run, however long it is. */
const stepCount = 10;
const jobCountMax = 24;
const drainMsMax = 60_000;
/** With wrong clocks a lease may last for any time, so the remaining jobs are only counted. */
const untimedDrainMsMax = 8_000;

/** The queue clients of one run. */
export class QueueClients {
  readonly #stage: ClusterStage;
  readonly #requests: QueueRequests;
  /** The first is redriven during the run. */
  readonly #queues: readonly Queue[];
  /** The jobs of each transaction, by its receipt. */
  readonly #transactions = new Map<string, readonly Job[]>();
  #jobCount = 0;

  constructor(stage: ClusterStage) {
    this.#stage = forkStage(stage, "queues");
    this.#requests = new QueueRequests(this.#stage);
    const names = ["queues/spread", "queues/{single}"];
    if (this.#stage.random.below(2) === 0) names.reverse();
    this.#queues = names.map(emptyQueue);
  }

  /** Deliveries that are checked. */
  get checkedCount(): number {
    return this.#jobs().reduce((sum, { deliveries }) => sum + deliveries.length, 0);
  }

  /** Runs until the stage is over. */
  async run(): Promise<void> {
    const steps = [this.#produce, this.#work, this.#work, this.#operate];
    await Promise.all(steps.map(async (step) => {
      const stage = this.#stage;
      while (!stage.isOver) {
        await think(stage, 1 + stage.random.below(2 * stage.kind.durationMs / stepCount));
        if (!stage.isOver) await step.call(this);
      }
    }));
  }

  /** Drains the queues, and notes the anomalies of all jobs. */
  async judge(): Promise<void> {
    const { notes } = this.#stage;
    this.#requests.makeReliable();
    // An enqueue with an unknown outcome may still commit: a receipt is conclusive before the drain, its absence after.
    const before = await this.#readReceipts();
    for (const receipt of before.keys()) {
      for (const job of this.#transactions.get(receipt) ?? []) {
        if (job.enqueue === "unknown") job.enqueue = "committed";
      }
    }
    await Promise.all([...this.#queues.map((queue) => this.#drain(queue)), this.#abandonJob()]);
    const after = await this.#readReceipts();
    for (const [receipt, jobs] of this.#transactions) {
      const count = after.get(receipt) ?? 0;
      const isEnqueued = jobs.some((job) => job.enqueue === "committed" || job.deliveries.length);
      const isLate = jobs[0].enqueue === "unknown" && count === 1;
      if (count !== Number(isEnqueued) && !isLate) {
        notes.wrongs.push(`${receipt} was written ${count} times: ${JSON.stringify(jobs)}`);
      }
    }
    notes.wrongs.push(...this.#jobs().flatMap(jobAnomalies));
  }

  #jobs(): Job[] {
    return this.#queues.flatMap(({ jobs }) => [...jobs.values()]);
  }

  #drawQueue(): Queue {
    return this.#queues[this.#stage.random.below(3) === 0 ? 1 : 0];
  }

  /** Enqueues one job, or up to two in a transaction that may fail. */
  async #produce(): Promise<void> {
    if (this.#jobCount >= jobCountMax) return;
    const { random } = this.#stage;
    const isPlain = random.below(3) === 0;
    const items = Array.from({ length: isPlain ? 1 : 1 + random.below(2) }, () => {
      const queue = this.#drawQueue();
      const delayMs = random.below(3) === 0 ? random.below(1_000) : 0;
      return {
        queue,
        delayMs,
        job: this.#addJob(queue, { attempts: 1 + random.below(3), delayMs }),
      };
    });
    const enqueues = items.map(({ queue, delayMs, job }) => ({
      op: "enqueue",
      queue: queue.name,
      value: job.name,
      attempts: job.attempts,
      delay: `${delayMs}ms`,
      backoff: `${backoffMs}ms`,
    }));
    const [{ queue, value, attempts, delay, backoff }] = enqueues;
    const key = receiptPrefix + value;
    const isFailing = !isPlain && random.below(6) === 0;
    const checks = isFailing ? [{ key, versionstamp: "00000000000000010000" }] : [];
    if (!isPlain) this.#transactions.set(key, items.map(({ job }) => job));
    const reply = isPlain
      ? await this.#requests.idempotent<Committed>(
        `POST /v1/queue/${queue}?attempts=${attempts}&delay=${delay}&backoff=${backoff}`,
        { body: value },
      )
      : await this.#requests.idempotent<Committed>("POST /v1/txn", {
        body: { checks, mutations: [{ op: "add", key, value: 1 }, ...enqueues] },
        others: isFailing ? [409] : [],
      });
    for (const { queue, job } of items) {
      if (isFailing) job.enqueue = "failed";
      else if (reply?.body !== undefined) {
        const version = versionOf(reply.body);
        job.enqueue = "committed";
        job.notBefore = Math.max(job.notBefore, version);
        queue.version = Math.max(queue.version, version);
      }
    }
  }

  #addJob(queue: Queue, { attempts, delayMs }: { attempts: number; delayMs: number }): Job {
    const job: Job = {
      name: `j${++this.#jobCount}`,
      attempts,
      backoffMicros: backoffMs * 1_000,
      enqueue: "unknown",
      notBefore: queue.version + delayMs * 1_000,
      deliveries: [],
      deaths: [],
    };
    queue.jobs.set(job.name, job);
    return job;
  }

  /** Takes jobs and handles them. Sometimes a rival takes at the same time, probably on another node. */
  async #work(): Promise<void> {
    const { random } = this.#stage;
    const queue = this.#drawQueue();
    if (!queue.jobs.values().some((job) => job.enqueue !== "failed" && !isAcknowledged(job))) {
      return;
    }
    await Promise.all(Array.from({ length: random.below(3) === 0 ? 2 : 1 }, async () => {
      const leases = await this.#take(queue, {
        durationMs: leasesMs[random.below(leasesMs.length)],
        limit: 1 + random.below(2),
        waitMs: random.below(2) * 500,
      });
      await Promise.all((leases ?? []).map((lease) => this.#handle(lease)));
    }));
  }

  async #take(
    queue: Queue,
    { durationMs, limit, waitMs }: { durationMs: number; limit: number; waitMs: number },
  ): Promise<Lease[] | undefined> {
    const reply = await this.#requests.once<{ items: (Item & { tries: number; until: string })[] }>(
      `POST /v1/queue/${queue.name}/take?for=${durationMs}ms&limit=${limit}&wait=${waitMs}ms`,
      { others: [204] },
    );
    return reply && (reply.body?.items ?? []).flatMap((item) => {
      const job = this.#jobOf(queue, item);
      if (job === undefined) return [];
      const until = timeOf(item.until);
      const start = until - durationMs * 1_000;
      const delivery = { start, until, tries: item.tries, mayBeRedriven: queue.isRedriven };
      job.deliveries.push(delivery);
      return { queue, job, delivery, durationMs, id: item.id };
    });
  }

  #jobOf(queue: Queue, item: Item): Job | undefined {
    const job = queue.jobs.get(item.value);
    if (job === undefined) {
      this.#stage.notes.wrongs.push(`${queue.name} has the foreign item ${JSON.stringify(item)}`);
    }
    return job;
  }

  /** Works on a job, sometimes beyond its lease. Then acknowledges, releases or abandons it. */
  async #handle(lease: Lease): Promise<void> {
    const stage = this.#stage;
    const { random } = stage;
    if (lease.queue === this.#queues[0]) await this.#redriveDuring(lease);
    await sleep(stage, random.below(lease.durationMs * (random.below(4) === 0 ? 2 : 0.2)));
    if (stage.isOver || (random.below(3) === 0 && !await this.#extend(lease))) return;
    const choice = random.below(8);
    if (choice < 4) await this.#acknowledge(lease);
    else if (choice < 6) await this.#release(lease);
  }

  /** No redrive may take a job from its worker. The last attempt is closest to the dead letters, so it gets the most. */
  async #redriveDuring({ queue, delivery, id, job }: Lease): Promise<void> {
    const choice = this.#stage.random.below(delivery.tries === job.attempts ? 4 : 16);
    if (choice === 0) await this.#redrive(queue);
    if (choice === 0 || choice > 3) return;
    const before = await this.#redrive(queue, id);
    if (before !== undefined && before < delivery.until) {
      this.#stage.notes.wrongs.push(`Job ${job.name} is redriven before its lease ends: ${id}`);
    }
  }

  /** Returns false if the worker no longer knows the ID of its job. */
  async #extend(lease: Lease): Promise<boolean> {
    const { queue, delivery, durationMs, id } = lease;
    const reply = await this.#requests.idempotent<{ id: string; until: string }>(
      `PUT /v1/queue/${queue.name}/${id}?for=${durationMs}ms`,
      { others: [404] },
    );
    if (reply?.body === undefined) {
      if (reply !== undefined) await this.#confirmLoss(lease);
      return false;
    }
    const until = timeOf(reply.body.until);
    if (until <= delivery.until - this.#skewMicrosMax()) {
      this.#stage.notes.wrongs.push(`${id} is not extended: ${until}`);
    }
    delivery.until = until;
    lease.id = reply.body.id;
    return true;
  }

  /** A lease counts from the time of the node that grants it. Returns how far faults may have set two nodes apart. */
  #skewMicrosMax(): number {
    const stage = this.#stage;
    const errorMs = Math.max(...stage.members().map(({ clockErrorMsMax }) => clockErrorMsMax));
    return 1_000 * Math.min(stage.notes.isTimeKept ? 2 * errorMs : Infinity, versionsAheadMsMax);
  }

  async #release(lease: Lease): Promise<void> {
    const { random } = this.#stage;
    const { queue, delivery, id } = lease;
    const isGivingUp = random.below(4) === 0;
    const delay = !isGivingUp && random.below(2) === 0 ? `${random.below(500)}ms` : undefined;
    delivery.release = { isGivingUp };
    const reply = await this.#requests.idempotent<Committed & { due: string; dead: boolean }>(
      `POST /v1/queues/${queue.name}/release`,
      { body: { id, reason: "failed", delay, dead: isGivingUp }, others: [404] },
    );
    if (reply?.body !== undefined) {
      const { due, dead: isDead } = reply.body;
      delivery.release.result = { version: versionOf(reply.body), due: timeOf(due), isDead };
    } else if (reply !== undefined) {
      delivery.release = undefined;
      await this.#confirmLoss(lease);
    }
  }

  async #acknowledge({ queue, delivery, id }: Lease): Promise<void> {
    delivery.acknowledgement = {};
    const reply = await this.#requests.idempotent<Committed & { deleted: boolean }>(
      `DELETE /v1/queue/${queue.name}/${id}`,
    );
    if (reply?.body === undefined) return;
    const result = { version: versionOf(reply.body), isDeleted: reply.body.deleted };
    delivery.acknowledgement = { result };
  }

  /** A 404 has no version. That of an acknowledgement shows whether the lease could be over. */
  async #confirmLoss(lease: Lease): Promise<void> {
    await this.#acknowledge(lease);
    if (lease.delivery.acknowledgement?.result?.isDeleted === true) {
      this.#stage.notes.wrongs.push(`${lease.id} was reported as lost, and is then acknowledged`);
    }
  }

  /** Lists dead letters, and redrives one or all. */
  async #operate(): Promise<void> {
    const { random } = this.#stage;
    const queue = this.#drawQueue();
    const wasDelivered = (job: Job) => job.deliveries.length > 0 && !isAcknowledged(job);
    if (random.below(2) === 0 || !queue.jobs.values().some(wasDelivered)) return;
    const items = await this.#peekDead(queue) ?? [];
    if (queue !== this.#queues[0] || items.length === 0) return;
    await this.#redrive(queue, items.at(random.below(2 * items.length))?.id);
  }

  async #peekDead(queue: Queue): Promise<Item[] | undefined> {
    const gone = new Set(queue.jobs.values().filter(isAcknowledged));
    const reply = await this.#requests.once<{ items: (Item & { due: string })[] }>(
      `GET /v1/queue/${queue.name}/dead?peek=100`,
    );
    for (const item of reply?.body?.items ?? []) {
      const job = this.#jobOf(queue, item);
      if (job === undefined) continue;
      if (gone.has(job)) {
        this.#stage.notes.wrongs.push(
          `Job ${job.name} is dead twice, or after its acknowledgement`,
        );
      }
      gone.add(job);
      job.deaths.push(timeOf(item.due));
    }
    return reply?.body?.items;
  }

  /** Redrives one job or all. Returns the version by which those that it moved were dead. */
  async #redrive(queue: Queue, id?: string): Promise<number | undefined> {
    queue.isRedriven = true;
    const reply = await this.#requests.once<{ before: string }>(
      `POST /v1/queues/${queue.name}/redrive${id === undefined ? "" : `?id=${id}`}`,
      { others: id === undefined ? [] : [404] },
    );
    return reply?.body && versionOf({ versionstamp: reply.body.before });
  }

  /** Acknowledges all jobs of a queue, including the dead ones. None may be missing or left. */
  async #drain(queue: Queue): Promise<void> {
    const { scheduler, notes } = this.#stage;
    const endMs = scheduler.nowMs + (notes.isTimeKept ? drainMsMax : untimedDrainMsMax);
    for (;;) {
      const leases = await this.#take(queue, { durationMs: 1_000, limit: 8, waitMs: 0 }) ?? [];
      await Promise.all(leases.map(async (lease) => {
        if (queue === this.#queues[0]) await this.#redriveDuring(lease);
        await this.#acknowledge(lease);
      }));
      if (leases.length > 0 && scheduler.nowMs < endMs) continue;
      const depth = (await this.#requests.once<Depth>(`GET /v1/queue/${queue.name}?fresh`))?.body;
      if (depth === undefined) continue;
      const leftCount = depth.ready + depth.delayed + depth.leased + depth.dead;
      const outstanding = [...queue.jobs.values().filter(isOutstanding)];
      const isLost = outstanding.length > leftCount;
      const isLate = leftCount > 0 && scheduler.nowMs >= endMs;
      if (isLost || (isLate && notes.isTimeKept)) {
        const problem = isLost ? "has lost a job" : "does not drain";
        notes.wrongs.push(`${queue.name} ${problem}: ${JSON.stringify({ depth, outstanding })}`);
      }
      if (isLost || isLate || leftCount === 0) return;
      if (depth.dead > 0 && await this.#peekDead(queue) !== undefined) await this.#redrive(queue);
      await sleep(this.#stage, 300);
    }
  }

  /** Checks QUE-2 in a queue of its own, where only reads follow the last attempt. */
  async #abandonJob(): Promise<void> {
    const { scheduler, notes, members } = this.#stage;
    const isUpgraded = members().every((one) => one.protocolVersion >= protocolSince.lastAttempts);
    if (!isUpgraded || !notes.isTimeKept) return;
    const queue = emptyQueue("queues/abandoned");
    const { name } = this.#addJob(queue, { attempts: 1, delayMs: 0 });
    const line = `POST /v1/queue/${queue.name}?attempts=1`;
    if (await this.#requests.idempotent(line, { body: name }) === undefined) return;
    const leases = await this.#take(queue, { durationMs: leaseMsMin, limit: 1, waitMs: 1_000 });
    if (leases?.length !== 1) return;
    for (const endMs = scheduler.nowMs + drainMsMax; scheduler.nowMs < endMs;) {
      await sleep(this.#stage, 2 * leaseMsMin);
      if ((await this.#peekDead(queue))?.length === 1) return;
    }
    notes.wrongs.push(`Job ${name} is not dead after its last attempt has expired`);
  }

  async #readReceipts(): Promise<Map<string, number>> {
    for (;;) {
      const reply = await this.#requests.once<{ entries: { key: string; value: number }[] }>(
        `GET /v1/kv?prefix=${receiptPrefix}&limit=${2 * jobCountMax}`,
      );
      if (reply?.body) return new Map(reply.body.entries.map(({ key, value }) => [key, value]));
    }
  }
}

function emptyQueue(name: string): Queue {
  return { name, jobs: new Map(), isRedriven: false, version: 0 };
}

function versionOf({ versionstamp }: Committed): number {
  return parseVersionstamp(versionstamp) ?? unreadable(versionstamp);
}

function timeOf(text: string): number {
  return parseTime(text) ?? unreadable(text);
}

function unreadable(text: string): never {
  throw new Error(`A response has the invalid time or versionstamp ${text}`);
}
