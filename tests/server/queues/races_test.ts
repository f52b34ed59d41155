/**
 * Every pair of queue operations on one job ID, in every state of the job. The second runs on another node, before
 * each database call of the first in turn. The responses and the remaining jobs must be those of a serial order.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { application } from "../../support/server/application.ts";
import { harness } from "../../support/server/harness.ts";
import { combinations, isSweep } from "../../support/share.ts";

/** Returns a request line and a body, given the worker's item and a value that identifies the caller. */
type Operation = (id: string, value: string) => readonly [line: string, body?: unknown];

const job = { queue: "jobs", jobId: "a" };
const operations = {
  enqueue: (_, value) => ["POST /v1/queue/jobs?job_id=a&attempts=2", value],
  replace: (_, value) => ["POST /v1/queue/jobs?job_id=a&replace", value],
  enqueueInTxn: (_, value) => ["POST /v1/txn", { mutations: [{ op: "enqueue", ...job, value }] }],
  take: () => ["POST /v1/queue/jobs/take"],
  takeDead: () => ["POST /v1/queue/jobs/dead/take"],
  extend: (id) => [`PUT /v1/queue/jobs/${id}`],
  ack: (id) => [`DELETE /v1/queue/jobs/${id}`],
  ackInTxn: (id) => ["POST /v1/txn", { mutations: [{ op: "ack", queue: "jobs", id }] }],
  release: (id) => ["POST /v1/queues/jobs/release", { id, delay: 0 }],
  giveUp: (id) => ["POST /v1/queues/jobs/release", { id, dead: true }],
  cancel: () => ["DELETE /v1/queues/jobs/jobs/a"],
  cancelWaiting: () => ["POST /v1/txn", {
    mutations: [{ op: "cancel", ...job, state: "waiting" }],
  }],
  redrive: () => ["POST /v1/queues/jobs/redrive"],
  purgeDead: () => ["POST /v1/queues/jobs/purge"],
  purgeWaiting: () => ["POST /v1/queues/jobs/purge?state=waiting"],
  purgeNothing: () => ["POST /v1/queues/empty/purge"],
  inspect: () => ["GET /v1/queue/jobs?peek=9"],
  lookUp: () => ["GET /v1/queues/jobs/jobs/a"],
} satisfies Record<string, Operation>;

type Name = keyof typeof operations;
type Setup = readonly (Name | "expire")[];

const states: Record<string, Setup> = {
  "absent": [],
  "waiting": ["enqueue"],
  "running": ["enqueue", "take"],
  "running and replaced": ["enqueue", "take", "replace"],
  "expired": ["enqueue", "take", "expire"],
  "expired on its last attempt": ["enqueue", "take", "release", "take", "expire"],
  "dead": ["enqueue", "take", "giveUp"],
  "dead and waiting again": ["enqueue", "take", "giveUp", "enqueue"],
};

/** The fields of responses that do not depend on versions or times. */
const compared = [
  ...["status", "code", "added", "outcome", "deleted", "cancelled", "state", "rerun"],
  ...[
    "value",
    "jobId",
    "tries",
    "items",
    "ready",
    "delayed",
    "leased",
    "dead",
    "purged",
    "redriven",
  ],
];

interface Race {
  readonly first: Name;
  readonly rival?: Name;
  /** The database call of the first operation before which the rival runs, from 1. With 0, it runs ahead. */
  readonly step: number;
}

/** Two nodes over one database. Each race has a queue of its own. */
class Nodes {
  readonly #harness = harness();
  readonly #interrupted: ReturnType<typeof application>;
  #beforeCall: () => unknown = () => {};
  #raceCount = 0;
  #itemId = "";

  constructor() {
    const database = new Proxy(this.#harness.database, {
      get: (target, name: string): unknown => {
        const member = Reflect.get(target, name);
        if (typeof member !== "function") return member;
        if (!["get", "getMany", "scan", "run", "batch"].includes(name)) return member.bind(target);
        return async (...given: unknown[]): Promise<unknown> => {
          await this.#beforeCall();
          return member.apply(target, given);
        };
      },
    });
    this.#interrupted = application({ ...this.#harness.server.context, database });
  }

  async race(
    setup: Setup,
    { first, rival, step }: Race,
  ): Promise<{ outcome: string; jobs: string; stepCount: number }> {
    const { clock, fatal } = this.#harness;
    this.#raceCount++;
    this.#itemId = "none";
    for (const [at, name] of setup.entries()) {
      const response = name === "expire" ? {} : await this.#send(name, `setup ${at}`);
      if (name === "take") this.#itemId = response.id ?? "";
      clock.advance(name === "expire" ? 60_000 : 1);
    }
    let running: Promise<unknown> | undefined;
    const runRival = (): unknown => running ??= rival && this.#send(rival, "rival");
    let stepCount = 0;
    this.#beforeCall = () => ++stepCount >= step && runRival();
    if (step === 0) await runRival();
    const responses = [await this.#send(first, "first"), await runRival()];
    clock.advance(1);
    const jobs = [await this.#send("inspect"), await this.#send("lookUp")];
    deepEqual(fatal, []);
    return {
      outcome: JSON.stringify([responses, jobs], compared),
      jobs: JSON.stringify(jobs, compared),
      stepCount,
    };
  }

  async #send(name: Name, caller = ""): Promise<{ readonly id?: string }> {
    const { app } = caller === "first" ? this.#interrupted : this.#harness;
    const queue = `jobs${this.#raceCount}`;
    const [line, body]: ReturnType<Operation> = operations[name](this.#itemId, caller);
    const [method, path] = line.replace("jobs", queue).split(" ");
    const response = await app.fetch(
      new Request(`http://127.0.0.1${path}`, {
        method,
        headers: { "content-type": "application/json" },
        body: JSON.stringify(body)?.replace("jobs", queue),
      }),
    );
    const text = await response.text();
    ok(response.status < 500, text);
    return { ...JSON.parse(text || "{}"), status: response.status };
  }
}

/** Returns the operations that change a job in a state. */
async function writersOf(nodes: Nodes, setup: Setup): Promise<Name[]> {
  const { jobs } = await nodes.race(setup, { first: "inspect", step: 0 });
  // An extension changes only fields that are not compared.
  const writers: Name[] = jobs.includes("running") ? ["extend"] : [];
  for (const first of Object.keys(operations) as Name[]) {
    if ((await nodes.race(setup, { first, step: 0 })).jobs !== jobs) writers.push(first);
  }
  return writers;
}

async function checkPair(nodes: Nodes, setup: Setup, pair: Omit<Race, "step">): Promise<void> {
  const late = await nodes.race(setup, { ...pair, step: Infinity });
  if (late.stepCount < 2) return;
  const early = { ...pair, step: 0 };
  const serial = [late, await nodes.race(setup, early)];
  // Any operation may first move an expired job to the dead letters, in a commit of its own.
  const setups: Setup[] = setup.includes("expire") ? [[...setup, "inspect"]] : [];
  for (const buried of setups) serial.push(await nodes.race(buried, early));
  // A purge spares a job that changes meanwhile.
  for (const one of pair.first.startsWith("purge") ? [setup, ...setups] : []) {
    serial.push(await nodes.race(one, { ...early, first: "purgeNothing" }));
  }
  const allowed = serial.map(({ outcome }) => outcome);
  for (let step = 2; step <= late.stepCount; step++) {
    const { outcome } = await nodes.race(setup, { ...pair, step });
    const subject = `${pair.rival} before call ${step} of ${pair.first}`;
    ok(allowed.includes(outcome), [subject, outcome, "is none of", ...allowed].join("\n"));
  }
}

for (const [state, setup] of Object.entries(states)) {
  // The other states have many more pairs or steps.
  const ignore = !isSweep && !["absent", "waiting", "running", "dead"].includes(state);
  // Guarantee: QUE-4
  Deno.test(`racing queue operations act as in a serial order on a job that is ${state}`, {
    ignore,
  }, async () => {
    const nodes = new Nodes();
    const writers = await writersOf(nodes, setup);
    for (const pair of combinations({ first: writers, rival: writers })) {
      await checkPair(nodes, setup, pair);
    }
  });
}
