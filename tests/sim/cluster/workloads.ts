/**
 * The optional workloads of the cluster simulator. A seed enables some of them (`swarm.ts`), beside the clients of
 * registers, sets, counters and accounts that every run has.
 *
 * To add one, add a row. Swarm testing and the report of feature pairs need no further code.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { runAccountProgram } from "./account_programs.ts";
import { runBatchProgram } from "./batch_programs.ts";
import { CheckingClients } from "./checking_clients.ts";
import { type ClusterStage, setPrefix } from "./cluster_clients.ts";
import type { ClusterCounts } from "./cluster_judge.ts";
import { runClusterWatcher, type WatcherNotes } from "./cluster_watchers.ts";
import { ContendedClients } from "./contended_clients.ts";
import { runCounterProgram } from "./counter_programs.ts";
import { EtcdClients } from "./etcd/etcd_clients.ts";
import { runExpiringKeys } from "./expiring_keys.ts";
import { runHeapClient } from "./heap_clients.ts";
import { runHeldVersions } from "./held_versions.ts";
import { judgeHttp, runHttpClient } from "./http_clients.ts";
import { LeaseClients } from "./leases/lease_clients.ts";
import { listPrefix, runListClient } from "./list_clients.ts";
import { runListProgram } from "./list_programs.ts";
import { ElectionClients } from "./locks/election_clients.ts";
import { LockClients } from "./locks/lock_clients.ts";
import { QueueClients } from "./queue_clients.ts";
import { makeRing, runRingClient } from "./ring_clients.ts";
import { hasOneShard } from "./run_kind.ts";
import { runWaitingRequests } from "./waiting_requests.ts";
import { WorkerPrograms } from "./worker_programs.ts";

/** A workload that has started. */
export interface RunningWorkload {
  /** Resolves after the stage is over, with the notes of its watchers if it has any. */
  readonly done: Promise<readonly WatcherNotes[] | void>;
  /** Checks the outcome once the cluster has recovered, and returns how much it has checked. */
  judge?(): Promise<Partial<ClusterCounts>>;
}

/** A row of the table. */
export interface Workload {
  /** Set if it runs only where there are, or may be, several shards. */
  readonly needsShards?: true;
  /** Writes initial data, before the faults begin. */
  prepare?(stage: ClusterStage): Promise<void>;
  start(stage: ClusterStage): RunningWorkload;
}

/** Clients with a checker of their own. */
interface JudgedClients {
  readonly checkedCount: number;
  run(): Promise<void>;
  judge(): Promise<void>;
}

/** Client IDs of the workloads, above those of the clients that every run has. */
const waitingId = 999;
const ringId = 1_000;
const listIds: readonly number[] = [1_001, 1_002, 1_003, 1_004];

const table = {
  "HTTP": { start: startHttp },
  "TTLs": { start: (stage) => ({ done: runExpiringKeys(stage) }) },
  "snapshot pins": { start: (stage) => ({ done: runHeldVersions(stage) }) },
  "waiting requests": { start: (stage) => ({ done: runWaitingRequests(stage, waitingId) }) },
  "watches": { start: startWatchers },
  "scans of a ring": {
    needsShards: true,
    prepare: (stage) => makeRing(stage, ringId),
    start: (stage) => together([1, 2].map((id) => runRingClient(stage, id))),
  },
  "large transactions": {
    needsShards: true,
    start: (stage) => together(listIds.slice(0, 2).map((id) => runHeapClient(stage, id))),
  },
  "list transactions": {
    needsShards: true,
    start: (stage) => together(listIds.map((id) => runListClient(stage, id))),
  },
  "contended rounds": {
    needsShards: true,
    start: (stage) => judged(new ContendedClients(stage), "contendedCount"),
  },
  "range checks": { start: (stage) => judged(new CheckingClients(stage), "rangeCheckCount") },
  "queues": { start: (stage) => judged(new QueueClients(stage), "queueCount") },
  "queue workers": { start: (stage) => judged(new WorkerPrograms(stage), "handledCount") },
  "client calls": {
    start: (stage) =>
      together([
        runListProgram(stage, 1),
        runListProgram(stage, 2),
        runAccountProgram(stage),
        runCounterProgram(stage),
        runBatchProgram(stage),
      ]),
  },
  "leases": { start: (stage) => judged(new LeaseClients(stage), "leaseCount") },
  "locks": { start: (stage) => judged(new LockClients(stage), "lockCount") },
  "elections": { start: (stage) => judged(new ElectionClients(stage), "electionCount") },
  "etcd port": { start: (stage) => judged(new EtcdClients(stage), "etcdCount") },
} satisfies Record<string, Workload>;

/** Name of a workload, as reports print it. */
export type WorkloadName = keyof typeof table;

/** All workloads by name. */
export const workloads: Readonly<Record<WorkloadName, Workload>> = table;

/** The names of all workloads. */
export const workloadNames = Object.keys(table) as readonly WorkloadName[];

function together(clients: readonly Promise<void>[]): RunningWorkload {
  return { done: Promise.all(clients).then(() => {}) };
}

function judged(clients: JudgedClients, count: keyof ClusterCounts): RunningWorkload {
  return {
    done: clients.run(),
    judge: () => clients.judge().then(() => ({ [count]: clients.checkedCount })),
  };
}

function startWatchers(stage: ClusterStage): RunningWorkload {
  const prefixes = [setPrefix, setPrefix, ...hasOneShard(stage.kind) ? [] : [listPrefix]];
  return {
    done: Promise.all(
      prefixes.map((prefix, index) => runClusterWatcher(stage, { name: `w${index + 1}`, prefix })),
    ),
  };
}

function startHttp(stage: ClusterStage): RunningWorkload {
  const clients = [1, 2].map((id) => runHttpClient(stage, id));
  return {
    done: Promise.all(clients).then(() => {}),
    judge: async () => {
      const member = stage.members().find(({ node }) => node?.cluster.holdsData === true);
      ok(member !== undefined, "No member holds data");
      let httpAnswerCount = 0;
      for (const [index, notes] of (await Promise.all(clients)).entries()) {
        await judgeHttp(index + 1, notes, member);
        httpAnswerCount += notes.answerCount;
      }
      return { httpAnswerCount };
    },
  };
}
