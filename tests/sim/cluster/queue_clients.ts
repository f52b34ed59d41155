/**
 * The queue workload of a simulated cluster: it runs producers, workers and an operator, which use only the HTTP API,
 * and judges the outcome. `shards/queue_history_ids.ts` checks the history of each queue.
 *
 * There are two queues, one of them in a single shard. Only one is redriven and purged, so in the other no job may
 * start its attempts again, or vanish without a cancellation. After recovery, both must drain and leave no key.
 *
 * @module
 */
import { markedId, parseRecord } from "../../../server/queues/formats/job_keys.ts";
import { isItemKey } from "../../../server/queues/formats/queue_item.ts";
import { leaseMsMin } from "../shards/queue_history.ts";
import { leftCountMin, queueAnomalies } from "../shards/queue_history_ids.ts";
import type { Delivery } from "../shards/queue_history_types.ts";
import { type ClusterStage, sleep, think } from "./cluster_clients.ts";
import { QueueEdits } from "./queue_edits.ts";
import { emptyQueue, type Queue, QueueLedger } from "./queue_ledger.ts";
import { QueueMoves } from "./queue_moves.ts";
import { QueueOperator } from "./queue_operator.ts";
import { QueueProducers } from "./queue_producers.ts";
import { effectPrefix, QueueWorkers } from "./queue_workers.ts";
import { forkStage, readPrefix } from "./workload_stage.ts";

type Depth = Readonly<Record<"ready" | "delayed" | "leased" | "dead", number>>;

/** Bounds the cost of a run, however long it is. */
const stepCount = 10;
const burstCountMax = 3;
const drainMsMax = 60_000;
/** With wrong clocks a lease may last for any time, so the remaining jobs are only counted. */
const untimedDrainMsMax = 8_000;

/** The queue clients of one run. */
export class QueueClients {
  readonly #ledger: QueueLedger;
  readonly #producers: QueueProducers;
  readonly #operator: QueueOperator;
  readonly #workers: QueueWorkers;
  readonly #edits: QueueEdits;
  readonly #moves: QueueMoves;
  #burstCount = 0;

  constructor(stage: ClusterStage) {
    this.#ledger = new QueueLedger(forkStage(stage, "queues"));
    this.#producers = new QueueProducers(this.#ledger);
    this.#operator = new QueueOperator(this.#ledger);
    this.#workers = new QueueWorkers(this.#ledger, this.#operator);
    this.#edits = new QueueEdits(this.#ledger);
    this.#moves = new QueueMoves(this.#ledger);
  }

  /** Deliveries that are checked. */
  get checkedCount(): number {
    return this.#deliveries().length;
  }

  /** Runs until the stage is over. */
  async run(): Promise<void> {
    const { stage } = this.#ledger;
    const bursts = { step: () => this.#burst() };
    const clients = [
      this.#producers,
      this.#workers,
      this.#workers,
      this.#operator,
      this.#edits,
      this.#moves,
      bursts,
    ];
    await Promise.all(clients.map(async (client) => {
      while (!stage.isOver) {
        await think(stage, 1 + stage.random.below(2 * stage.kind.durationMs / stepCount));
        if (!stage.isOver) await client.step();
      }
    }));
  }

  /** Drains the queues, and notes the anomalies of all jobs. */
  async judge(): Promise<void> {
    const ledger = this.#ledger;
    const { queues, requests } = ledger;
    requests.makeReliable();
    await this.#producers.resolveOutcomes();
    const [leftCounts] = await Promise.all([
      Promise.all(queues.map((queue) => this.#drain(queue))),
      this.#abandonJob(),
    ]);
    await this.#producers.judge();
    await this.#edits.judge();
    await this.#moves.judge();
    // A job that was gone when its queue was counted has its effect by now, or never will.
    const effects = await requests.list<number>(effectPrefix);
    for (const commit of this.#deliveries().flatMap(({ commits }) => commits)) {
      commit.effectCount = effects.get(commit.key) ?? 0;
    }
    for (const [at, queue] of queues.entries()) {
      if (leftCountMin(queue) > leftCounts[at]) {
        ledger.fail(`A job is lost, or has no effect: ${JSON.stringify(queue)}`);
      }
      for (const anomaly of queueAnomalies(queue)) ledger.fail(anomaly);
    }
    await Promise.all(queues.map((queue) => this.#expectNoKeys(queue)));
  }

  /** Sometimes enqueues enough jobs for shared takes and acknowledgements. */
  async #burst(): Promise<void> {
    const { stage } = this.#ledger;
    if (stage.random.below(3) > 0 || ++this.#burstCount > burstCountMax) return;
    const queue = this.#ledger.drawQueue();
    await Promise.all(Array.from({ length: 4 }, () => this.#producers.enqueue(queue, undefined)));
    if (!stage.isOver) await this.#workers.stepTogether(queue);
  }

  #deliveries(): Delivery[] {
    return this.#ledger.queues.flatMap(({ jobs }) => jobs.flatMap(({ deliveries }) => deliveries));
  }

  /** Acknowledges all jobs of a queue, including the dead ones. Returns how many are left. */
  async #drain(queue: Queue): Promise<number> {
    const ledger = this.#ledger;
    const { stage, requests } = ledger;
    const endMs = ledger.nowMs + (stage.notes.isTimeKept ? drainMsMax : untimedDrainMsMax);
    for (;;) {
      const leases = await this.#workers.take(queue, { durationMs: 1_000, limit: 8, waitMs: 0 });
      await Promise.all(leases.map(async (lease) => {
        await this.#workers.disturb(lease);
        await this.#workers.finish(lease);
      }));
      if (leases.length > 0 && ledger.nowMs < endMs) continue;
      const depth = (await requests.once<Depth>(`GET /v1/queue/${queue.name}?fresh`))?.body;
      if (depth === undefined) continue;
      const leftCount = depth.ready + depth.delayed + depth.leased + depth.dead;
      if (leftCount === 0 || leftCountMin(queue) > leftCount) return leftCount;
      if (ledger.nowMs >= endMs) {
        const state = JSON.stringify({ depth, queue });
        if (stage.notes.isTimeKept) ledger.fail(`${queue.name} does not drain: ${state}`);
        return leftCount;
      }
      const hasDead = depth.dead > 0 && await this.#operator.peekDead(queue) !== undefined;
      if (hasDead) await this.#operator.redrive(queue);
      await sleep(stage, 300);
    }
  }

  /** Checks that a queue without items has no job record or marker. */
  async #expectNoKeys(queue: Queue): Promise<void> {
    const ledger = this.#ledger;
    const strayIds = await this.#strayIds(queue);
    if (strayIds.length > 0) ledger.fail(`${queue.name} is drained, but has keys of ${strayIds}`);
  }

  /** Returns the items that the keys of a queue name; none if it still has items, such as one that committed late. */
  async #strayIds({ name }: Queue): Promise<string[]> {
    const entries = await readPrefix(this.#ledger.stage, `${name}/`);
    if (entries.some(({ key }) => isItemKey(key))) return [];
    return entries.map((entry) => parseRecord(entry)?.id ?? markedId(`${name}/`, entry.key));
  }

  /** Checks QUE-2 in a queue of its own, where only reads follow the last attempt. */
  async #abandonJob(): Promise<void> {
    const ledger = this.#ledger;
    if (!ledger.stage.notes.isTimeKept) return;
    const queue = emptyQueue("queues/abandoned");
    const { name } = ledger.addJob(queue, { attempts: 1, delayMs: 0 });
    const line = `POST /v1/queue/${queue.name}?attempts=1`;
    if (await ledger.requests.idempotent(line, { body: name }) === undefined) return;
    const options = { durationMs: leaseMsMin, limit: 1, waitMs: 1_000 };
    const [lease] = await this.#workers.take(queue, options);
    // Without a job ID it has no marker, and only a take finds that it has expired.
    if (lease?.jobId === undefined) return;
    for (const endMs = ledger.nowMs + drainMsMax; ledger.nowMs < endMs;) {
      await sleep(ledger.stage, 2 * leaseMsMin);
      if ((await this.#operator.peekDead(queue))?.length === 1) return;
    }
    ledger.fail(`Job ${name} is not dead after its last attempt has expired`);
  }
}
