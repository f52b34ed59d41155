import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { AnkyloError } from "../../client/mod.ts";
import { sleep } from "../../client/time.ts";
import { abortOf, inVirtualWorld, unreachable } from "./virtual_world.ts";

async function until(isSo: () => boolean | Promise<boolean>): Promise<void> {
  for (let count = 0; !await isSo(); count++) {
    ok(count < 1_000, "it never happens");
    await sleep(100);
  }
}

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
    deepEqual([seen, errors.sort()], [["a", "b"], ["unavailable", "unknown"]]);
  }));

Deno.test("a stop finishes the running jobs and takes no others, and its grace aborts them", () =>
  inVirtualWorld(async ({ join }) => {
    const queue = join().db.queue<number>("jobs");
    await Promise.all([1_000, 3_600_000, 1].map((value) => queue.add(value)));
    const worker = queue.work(({ value, signal }) => sleep(value, signal), {
      concurrency: 2,
      onError() {},
    });
    await sleep(100);
    await worker.stop({ grace: "5s" });
    deepEqual((await queue.peek()).map(({ value, tries, reason }) => [value, tries, reason]), [
      [1, 0, undefined],
      [3_600_000, 1, "The worker is stopping"],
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
