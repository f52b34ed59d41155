import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { getEventListeners } from "node:events";
import type { AnkyloError, Job } from "../../../client/mod.ts";
import { sleep } from "../../../client/core/time.ts";
import { abortOf, inVirtualWorld, unreachable, until } from "../virtual_world.ts";

Deno.test("a worker runs up to its concurrency, and extends jobs that outlast their lease", () =>
  inVirtualWorld(async ({ join }) => {
    const { db } = join();
    const queue = db.queue<number>("jobs", { attempts: 1 });
    await Promise.all([1, 2, 3, 4, 5].map((value) => queue.add(value)));
    const started: number[] = [];
    let [runningCount, peakCount] = [0, 0];
    await using _worker = queue.work(async ({ value, signal }) => {
      started.push(value);
      peakCount = Math.max(peakCount, ++runningCount);
      await sleep(4_000, signal);
      runningCount--;
    }, { concurrency: 3, lease: "1s" });
    await until(async () => await db.count({}) === 0);
    deepEqual([started, peakCount], [[1, 2, 3, 4, 5], 3]);
  }));

Deno.test("a handler that throws or releases fails its attempt with a reason", () =>
  inVirtualWorld(async ({ join }) => {
    const queue = join().db.queue("jobs", { attempts: 9, backoff: "1s" });
    await queue.add("a");
    const seen: unknown[] = [];
    const errors: unknown[] = [];
    await using _worker = queue.work(({ tries, reason, release }) => {
      seen.push([tries, reason, performance.now() >= 1_000]);
      if (tries === 1) throw new Error("busy");
      release({ dead: true, reason: "hopeless" });
    }, { onError: (error, job) => errors.push([String(error), job?.value]) });
    await until(async () => (await queue.stats()).dead === 1);
    deepEqual(seen, [[1, undefined, false], [2, "busy", true]]);
    deepEqual([errors, (await queue.dead.peek())[0].reason], [[["Error: busy", "a"]], "hopeless"]);
  }));

// Guarantee: REQ-5
Deno.test("a partitioned worker's signal aborts before the redelivery, and it resumes after the outage", () =>
  inVirtualWorld(async ({ join, store }) => {
    const [member, other] = [join(), join().db.queue("jobs")];
    await other.add("a", { backoff: "0s" });
    const seen: unknown[] = [];
    const errors: string[] = [];
    let lostAtMs = Infinity;
    await using _worker = member.db.queue("jobs").work(async ({ value, signal }) => {
      seen.push(value);
      if (value !== "a") return;
      member.network = unreachable;
      lostAtMs = await abortOf(signal);
    }, { lease: "3s", onError: (error) => errors.push((error as AnkyloError).code) });
    await until(() => seen.length > 0);
    equal((await other.take({ wait: "1m", lease: "1h" }))?.tries, 2);
    ok(lostAtMs < performance.now());
    await sleep(40_000);
    member.network = store;
    await other.add("b");
    await until(() => seen.length > 1);
    deepEqual([seen, errors.sort()], [["a", "b"], ["unavailable", "unavailable"]]);
  }));

Deno.test("a stop finishes the running jobs and takes no others, and its grace aborts them", () =>
  inVirtualWorld(async ({ join }) => {
    const queue = join().db.queue<number>("jobs");
    await Promise.all([1_000, 3_600_000, 1].map((value) => queue.add(value)));
    const worker = queue.work(({ value, signal }) => sleep(value, signal), { concurrency: 2 });
    await sleep(100);
    await worker.stop({ grace: "5s" });
    deepEqual((await queue.peek()).map(({ value, tries, reason }) => [value, tries, reason]), [
      [1, 0, undefined],
      [3_600_000, 0, undefined],
    ]);
  }));

Deno.test("an item that arrives while a worker stops is processed, not stranded", () =>
  inVirtualWorld(async ({ join }) => {
    const { db } = join();
    const seen: unknown[] = [];
    const worker = db.queue("jobs").work(({ value }) => seen.push(value));
    await sleep(100);
    const stopped = worker.stop();
    await db.queue("jobs").add("a");
    await stopped;
    deepEqual([seen, await db.count({})], [["a"], 0]);
  }));

Deno.test("a worker ends with its client, during an outage, and without permission", () =>
  inVirtualWorld(async ({ join }) => {
    const [closed, cut, denied] = [join(), join(), join()];
    cut.network = unreachable;
    denied.network = () => Promise.resolve(Response.json({ code: "forbidden" }, { status: 403 }));
    const workers = [closed, cut, denied]
      .map(({ db }) => db.queue("jobs").work(() => {}, { onError() {} }));
    await sleep(500);
    await closed.db[Symbol.asyncDispose]();
    await Promise.all([workers[0].done, workers[1].stop()]);
    await rejects(workers[2].done, { code: "denied" });
    ok(performance.now() < 2_000);
  }));

Deno.test("an item that arrives after a worker's abort is neither dead nor delayed", () =>
  inVirtualWorld(async ({ join }) => {
    for (const attempts of [1, 2]) {
      const queue = join().db.queue(`jobs${attempts}`, { attempts, backoff: "1h" });
      const aborter = new AbortController();
      const seen: unknown[] = [];
      const { done } = queue.work(({ value }) => seen.push(value), {
        signal: aborter.signal,
        onError() {},
      });
      await sleep(100);
      aborter.abort();
      await queue.add("a");
      await done;
      deepEqual([seen, (await queue.take())?.value], [[], "a"]);
    }
  }));

const endings: Record<string, (job: Job) => unknown> = {
  returns: ({ signal }) => abortOf(signal),
  throws: ({ signal }) => sleep(60_000, signal),
  "gives up": ({ signal, release }) => abortOf(signal).then(() => release({ dead: true })),
  "ignores the signal": () => sleep(60_000),
};

for (const [ending, handler] of Object.entries(endings)) {
  Deno.test(`an aborted job keeps its attempt if its handler ${ending}`, () =>
    inVirtualWorld(async ({ join }) => {
      for (const cause of ["grace", "signal", "close"]) {
        const [{ db, asked }, other] = [join(), join().db.queue(cause)];
        await other.add("a", { attempts: 1, backoff: "1h" });
        const aborter = new AbortController();
        const errors: unknown[] = [];
        const worker = db.queue(cause).work(handler, {
          concurrency: 2,
          signal: aborter.signal,
          onError: (error) => errors.push(error),
        });
        await sleep(100);
        const startMs = performance.now();
        if (cause === "signal") aborter.abort();
        await (cause === "close" ? db[Symbol.asyncDispose]() : worker.stop({ grace: "200ms" }));
        ok(performance.now() - startMs < 1_200);
        const requestCount = asked.length;
        equal((await other.take({ lease: "1h" }))?.tries, 1);
        await worker.done;
        deepEqual([errors, asked.length, (await other.stats()).leased], [[], requestCount, 1]);
      }
    }));
}

Deno.test("a stop returns on time during an outage, and releases the job after it", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    const queue = member.db.queue("jobs");
    await queue.add("a");
    const worker = queue.work(() => sleep(60_000));
    await sleep(9_000);
    member.network = unreachable;
    await worker.stop({ grace: "2s" });
    await worker[Symbol.asyncDispose]();
    ok(performance.now() < 12_000);
    member.network = store;
    equal((await queue.take({ wait: "2s" }))?.tries, 1);
    await worker.done;
    ok(performance.now() >= 60_000);
  }));

Deno.test("a handler that returns because its lease was not extended is not acknowledged", () =>
  inVirtualWorld(async ({ join, store }) => {
    for (const readsSignal of [true, false]) {
      const member = join();
      const queue = member.db.queue(`jobs-${readsSignal}`, { backoff: "1h" });
      await queue.add("a");
      const worker = queue.work(async (job) => {
        member.network = unreachable;
        await (readsSignal ? abortOf(job.signal) : sleep(2_800));
        member.network = store;
      }, { lease: "3s", onError() {} });
      await sleep(100);
      await worker.stop();
      equal((await queue.stats()).delayed, readsSignal ? 1 : 0);
    }
  }));

Deno.test("workers that share a signal add one listener to it", () =>
  inVirtualWorld(async ({ join }) => {
    const queue = join().db.queue("jobs");
    const aborter = new AbortController();
    const { signal } = aborter;
    const workers = Array.from({ length: 12 }, () => queue.work(() => {}, { signal }));
    equal(getEventListeners(signal, "abort").length, 1);
    aborter.abort();
    await Promise.all(workers.map(({ done }) => done));
  }));
