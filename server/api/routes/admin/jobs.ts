/**
 * `/v1/admin/check` and `/v1/admin/jobs`: long work that one request starts and others follow.
 *
 * A job is known to the node that runs it until that node stops. Its id begins with the name of the
 * node, so that any node can ask there.
 *
 * Invariants:
 *
 *  1. A node runs one job of a kind at a time, and of backups, indexes, analyses and erasures one with the same
 *     parameters.
 *     Each check of a link is a job of its own, because it must cover the writes before its request.
 *  2. A node remembers its last `jobCountMax` jobs, and all that run.
 *  3. An id never names two jobs, even after a restart.
 *  4. A request that is repeated with its `Idempotency-Key` within `requestMs` gets the same job, even if that has
 *     ended.
 *
 * @module
 */
import type { JobName } from "../../../node/mod.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { RequestError, withTimes } from "../../../formats/errors.ts";
import { NodeQuestion } from "../../../requests/context/node_question.ts";
import type { Proxy } from "../../../requests/forwarding/proxy.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { checkMachine } from "../../../requests/context/machine.ts";
import { described, listSchema, nullable, objectSchema } from "../../../formats/schemas.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

const jobKinds = [
  "check",
  "vacuum",
  "vacuumReport",
  "backup",
  "restore",
  "promotion",
  "index",
  "analyze",
  "indexCheck",
  "linkCheck",
  "auditCheck",
  "erasure",
] as const;
type JobKind = typeof jobKinds[number];

type Progress = TypeOf<typeof progressSchema>;

/** Work for a job. */
export interface Work {
  readonly kind: JobKind;
  /** Shown with the job. */
  readonly parameters: object;
  /** Returns why the work waits. By default, that is the last error of the background jobs that it depends on. */
  waiting?(): string | undefined;
  /** Returns the failure that a result reports, if the work is a test. */
  failureOf?(result: object): string | undefined;
  /** Resolves with the result. */
  run(onProgress: (progress: Progress) => void): Promise<object>;
}

/** A job as clients see it. */
export type Job = TypeOf<typeof jobSchema>;

/** The background jobs whose failures make a kind of work wait. */
const dependencies: Readonly<Partial<Record<JobKind, readonly JobName[]>>> = {
  vacuum: ["vacuum", "retention", "flush", "compaction"],
  restore: ["standby_replay", "log_apply", "flush"],
  promotion: ["standby_replay", "fencing", "log_apply", "flush"],
  index: ["index_build", "log_apply", "flush"],
  analyze: ["statistics"],
  erasure: ["flush", "compaction"],
};

const jobCountMax = 100;
const requestCountMax = 1_000;
/** As for a write. A schedule that always sends the same key must still get a new job each time. */
const requestMs = 600_000;
/** Time for the lists of other nodes. */
const askMsMax = 250;
const pathPrefix = "/v1/admin/jobs/";

/** Schema of the progress of a job. */
export const progressSchema = objectSchema("Progress", {
  doneBytes: "number",
  totalBytes: "number",
});

/** Schema of a job. */
export const jobSchema = objectSchema("Job", {
  id: described("string", "NODE-NUMBER"),
  kind: { type: "string", enum: jobKinds },
  parameters: described("object", "Parameters of the job"),
  state: { type: "string", enum: ["running", "done", "failed"] },
  startedAt: "string",
  finishedAt: "string|null",
  progress: nullable(progressSchema),
  result: described("object|null", "Null until the job is done, and in a list"),
  reason: described(
    "string|null",
    "Why the job failed, or the failure that a finished verification or drill has found",
  ),
  "waiting?": described("string", "Why a running job waits, usually its last error"),
});

/** The response of a route that starts a job. */
export const jobResponse = { forms: ["json"], status: 202, answer: jobSchema } as const;

/** Jobs of one node. */
export class Jobs {
  readonly #context: AppContext;
  readonly #jobs = new Map<string, Job>();
  /** The work of the running jobs, by ID. */
  readonly #running = new Map<string, Work>();
  /** The jobs that recent requests with an `Idempotency-Key` got, oldest first. */
  readonly #requested = new Map<string, { readonly id: string; readonly endMs: number }>();
  readonly #lists: NodeQuestion<null, readonly Job[]>;
  /** Starts at the time in seconds: a node does not start a job every second. */
  #nextNumber: number;

  constructor(context: AppContext) {
    this.#context = context;
    this.#nextNumber = Math.floor(context.clock.wallMicros() / 1_000_000);
    this.#lists = new NodeQuestion(context, {
      kind: "jobs",
      // A result may be large, and a page asks every second.
      answer: () =>
        [...this.#jobs.values()].reverse().map((job) => ({
          ...this.#withWaiting(job),
          result: null,
        })),
    });
  }

  /** Returns the jobs of all nodes that answer, without results: running ones first, then the newest. */
  async list(deadlineMs: number): Promise<readonly Job[]> {
    const endMs = Math.min(deadlineMs, this.#context.clock.monotonicMs() + askMsMax);
    const isOver = ({ state }: Job) => Number(state !== "running");
    return [...(await this.#lists.ask(null, endMs)).values()].flat()
      .sort((left, right) =>
        isOver(left) - isOver(right) || Date.parse(right.startedAt) - Date.parse(left.startedAt)
      )
      .slice(0, jobCountMax);
  }

  /** Returns a job; `undefined` if this node does not know it. */
  get(id: string): Job | undefined {
    const job = this.#jobs.get(id);
    return job && this.#withWaiting(job);
  }

  /** Answers with the running job of the same work. Starts one if there is none. */
  start(exchange: MainExchange<Job>, work: Work): Response {
    const workOf = ({ kind, parameters }: Pick<Work, "kind" | "parameters">) =>
      ["backup", "index", "analyze", "erasure"].includes(kind) ? JSON.stringify(parameters) : kind;
    const running = [...this.#jobs.values()]
      .find((job) => job.state === "running" && workOf(job) === workOf(work));
    const key = exchange.header("idempotency-key");
    const request = JSON.stringify([exchange.caller.id, key, work.kind, work.parameters]);
    const nowMs = this.#context.clock.monotonicMs();
    this.#forgetRequests(nowMs);
    const earlier = this.#jobs.get(this.#requested.get(request)?.id ?? "");
    const job = earlier ??
      (running === undefined || work.kind === "linkCheck" ? this.#start(work) : running);
    if (key !== null && earlier === undefined) {
      this.#requested.delete(request);
      this.#requested.set(request, { id: job.id, endMs: nowMs + requestMs });
    }
    const response = exchange.answerObject(job, 202);
    response.headers.append("location", pathPrefix + job.id);
    return response;
  }

  #forgetRequests(nowMs: number): void {
    for (const [request, { endMs }] of this.#requested) {
      if (endMs > nowMs && this.#requested.size <= requestCountMax) return;
      this.#requested.delete(request);
    }
  }

  #withWaiting(job: Job): Job {
    const work = this.#running.get(job.id);
    if (work === undefined || job.state !== "running") return job;
    const waiting = work.waiting?.() ??
      this.#context.node.jobs?.lastErrorOf(dependencies[work.kind] ?? []);
    return waiting === undefined ? job : { ...job, waiting: withTimes(waiting) };
  }

  #start(work: Work): Job {
    const { kind, parameters, run, failureOf } = work;
    const { config, logger } = this.#context;
    const id = `${config.nodeName}-${this.#nextNumber++}`;
    const job: Job = {
      id,
      kind,
      parameters,
      state: "running",
      startedAt: this.#now(),
      finishedAt: null,
      progress: null,
      result: null,
      reason: null,
    };
    this.#remember(job);
    this.#running.set(id, work);
    run(({ doneBytes, totalBytes }) => this.#update(id, { progress: { doneBytes, totalBytes } }))
      .then(
        (result) => {
          const reason = failureOf?.(result) ?? null;
          this.#update(id, { state: "done", result, reason, finishedAt: this.#now() });
        },
        (error: unknown) => {
          const reason = error instanceof Error ? error.message : String(error);
          logger.log("error", "job_failed", { job: id, kind, reason });
          this.#update(id, { state: "failed", reason, finishedAt: this.#now() });
        },
      );
    return job;
  }

  #update(id: string, change: Partial<Job>): void {
    const job = this.#jobs.get(id);
    if (change.state !== undefined) this.#running.delete(id);
    if (job?.state === "running") this.#jobs.set(id, { ...job, ...change });
  }

  #remember(job: Job): void {
    this.#jobs.set(job.id, job);
    if (this.#jobs.size <= jobCountMax) return;
    const oldest = [...this.#jobs.values()].find(({ state }) => state !== "running");
    if (oldest !== undefined) this.#jobs.delete(oldest.id);
  }

  #now(): string {
    return new Date(this.#context.clock.wallMicros() / 1_000).toISOString();
  }
}

/** Routes of long work. */
export function jobRoutes(jobs: Jobs, proxy: Proxy) {
  return tagged("Maintenance", [
    route({
      method: "POST",
      path: "/v1/admin/check",
      operation: "startCheck",
      traits: traits.dataAdmin,
      summary: "Start an integrity check of all data on disk",
      isAboutNode: true,
      ...jobResponse,
      handle: (exchange) =>
        jobs.start(exchange, {
          kind: "check",
          parameters: {},
          run: (onProgress) => checkMachine(exchange.context, onProgress),
        }),
    }),
    route({
      method: "GET",
      path: "/v1/admin/jobs",
      operation: "listJobs",
      traits: traits.localRead,
      summary: "List the jobs of all reachable nodes, without results",
      isAboutNode: true,
      forms: ["json"],
      answer: objectSchema("Jobs", {
        jobs: described(listSchema(jobSchema), "Running ones first, then the newest; 100 at most"),
      }),
      handle: async (exchange) =>
        exchange.answerObject({ jobs: await jobs.list(exchange.deadlineMs) }),
    }),
    route({
      method: "GET",
      path: "/v1/admin/jobs/{id}",
      operation: "getJob",
      traits: traits.localRead,
      summary: "Get a job from any node",
      parameters: { id: "Job ID, as NODE-NUMBER" },
      isAboutNode: true,
      forms: ["json"],
      answer: jobSchema,
      problems: ["not_found"],
      async handle(exchange) {
        const id = exchange.path.slice(pathPrefix.length);
        const job = jobs.get(id);
        if (job !== undefined) return exchange.answerObject(job);
        const [, name] = /^([A-Za-z0-9][A-Za-z0-9._-]{0,62})-\d{1,15}$/.exec(id) ?? [];
        if (name === undefined) throw notFound("its id must be NODE-NUMBER");
        if (name === exchange.context.config.nodeName) {
          throw notFound(`${name} has no record of it; jobs do not survive a restart`);
        }
        const answer = await proxy.forwardTo(name, exchange);
        if (answer !== undefined) return answer;
        throw notFound(
          `its node ${name} is no longer available, and jobs do not outlive their node`,
        );
      },
    }),
  ]);
}

function notFound(reason: string): RequestError {
  return new RequestError("not_found", `Job not found: ${reason}`);
}
