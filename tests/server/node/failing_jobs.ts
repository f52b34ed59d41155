/**
 * Simulated nodes whose background jobs a test breaks, and checks of what is reported.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import {
  backgroundJobs,
  type Command,
  type JobName,
  type JobTrouble,
  type Node,
} from "../../../server/node/mod.ts";
import { jobSampleMs } from "../../../server/node/job_monitor.ts";
import { jobFailureMs } from "../../../server/node/background_jobs.ts";
import type { NodeOptions } from "../../../server/node/options.ts";
import { jobProblems } from "../../../server/api/routes/monitoring/overview_background.ts";
import type { FaultRule } from "../../sim/disk/disk_faults.ts";
import { ArchivedCluster, type ArchivedOptions } from "../backup/archive_fixture.ts";

/** Running nodes in virtual time. */
export interface Watched {
  nodes(): readonly Pick<Node, "jobs">[];
  run(durationMs: number): Promise<void>;
}

/** Time for a job to come to its next attempt. */
const attemptMs = 25_000;

/** Opens nodes without a block cache, so that every read of a table goes to the disk. */
export async function openNodes(
  names: string,
  { isArchiving = false, options = {}, ...given }: ArchivedOptions & {
    readonly isArchiving?: boolean;
    readonly options?: Partial<NodeOptions>;
  } = {},
): Promise<ArchivedCluster & Watched> {
  const indexWork: Partial<NodeOptions> = { blockCacheBytes: 1, ...options };
  const cluster = ArchivedCluster.closed([...names], { ...given, indexWork });
  await cluster.start([...names].map((name) => [name, undefined]), { isArchiving });
  await cluster.put("first", "1");
  const nodes = () => [...cluster.members.values()].map(({ node }) => node);
  return Object.assign(cluster, { nodes });
}

/** Runs commands on the first node, and writes them to tables. */
export async function store(cluster: ArchivedCluster, commands: readonly Command[]): Promise<void> {
  const { node, scheduler, soon } = cluster.member();
  for (const command of commands) {
    deepEqual((await scheduler.until(node.database.run(command, soon))).outcome, "committed");
  }
  await scheduler.until(node.flush());
}

/** Makes disk operations fail until the returned function is called. */
export function breakDisks(
  cluster: ArchivedCluster,
  rule: FaultRule,
  names: Iterable<string> = cluster.members.keys(),
): () => void {
  const plans = [...names].map((name) => cluster.member(name).disk.faults);
  for (const plan of plans) plan.add({ times: Infinity, ...rule });
  return () => plans.forEach((plan) => plan.clear());
}

/**
 * Checks that a job, which has just been broken, becomes a problem in the documented time, and that the problem
 * ends after `repair`. Returns the problem's detail.
 */
export async function expectProblem(
  watched: Watched,
  job: JobName,
  { state = "failing", repair, clearMs = 120_000 }: {
    readonly state?: JobTrouble["state"];
    readonly repair: () => unknown;
    readonly clearMs?: number;
  },
): Promise<string> {
  const troubles = () =>
    watched.nodes().flatMap(({ jobs }) => jobs.troubles).filter((one) => one.job === job);
  const within = async (limitMs: number, isSo: () => boolean, what: string) => {
    for (let passedMs = 0; !isSo(); passedMs += jobSampleMs) {
      const all = JSON.stringify(watched.nodes().map(({ jobs }) => jobs.troubles));
      ok(passedMs < limitMs, `${job} is ${what} within ${limitMs} ms: ${all}`);
      await watched.run(jobSampleMs);
    }
  };
  deepEqual(troubles(), []);
  const { stallMs, problem = `job_${state}` } = backgroundJobs[job];
  using restoring = new DisposableStack();
  if (state === "stalled") {
    ok(stallMs !== undefined, `${job} can stall`);
    // Simulating the real limit would take long. The tests of the monitor check it.
    Object.assign(backgroundJobs[job], { stallMs: jobFailureMs });
    restoring.defer(() => void Object.assign(backgroundJobs[job], { stallMs }));
  }
  const limitMs = jobFailureMs + jobSampleMs + attemptMs;
  await within(limitMs, () => troubles().some((one) => one.state === state), state);
  const jobs = troubles().filter((one) => one.state === state);
  const told = new Map([["a", { jobs }]]);
  const [found] = jobProblems({ told }, []);
  deepEqual([found.code, found.job], [problem, job]);
  await repair();
  await within(clearMs, () => troubles().length === 0, "healthy again");
  return found.detail;
}
