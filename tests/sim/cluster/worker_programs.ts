/**
 * Programs that enqueue jobs and run `queue.work` on the real client, while responses are lost and processes are cut
 * off, paused and killed. These checks hold however wrong the clocks are:
 *
 * - An attempt is refunded only by its own worker, so no two handlers both use it up.
 * - The effect of a job, which commits with its acknowledgement, applies at most once.
 * - An acknowledged job is completed or still in the queue, and a refused one never runs.
 *
 * @module
 */
import { AnkyloError, type Client, type Job } from "../../../client/mod.ts";
import { drawOne, drawSize } from "../configuration/configuration.ts";
import type { NetworkOptions } from "./client_network.ts";
import { clientFaults, ClientProcess, failedOutcome } from "./client_process.ts";
import { type ClusterStage, sleep, think } from "./cluster_clients.ts";
import { readPrefix } from "./workload_stage.ts";
import { forkStage, inBackground, waitUntil } from "./workload_tools.ts";

interface JobRecord {
  enqueue: "done" | "refused" | "unknown";
  /** The attempts whose handlers ended without asking for a refund. */
  readonly usedTries: number[];
  /** Set once a handler has returned without a commit, and once a commit has succeeded. */
  hasReturned: boolean;
  hasCommitted: boolean;
}

/** The number of a job, and padding. */
type Payload = readonly [number, string];

const effectPrefix = "worked/";
/** No job runs out of attempts. */
const retrying = { attempts: 99, backoff: "20ms" } as const;
/** Bounds the cost of a run, however long it is. */
const activeMsMax = 60_000;
const drainMsMax = 90_000;

/** The producer and the workers of one run. */
export class WorkerPrograms {
  /** Calls of the handler. */
  checkedCount = 0;
  readonly #stage: ClusterStage;
  readonly #queueName: string;
  readonly #leaseMs: number;
  readonly #network: NetworkOptions;
  readonly #jobs: JobRecord[] = [];
  readonly #workers: ClientProcess[] = [];

  constructor(stage: ClusterStage) {
    const { random } = this.#stage = forkStage(stage, "queue workers");
    this.#queueName = drawOne(random, ["work", "{work}"]);
    this.#leaseMs = drawOne(random, [1_000, 4_000]);
    // The takes of several processes share a commit only if they wait on one node.
    this.#network = {
      nodeAt: drawOne(random, [0, 0, 1, 2, undefined]),
      lossRate: drawOne(random, [0.2, 0.35]),
    };
  }

  /** Enqueues bursts of jobs until the stage is over. */
  async run(): Promise<void> {
    const stage = this.#stage;
    const { random, kind, scheduler } = stage;
    const producer = new ClientProcess(stage);
    for (let count = drawSize(random, 3, 6); count > 0; count--) this.#workers.push(this.#spawn());
    const endMs = scheduler.nowMs + Math.min(kind.durationMs, activeMsMax);
    while (!stage.isOver && scheduler.nowMs < endMs) {
      await producer.run((db) => this.#enqueue(db));
      if (random.below(6) === 0) inBackground(stage, this.#strike());
      // Most workers are waiting again when the next burst comes.
      await think(stage, 800 + random.below(6 * kind.thinkMsMax));
    }
    producer.kill();
    if (kind.durationMs > activeMsMax) this.#killWorkers();
  }

  /** Drains the queue, and checks each job. The cluster must be healthy. */
  async judge(): Promise<void> {
    const stage = this.#stage;
    const { wrongs, isTimeKept } = stage.notes;
    const last = this.#spawn({});
    this.#workers.push(last);
    const isEmpty = (): Promise<boolean> =>
      last.enter(() => last.db.queue(this.#queueName).stats({ fresh: true, timeout: "3s" })).then(
        ({ ready, delayed, leased, dead }) => ready + delayed + leased + dead === 0,
        (error) => (failedOutcome(stage, error), false),
      );
    // With wrong clocks, a job lease may last for any time.
    const isDrained = await waitUntil(stage, isEmpty, isTimeKept ? drainMsMax : 2 * this.#leaseMs);
    if (!isDrained && isTimeKept) wrongs.push(`The workers do not drain ${this.#queueName}`);
    this.#killWorkers();
    const entries = await readPrefix(stage, effectPrefix);
    const effects = new Map(
      entries.map(({ key, bytes }) => [key, Number(new TextDecoder().decode(bytes))]),
    );
    for (const [number, job] of this.#jobs.entries()) {
      const effectCount = effects.get(effectPrefix + number) ?? 0;
      const problem = problemOf(job, { effectCount, isDrained });
      if (problem !== undefined) wrongs.push(`Job ${number} ${problem}: ${JSON.stringify(job)}`);
    }
  }

  /** Adds jobs in one commit, or by concurrent calls. */
  async #enqueue(db: Client): Promise<void> {
    const stage = this.#stage;
    const { random, kind } = stage;
    const queue = db.queue<Payload>(this.#queueName, retrying);
    const payloads = Array.from({ length: drawSize(random, 4, 12) }, (): Payload => [
      this.#jobs.push({
        enqueue: "unknown",
        usedTries: [],
        hasReturned: false,
        hasCommitted: false,
      }) - 1,
      "x".repeat(drawSize(random, 0, Math.min(100, kind.valueSizeBytesMax))),
    ]);
    const options = { timeout: "3s" } as const;
    const commit = random.below(4) === 0
      ? undefined
      : payloads.reduce((atomic, payload) => atomic.enqueue(queue, payload), db.atomic()).commit(
        options,
      );
    await Promise.all(payloads.map(async (payload) => {
      this.#jobs[payload[0]].enqueue = await (commit ?? queue.add(payload, options))
        .then(() => "done" as const, (error) => failedOutcome(stage, error));
    }));
  }

  /** Starts a process with one worker, or with several that share their takes. */
  #spawn(network: NetworkOptions = this.#network): ClientProcess {
    const stage = this.#stage;
    const { random } = stage;
    const process = new ClientProcess(stage, network);
    for (let count = drawOne(random, [1, 1, 1, 1, 2, 3]); count > 0; count--) {
      const concurrency = drawSize(random, 1, 3);
      const options = { concurrency, lease: `${this.#leaseMs}ms`, onError: () => {} } as const;
      const handle = (job: Job<Payload>): Promise<void> => this.#handle(process, job);
      inBackground(
        stage,
        process.run((db) => db.queue<Payload>(this.#queueName).work(handle, options).done),
      );
    }
    return process;
  }

  async #handle({ db, clock }: ClientProcess, job: Job<Payload>): Promise<void> {
    const { random } = this.#stage;
    const [number] = job.value;
    const record = this.#jobs[number];
    this.checkedCount++;
    await clock.sleep(drawOne(random, [0, 100, 300, 300, 600]));
    const ending = drawOne(random, [
      "commit",
      "commit",
      "commit",
      "return",
      "return",
      "return",
      "fail",
      "interrupt",
    ]);
    if (ending === "interrupt") return job.release({ interrupted: true });
    if (ending === "fail") job.release({ reason: "failed" });
    else if (ending === "return") record.hasReturned = true;
    else {
      try {
        await db.atomic().add(effectPrefix + number, 1).ack(job).commit({ timeout: "3s" });
        record.hasCommitted = true;
      } catch (error) {
        // After an outage the worker may ask for a refund, but not for a delivery that it has lost.
        if (error instanceof AnkyloError && error.code === "gone") record.usedTries.push(job.tries);
        else failedOutcome(this.#stage, error);
        throw error;
      }
    }
    record.usedTries.push(job.tries);
  }

  /** Injects a fault into a process, and replaces it after a crash. */
  async #strike(): Promise<void> {
    const { random } = this.#stage;
    const process = drawOne(random, this.#workers);
    await sleep(this.#stage, random.below(200));
    if (!process.isAlive) return;
    const fault = drawOne(random, clientFaults);
    if (fault === "crash") this.#workers.push(this.#spawn());
    await process.suffer(fault, random.below(2_000));
  }

  #killWorkers(): void {
    for (const process of this.#workers) process.kill();
  }
}

function problemOf(
  { enqueue, usedTries, hasReturned, hasCommitted }: JobRecord,
  { effectCount, isDrained }: { readonly effectCount: number; readonly isDrained: boolean },
): string | undefined {
  if (new Set(usedTries).size < usedTries.length) return "was taken from a worker, or added twice";
  if (effectCount > 1 || (hasCommitted && effectCount === 0)) return `has ${effectCount} effects`;
  if (enqueue === "refused" && usedTries.length + effectCount > 0) {
    return "was refused, and has run";
  }
  return enqueue === "done" && isDrained && !hasReturned && effectCount === 0
    ? "is lost"
    : undefined;
}
