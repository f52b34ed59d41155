import { deepEqual, equal, ok } from "node:assert/strict";
import { sleep } from "../../client/time.ts";
import { inVirtualWorld, unreachable, until } from "./virtual_world.ts";

/** Returns a network on which every request with a text in its body gets a problem. */
function refusing(store: typeof fetch, text: string, problem: { status: number }): typeof fetch {
  return (input, init) =>
    String(init?.body).includes(text)
      ? Promise.resolve(Response.json(problem, problem))
      : store(input, init);
}

const quota = { status: 507, code: "quota_exceeded" };
const problems = [
  quota,
  { status: 507, code: "disk_full", retryable: true },
  { status: 429, code: "overloaded", retryable: true },
  { status: 503, code: "no_leader", retryable: true },
  { status: 504, code: "outcome_unknown" },
];

for (const problem of problems) {
  // Guarantee: QUE-6
  Deno.test(`${problem.code} costs a job no attempt, however its handler passes it on`, () =>
    inVirtualWorld(async ({ join, store }) => {
      const member = join();
      const { db } = member;
      const queue = db.queue<string>("jobs", { attempts: 1 });
      for (const style of ["thrown", "wrapped", "replaced", "swallowed"]) await queue.add(style);
      member.network = refusing(store, "receipt/", problem);
      let runCount = 0;
      await using _worker = queue.work(async (job) => {
        runCount++;
        const commit = db.atomic().set(`receipt/${job.value}`, job.tries);
        if (job.value !== "wrapped") commit.ack(job);
        await commit.commit({ timeout: "100ms" }).catch((cause) => {
          if (job.value === "thrown") throw cause;
          if (job.value === "wrapped") throw new Error("Cannot pay", { cause });
          if (job.value === "replaced") throw new Error("Cannot pay");
        });
      }, { concurrency: 4, onError() {} });
      await sleep(60_000);
      ok(runCount >= 8 && runCount <= 80, `${runCount} runs`);
      member.network = store;
      await until(async () => await db.count({ prefix: "jobs/" }) === 0);
      equal(await db.count({ prefix: "receipt/" }), 4);
      equal(await db.get("receipt/thrown"), 1);
    }));
}

Deno.test("a refused job does not stop others, and a handler's own failures still count", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    const queue = member.db.queue<string>("jobs", { attempts: 1 });
    for (const value of ["full", "invalid", "hopeless", "free"]) await queue.add(value);
    await member.db.set("invalid/1", "text");
    member.network = refusing(store, "full/", quota);
    await using _worker = queue.work(async ({ value, release }) => {
      if (value === "hopeless") release({ dead: true });
      await member.db.add(value === "hopeless" ? "full/1" : `${value}/1`, 1);
    }, { onError() {} });
    await until(async () => await member.db.get("free/1") === 1);
    deepEqual((await queue.dead.peek()).map(({ value }) => value), ["invalid", "hopeless"]);
  }));

for (const outcome of ["aborted", "finished"]) {
  Deno.test(`an outage longer than the lease costs a job no attempt (${outcome})`, () =>
    inVirtualWorld(async ({ join, store }) => {
      const member = join();
      const queue = member.db.queue("jobs", { attempts: 1 });
      await queue.add("a");
      const seen: number[] = [];
      await using _worker = queue.work(async (job) => {
        if (seen.push(job.tries) > 1) return;
        member.network = unreachable;
        if (outcome === "aborted") await sleep(60_000, job.signal);
      }, { concurrency: 2, lease: "3s", onError() {} });
      await sleep(45_000);
      member.network = store;
      await until(async () => await member.db.count({}) === 0);
      deepEqual(seen, outcome === "aborted" ? [1, 1] : [1]);
    }));
}
