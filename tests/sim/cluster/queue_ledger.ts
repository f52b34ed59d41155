/**
 * The queues of a simulated run, and the history that their clients share.
 *
 * @module
 */
import type { Job, QueueHistory } from "../shards/queue_history_types.ts";
import type { ClusterStage } from "./cluster_clients.ts";
import { QueueRequests } from "./queue_requests.ts";

/** A queue and its history. */
export interface Queue extends QueueHistory {
  readonly name: string;
  /** Set if it may be redriven and purged while faults strike. */
  readonly isOperated: boolean;
  /** The version of its last acknowledged enqueue. */
  version: number;
}

/** A job in a response. */
export interface Item {
  readonly id: string;
  /** Absent while the cluster cannot use job IDs. */
  readonly jobId?: string;
  /** The name of the job. */
  readonly value: string;
}

/** Settings of a new job. */
export interface JobOptions {
  readonly attempts: number;
  readonly delayMs: number;
  readonly jobId?: string;
}

/** The delay after each failed attempt. */
export const backoffMs = 50;

/** The state that producers, workers and the operator share. */
export class QueueLedger {
  readonly stage: ClusterStage;
  readonly requests: QueueRequests;
  readonly queues: readonly Queue[];
  #jobCount = 0;

  constructor(stage: ClusterStage) {
    this.stage = stage;
    this.requests = new QueueRequests(stage);
    const names = ["queues/spread", "queues/{single}"];
    if (stage.random.below(2) === 0) names.reverse();
    this.queues = names.map((name, at) => emptyQueue(name, at === 0));
  }

  get jobCount(): number {
    return this.#jobCount;
  }

  /** The simulated time. */
  get nowMs(): number {
    return this.stage.scheduler.nowMs;
  }

  drawQueue(): Queue {
    return this.queues[this.stage.random.below(3) === 0 ? 1 : 0];
  }

  /** Records a job whose enqueue is about to be sent. */
  addJob(queue: Queue, { attempts, delayMs, jobId }: JobOptions): Job {
    const job: Job = {
      name: `j${++this.#jobCount}`,
      attempts,
      backoffMicros: backoffMs * 1_000,
      jobIds: jobId === undefined ? [] : [jobId],
      enqueue: "unknown",
      sentAtMs: this.nowMs,
      notBefore: queue.version + delayMs * 1_000,
      deliveries: [],
      deaths: [],
    };
    queue.jobs.push(job);
    return job;
  }

  /** Returns the job that a response shows, and records its ID. */
  observe(queue: Queue, item: Omit<Item, "id">): Job | undefined {
    const { value, jobId } = item;
    const job = queue.jobs.find(({ name }) => name === value);
    if (job === undefined) this.fail(`${queue.name} has the foreign item ${JSON.stringify(item)}`);
    else if (jobId !== undefined && !job.jobIds.includes(jobId)) job.jobIds.push(jobId);
    return job;
  }

  /** Fails the run. */
  fail(problem: string): void {
    this.stage.notes.wrongs.push(problem);
  }
}

/** Returns a queue without a history. */
export function emptyQueue(name: string, isOperated = false): Queue {
  const history = { jobs: [], lookups: [], cancellations: [], purges: [] };
  return { name, isOperated, version: 0, ...history };
}
