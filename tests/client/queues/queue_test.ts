import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { z } from "zod";
import { memory } from "../../../client/memory.ts";
import { type Client, connect, keys, type Queue } from "../../../client/mod.ts";
import { withApp } from "../../support/server/real_node.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { patient, recorded } from "../stand_ins.ts";

/** Runs a test against a node with two shards and the in-memory database. Every third response is lost. */
function testBoth(name: string, test: (db: Client) => Promise<void>): void {
  const run = async (inner: typeof globalThis.fetch) => {
    let count = 0;
    const { fetch } = recorded(async (input, init) => {
      const answer = await inner(input, init);
      // A lost take waits for its lease.
      if (/\/take\?/.test(String(input)) || ++count % 3 > 0) return answer;
      await answer.body?.cancel();
      throw new TypeError("The connection closed");
    });
    await using db = connect("http://127.0.0.1", { fetch, ...patient });
    await test(db);
  };
  Deno.test(`${name}, in memory`, () => run(memory()));
  Deno.test(`${name}, on a node`, () =>
    withApp(
      new MemoryDisk(),
      (app) => run(async (input, init) => await app.fetch(new Request(input, init))),
      2,
    ));
}

async function depthOf(queue: Queue<unknown, never>): Promise<number[]> {
  const { ready, delayed, leased, dead } = await queue.stats();
  return [ready, delayed, leased, dead];
}

testBoth("a queue delivers concurrent additions once and in order", async (db) => {
  const queue = db.queue("my jobs/take");
  const values = [new Uint8Array([0, 255]), "text", ...Array(280).keys()];
  const ids = await Promise.all(values.map((value) => queue.add(value)));
  deepEqual((await queue.peek({ limit: 2 })).map(({ id }) => id), ids.slice(0, 2));
  const items = await queue.take({ limit: 1_000 });
  deepEqual(items.map(({ value }) => value), values);
  ok((await Promise.all(items.map((item) => queue.ack(item)))).every(Boolean));
  deepEqual(
    [await queue.ack(items[0]), await queue.take(), await db.count({})],
    [false, undefined, 0],
  );
});

testBoth("an option that is false has no effect", async (db) => {
  equal((await db.queue("q").addJob(1, { replace: false })).added, true);
  await db.set("a", { n: 1 }, { ttl: "1h", keepTtl: false });
  await db.merge("a", { n: 2 }, { upsert: false, where: ["n=1"], orAbsent: false });
  deepEqual(await db.get("a"), { n: 2 });
});

testBoth("results under the IDs of a job are no jobs", async (db) => {
  const queue = db.queue("jobs");
  await db.set(`jobs/${await queue.add("first")}`, "edited");
  const [item] = await queue.take({ limit: 1 });
  await db.set(`paid/${item.id}`, new Uint8Array(1));
  await db.atomic().add(`paid/${item.jobId}`).set(`jobs/${item.jobId}`, item.value).ack(item)
    .commit();
  deepEqual([await depthOf(queue), await queue.take()], [[0, 0, 0, 0], undefined]);
  for (const one of [queue, db.queue("paid")]) equal(await one.purge({ state: "waiting" }), 0);
  deepEqual([await db.count({}), await db.get(`jobs/${item.jobId}`)], [3, "edited"]);
});

testBoth("a result under either ID of a finished job is never delivered", async (db) => {
  const queue = db.queue("jobs");
  await queue.add("work");
  const [item] = await queue.take({ limit: 1 });
  await queue.ack(item);
  for (const key of [`jobs/${item.jobId}`, `jobs/${item.id}`]) {
    for (const _ of ["first", "again"]) {
      await db.set(key, "done");
      deepEqual(await depthOf(queue), [0, 0, 0, 0]);
      await db.delete(key);
    }
  }
});

testBoth("a job is due at a date, or after months", async (db) => {
  const queue = db.queue("jobs");
  const due = new Date(Date.now() + 400 * 86_400_000);
  const dueOf = async (jobId: string): Promise<unknown> => (await queue.job(jobId))?.due;
  for (const given of [due, due.toISOString(), due]) {
    deepEqual(await dueOf((await queue.addJob(1, { due: given })).jobId), due);
  }
  await queue.add(1, { delay: "400d" });
  await queue.add("first", { jobId: "a" });
  await queue.add("overdue", { due: "2020-01-01T01:00:00+01:00" });
  const items = await queue.take({ limit: 9 });
  deepEqual(items.map(({ value }) => value), ["first", "overdue"]);
  await db.atomic().enqueue(queue, 2, { jobId: "a", replace: true, due }).commit();
  await queue.ack(items[0]);
  await queue.release(items[1], { delay: "400d" });
  for (
    const given of [
      new Date(NaN),
      "2030-01-01",
      "2030-01-01T08:00",
      "2030-02-30T08:00Z",
      "2999-01-01T08:00Z",
      5,
      null,
    ]
  ) {
    await rejects(queue.add(1, { due: given as Date }), { code: "invalid" });
  }
  await rejects(queue.add(1, { due, delay: "1s" }), { code: "invalid" });
  deepEqual(await depthOf(queue), [0, 6, 0, 0]);
});

testBoth("jobs that are moved by key are delivered by each queue that gets them", async (db) => {
  const ids = [await db.queue("slow").add(1), await db.queue("slow").add(2)];
  for await (const { key, value } of db.list({ prefix: "slow/" })) {
    await db.atomic().delete(key).set(key.replace("slow/", "fast/"), value).commit();
    await db.set(key.replace("slow/", "audit/"), value);
  }
  for (const name of ["fast", "audit"]) {
    const queue = db.queue(name);
    deepEqual(await depthOf(queue), [2, 0, 0, 0]);
    const items = await queue.take({ limit: 9 });
    deepEqual(items.map(({ jobId, value }) => [jobId, value]), [[ids[0], 1], [ids[1], 2]]);
    deepEqual(await depthOf(queue), [0, 0, 2, 0]);
    for (const item of items) await db.atomic().ack(item).commit();
    await db.set(`${name}/${ids[0]}`, "a result");
    await db.set(`${name}/${ids[1]}`, 2);
    deepEqual((await queue.take({ limit: 9 })).map(({ value }) => value), [2]);
  }
});

testBoth("an item is extended, released, dead-lettered and redriven", async (db) => {
  const queue = db.queue<string>("jobs", { attempts: 2, backoff: ["0s"] });
  await queue.add("a");
  await queue.add("later", { delay: "1h" });
  for (const tries of [1, 2]) {
    const [item] = await queue.take({ limit: 5, lease: "1m" });
    deepEqual([item.value, item.tries, item.reason], ["a", tries, [undefined, "no 1"][tries - 1]]);
    const { id, until } = item;
    equal(await queue.extend(item, "1h"), item.id);
    ok(item.until > until);
    await rejects(queue.extend(id), { code: "gone" });
    equal(await queue.release(id), false);
    deepEqual([await depthOf(queue), await queue.dead.peek()], [[0, 1, 1, 0], []]);
    equal(await queue.release(item, { reason: `no ${tries}` }), true);
  }
  deepEqual(await depthOf(queue), [0, 1, 0, 1]);
  const [dead] = await queue.dead.peek();
  deepEqual([dead.value, dead.reason, dead.tries], ["a", "no 2", 2]);
  deepEqual([await queue.redrive({ id: dead.id }), await queue.redrive({ id: dead.id })], [1, 0]);
  const again = await queue.take();
  deepEqual([again?.tries, again?.reason], [1, undefined]);
  await queue.release(again ?? "", { dead: true });
  deepEqual([await queue.redrive(), await depthOf(queue)], [1, [1, 1, 0, 0]]);
});

testBoth("enqueue commits with its transaction, and uses the defaults of a queue", async (db) => {
  const queue = db.queue<number>("jobs", { attempts: 1 });
  const order = () => db.atomic().check("order", null).enqueue(queue, 1).set("order", 1).commit();
  await order();
  await rejects(order(), { code: "conflict" });
  await db.transaction(async (tx) =>
    void tx.enqueue("jobs", await tx.get("order"), { delay: "1h" })
  );
  deepEqual(await depthOf(queue), [1, 1, 0, 0]);
  await queue.release(await queue.take() ?? "");
  deepEqual(await depthOf(queue), [0, 1, 0, 1]);
});

testBoth("a schema checks what is added, and a take releases what fails it", async (db) => {
  const queue = db.queue(keys("queue/", z.number())("n"));
  const bad = "x" as unknown as number;
  const results = await Promise.allSettled([
    queue.add(bad),
    queue.add(1),
    queue.add(2, { attempts: 0 }),
  ]);
  deepEqual(results.map(({ status }) => status), ["rejected", "fulfilled", "rejected"]);
  await rejects(db.atomic().enqueue(queue, bad).commit(), { code: "invalid" });
  await db.queue("queue/n").add(bad, { attempts: 1 });
  deepEqual((await queue.take({ limit: 5 })).map(({ value }) => value), [1]);
  ok((await queue.dead.peek())[0].reason?.includes("number"));
});

testBoth("a job ID is added once while it is live, and is kept by retries", async (db) => {
  const queue = db.queue<number>("jobs", { attempts: 2, backoff: "0s" });
  const jobId = "order/7 ü?";
  const [generated, ...all] = await Promise.all([
    queue.addJob(0, { delay: "1h" }),
    ...[1, 2, 3].map((value) => queue.addJob(value, { jobId })),
  ]);
  deepEqual(generated, { id: generated.id, jobId: generated.id, added: true });
  deepEqual(all, [true, false, false].map((added) => ({ id: all[0].id, jobId, added })));
  deepEqual((await queue.peek()).map((one) => one.jobId), [jobId, generated.id]);
  equal((await queue.job(generated.jobId))?.state, "delayed");
  for (const tries of [1, 2]) {
    equal((await queue.job(jobId))?.state, "ready");
    const [item] = await queue.take({ limit: 1 });
    deepEqual([item.jobId, item.value, item.tries], [jobId, 1, tries]);
    const { jobs } = await db.atomic().enqueue(queue, 4, { jobId }).execute();
    deepEqual([jobs?.[0].added, (await queue.job(jobId))?.state], [false, "running"]);
    await queue.release(item, { reason: "no" });
  }
  const dead = await queue.job(jobId);
  deepEqual([dead?.state, dead?.value, dead?.reason, dead?.tries], ["dead", 1, "no", 2]);
  deepEqual([(await queue.addJob(5, { jobId })).added, await queue.redrive()], [true, 0]);
  for (const state of ["ready", "dead", undefined]) equal(await queue.cancel(jobId), state);
  equal(await queue.job(jobId), undefined);
  await rejects(queue.add(6, { jobId: "ü".repeat(65) }), { code: "invalid" });
  await rejects(queue.dead.add(6, { jobId }), { code: "invalid" });
});

testBoth("an acknowledgment commits with its effects, or nothing does", async (db) => {
  const queue = db.queue("jobs");
  await Promise.all(["a", "b"].map((jobId) => queue.add(jobId, { jobId })));
  const [a, b] = await queue.take({ limit: 2 });
  const firstId = a.id;
  await rejects(db.atomic().check("n", "*").ack(a).commit(), { code: "conflict" });
  await queue.extend(a);
  await rejects(db.atomic().add("n").ack(queue, firstId).commit(), { code: "gone" });
  await Promise.all([queue.extend(a), db.atomic().add("n").ack(a).commit()]);
  equal(await queue.cancel("b"), "running");
  for (const item of [a, b]) {
    let runCount = 0;
    const error = await db.transaction((tx) => (runCount++, tx.add("n").ack(item))).catch((e) => e);
    deepEqual(
      [runCount, error.code, error.problem.code, error.problem.failedAcks],
      [1, "gone", "delivery_lost", [1]],
    );
  }
  deepEqual([await db.get("n"), await depthOf(queue)], [1, [0, 0, 0, 0]]);
});

testBoth(
  "a commit can acknowledge a job and enqueue its successor with the same ID",
  async (db) => {
    const queue = db.queue("jobs");
    await queue.add(1, { jobId: "a" });
    const [item] = await queue.take({ limit: 1 });
    const { jobs } = await db.atomic().enqueue(queue, 2, { jobId: "a" }).ack(item).execute();
    deepEqual([jobs?.[0].added, (await queue.job("a"))?.value], [true, 2]);
    await rejects(db.atomic().check("n", "*").ack(item).commit(), { code: "gone" });
  },
);

testBoth("a last attempt survives purges, and an interruption does not count it", async (db) => {
  const queue = db.queue("jobs", { attempts: 1, backoff: "1h" });
  await Promise.all([1, 2, 3, 4, 5].map((value) => queue.add(value)));
  await queue.add(6, { delay: "1h" });
  const [running, ...failed] = await queue.take({ limit: 4 });
  for (const item of failed) await queue.release(item);
  deepEqual([await queue.purge({ limit: 1 }), await depthOf(queue)], [1, [1, 1, 1, 2]]);
  deepEqual([await queue.purge(), await queue.purge({ state: "waiting" })], [2, 2]);
  await db.deleteAll({ prefix: "jobs/dead/" });
  equal(await queue.release(running, { interrupted: true }), true);
  const again = await queue.take();
  deepEqual([again?.jobId, again?.tries], [running.jobId, 1]);
});

Deno.test("a queue refuses bad names and IDs without a request", async () => {
  const { asked, fetch } = recorded();
  await using db = connect("http://test", { fetch });
  for (const name of ["", "/", "a//", "..", "\ud800", undefined]) {
    throws(() => db.queue(name as string), { code: "invalid" });
  }
  await rejects(db.queue("user").ack("1"), { code: "invalid" });
  throws(() => db.queue("jobs").work(() => {}, { concurrency: 0 }), { code: "invalid" });
  for (const jobId of ["", "..", "\ud800", 7, null] as string[]) {
    await rejects(db.queue("jobs").add(1, { jobId }), { code: "invalid" });
    await rejects(db.queue("jobs").cancel(jobId), { code: "invalid" });
  }
  for (const options of ["waiting", { jobId: "a" }]) {
    await rejects(db.queue("jobs").purge(options as object), { code: "invalid" });
  }
  throws(() => db.atomic().ack({ id: "a" } as never), { code: "invalid" });
  equal(asked.length, 0);
});

// Guarantee: QUE-7
testBoth("an enqueue replaces a waiting job, or has a running one run once more", async (db) => {
  const queue = db.queue("jobs", { attempts: 1 });
  const replace = async (value: number, delay?: "1h"): Promise<unknown> =>
    (await queue.addJob(value, { jobId: "a", replace: true, delay })).outcome;
  deepEqual([await replace(1, "1h"), await replace(2)], ["added", "replaced"]);
  await queue.add("later");
  deepEqual(await Promise.all([replace(3), replace(4)]), ["replaced", "replaced"]);
  let [item, later] = await queue.take({ limit: 9, lease: "1h" });
  deepEqual([item.value, await queue.ack(later)], [4, true]);
  const endings = [
    () => queue.ack(item),
    () => queue.release(item),
    () => db.atomic().ack(item).enqueue(queue, "duplicate", { jobId: "a" }).commit(),
    () => queue.extend(item, "1ms"),
  ];
  for (const [at, end] of endings.entries()) {
    deepEqual(
      [await replace(-1), await replace(at), await queue.take()],
      ["rerun", "rerun", undefined],
    );
    deepEqual([(await queue.job("a"))?.rerun, await depthOf(queue)], [true, [0, 0, 1, 0]]);
    ok(await end());
    [item] = await queue.take({ limit: 9, lease: "1h", wait: "1m" });
    deepEqual([item.value, item.tries], [at, 1]);
  }
  await rejects(
    db.atomic().check("absent", { where: [["a", "=", 1]] }).enqueue(queue, 0, {
      jobId: "a",
      replace: true,
    })
      .commit(),
    { code: "conflict" },
  );
  equal((await queue.job("a"))?.rerun, undefined);
  await replace(5, "1h");
  await queue.ack(item);
  deepEqual([await queue.cancel("a"), await db.count({})], ["delayed", 0]);
  await rejects(queue.add(1, { replace: true }), { code: "invalid" });
});

// Guarantee: QUE-8
testBoth("a cancellation can be limited to waiting jobs, and be part of a commit", async (db) => {
  const queue = db.queue("jobs");
  const waiting = { state: "waiting" } as const;
  for (const jobId of ["dead", "running", "ready", "other"]) await queue.add(1, { jobId });
  await queue.release((await queue.take({ limit: 2, lease: "1h" }))[0], { dead: true });
  let runCount = 0;
  const cancel = (jobId: string): Promise<unknown> =>
    db.transaction((tx) => tx.set("cancelled", ++runCount).cancel(queue, jobId, waiting));
  for (const id of ["dead", "running"]) {
    await rejects(queue.cancel(id, waiting), { code: "conflict" });
  }
  for (const id of ["dead", "running", "absent"]) await rejects(cancel(id), { code: "conflict" });
  await rejects(queue.cancel("running", { state: "ready" } as object), { code: "invalid" });
  await rejects(db.atomic().enqueue(queue, 1, { jobId: "b" }).cancel(queue, "b").commit(), {
    code: "invalid",
  });
  deepEqual([await db.get("cancelled"), await depthOf(queue)], [undefined, [2, 0, 1, 1]]);
  await cancel("ready");
  deepEqual([await db.get("cancelled"), await queue.cancel("other", waiting)], [4, "ready"]);
  const { cancelled, jobs, results } = await db.atomic().add("n", 7).cancel("jobs", "dead").cancel(
    queue,
    "absent",
  )
    .cancel(queue, "running").enqueue(queue, 2, { jobId: "running" }).execute();
  deepEqual([cancelled, jobs?.[0].added, results], [["dead", undefined, "running"], true, [7]]);
  deepEqual(await depthOf(queue), [1, 0, 0, 0]);
});
