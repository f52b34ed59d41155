import { deepEqual, equal, ok } from "node:assert/strict";
import type { AnkyloError, Queue } from "../../../client/mod.ts";
import { sleep } from "../../../client/core/time.ts";
import { numbersTo } from "../../support/share.ts";
import { inVirtualWorld, unreachable, until } from "../virtual_world.ts";

const hasAcks = (url: unknown): boolean => String(url).includes("ack=");

function fill(queue: Queue<number>, count: number): Promise<unknown> {
  return Promise.all(numbersTo(count).map((value) => queue.add(value, { attempts: 1 })));
}

for (const [workerCount, requestCountMax] of [[1, 202], [20, 40]]) {
  Deno.test(`${workerCount} workers run 200 jobs in at most ${requestCountMax} requests`, () =>
    inVirtualWorld(async ({ join }) => {
      const [{ db, asked }, other] = [join(), join().db];
      await fill(other.queue("jobs"), 200);
      const seen = numbersTo(workerCount).map((): number[] => []);
      const workers = seen.map((own) =>
        db.queue<number>("jobs").work(({ value }) => own.push(value))
      );
      await until(async () => await other.count({}) === 0);
      await Promise.all(workers.map((worker) => worker.stop()));
      deepEqual(seen.flat().sort((a, b) => a - b), numbersTo(200));
      ok(seen.every(({ length }) => length > 0));
      ok(asked.length <= requestCountMax, `${asked.length} requests`);
    }));
}

Deno.test("idle workers share their long polls, and keep their own queue, lease and concurrency", () =>
  inVirtualWorld(async ({ join }) => {
    const { db, asked } = join();
    const runCounts = numbersTo(12).map(() => 0);
    const workers = runCounts.map((_, at) =>
      db.queue(at === 0 ? "other" : "jobs").work(({ signal }) => {
        runCounts[at]++;
        return sleep(60_000, signal);
      }, { concurrency: at + 1, lease: at === 1 ? "1h" : "30s" })
    );
    await sleep(9_500);
    ok(asked.length <= 50, `${asked.length} requests`);
    await fill(db.queue("jobs"), 100);
    await sleep(500);
    deepEqual(runCounts, [0, ...numbersTo(12).slice(1)]);
    ok(asked.every(({ url }) => !url.includes("for=1h") || url.endsWith("limit=2")));
    await Promise.all(workers.map((worker) => worker.stop({ grace: "1ms" })));
  }));

Deno.test("a worker does not wait for the slow takes of others", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    const queue = member.db.queue<number>("jobs");
    await fill(queue, 5);
    member.network = (url, init) => sleep(3_000).then(() => store(url, init));
    const workers = numbersTo(5).map(() => queue.work(() => {}));
    await sleep(100);
    member.network = store;
    workers.push(queue.work(() => {}));
    await sleep(100);
    deepEqual(await queue.peek(), []);
    await Promise.all(workers.map((worker) => worker.stop()));
  }));

Deno.test("a shared take stays within the server's limits", () =>
  inVirtualWorld(async ({ join }) => {
    const { db, asked } = join();
    const workers = numbersTo(5).map(() => db.queue("jobs").work(() => {}, { concurrency: 600 }));
    await sleep(1_500);
    await fill(db.queue("jobs"), 150);
    await until(async () => await db.count({}) === 0);
    await Promise.all(workers.flatMap((worker) => [worker.stop(), worker.done]));
    ok(asked.every(({ url }) => url.split("%2C").length <= 100));
  }));

for (const cause of ["stop", "abort", "stop in an outage", "refusal", "endless handler"]) {
  // Guarantee: QUE-9
  Deno.test(`a worker is unaffected by the others' ${cause}`, () =>
    inVirtualWorld(async ({ join, store }) => {
      for (const survivor of numbersTo(4)) {
        const member = join();
        const queue = member.db.queue<number>(`jobs${survivor}`);
        const aborter = new AbortController();
        const [tries, errors]: unknown[][] = [[], []];
        let otherCount = 0;
        const workers = numbersTo(4).map((number) =>
          number === survivor
            ? queue.work((job) => tries.push(job.tries), { onError: (error) => errors.push(error) })
            : queue.work(async ({ signal }) => {
              if (cause === "refusal") await member.db.set("full", 1, { timeout: "10ms" });
              otherCount++;
              if (cause === "endless handler") await sleep(1e6, signal);
            }, { signal: aborter.signal, onError() {} })
        );
        const [own] = workers.splice(survivor - 1, 1);
        if (cause === "stop in an outage") member.network = unreachable;
        await sleep(1_500);
        if (cause === "abort") aborter.abort();
        const stops = cause.startsWith("stop") ? workers.map((worker) => worker.stop()) : [];
        if (cause === "stop in an outage") await Promise.all(stops);
        const full = { code: "disk_full", status: 507, retryable: true };
        member.network = async (url, init) =>
          `${init?.body}`.includes('"full"') ? Response.json(full, full) : await store(url, init);
        await Promise.all(numbersTo(10).map((value) => queue.add(value, { attempts: 2 })));
        await sleep(400);
        ok(tries.length >= 7, `${tries.length} jobs`);
        // They might receive the jobs that they have released again and again.
        if (cause === "refusal") aborter.abort();
        await until(() => tries.length + otherCount === 10);
        deepEqual([new Set(tries), errors], [new Set([1]), []]);
        aborter.abort();
        await Promise.all([own.stop(), ...workers.map(({ done }) => done)]);
      }
    }));
}

const respond = (status: number, body: object): typeof fetch => () =>
  Promise.resolve(Response.json(body, { status }));

const faults: Record<string, typeof fetch> = {
  "a proxy that rejects it": respond(414, {}),
  "a full quota": respond(507, { code: "quota_exceeded" }),
  "a failed acknowledgment": respond(200, { acks: [{ status: 503 }], items: [] }),
  "a broken connection": unreachable,
  "a silent node": (_, init) => sleep(1e6, init?.signal ?? undefined) as Promise<never>,
};

for (const [fault, network] of Object.entries(faults)) {
  Deno.test(`jobs are acknowledged separately if their take meets ${fault}`, () =>
    inVirtualWorld(async ({ join, store }) => {
      const member = join();
      member.network = (url, init) => (hasAcks(url) ? network : store)(url, init);
      const queue = member.db.queue<number>("jobs");
      await fill(queue, 4);
      const seen: unknown[] = [];
      await using _worker = queue.work(({ value }) => seen.push(value), {
        lease: "1s",
        onError: (error) => seen.push(error),
      });
      await until(async () => (await queue.peek()).length === 0);
      deepEqual([seen, await member.db.count({})], [[1, 2, 3, 4], 0]);
      equal(
        member.asked.filter(({ url }) => hasAcks(url)).length,
        /proxy/.test(fault) ? 1 : 4,
      );
    }));
}

Deno.test("only the worker whose job was cancelled hears that its acknowledgment failed", () =>
  inVirtualWorld(async ({ join }) => {
    const queue = join().db.queue<number>("jobs");
    for (const value of numbersTo(3)) await queue.add(value, { jobId: `job${value}` });
    const errors: unknown[] = [];
    const cancelled = sleep(100).then(() => queue.cancel("job2"));
    const workers = numbersTo(3).map(() =>
      queue.work(() => cancelled, {
        onError: (error, job) => errors.push([(error as AnkyloError).code, job?.value]),
      })
    );
    await sleep(200);
    deepEqual([errors, await queue.peek()], [[["gone", 2]], []]);
    await Promise.all(workers.map((worker) => worker.stop()));
  }));

Deno.test("idle workers take turns, so one that always fails does not receive every job", () =>
  inVirtualWorld(async ({ join }) => {
    const queue = join().db.queue<number>("jobs");
    const seen = new Set<number>();
    const workers = numbersTo(6).map((number) =>
      queue.work(() => {
        seen.add(number);
        throw new Error("Misconfigured");
      }, { concurrency: 4, onError() {} })
    );
    for (const _ of numbersTo(40)) await sleep(170).then(() => fill(queue, 1));
    await Promise.all(workers.map((worker) => worker.stop()));
    deepEqual([...seen].sort(), numbersTo(6));
  }));

Deno.test("a worker retries its own lost take before that of a worker that has stopped", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    const queue = member.db.queue<number>("jobs");
    await fill(queue, 1);
    await using _worker = queue.work(() => sleep(100));
    await sleep(50);
    const series: unknown[] = [];
    member.network = async (url, init) => {
      const tag = /take=([^.]+)/.exec(new Headers(init?.headers).get("prefer") ?? "");
      if (tag === null || series.push(tag[1]) > 2) return await store(url, init);
      await sleep(200);
      return await unreachable(url, init);
    };
    await Promise.all([queue.work(() => {}).stop(), sleep(2_000)]);
    const [stopped, own, ...retried] = series;
    deepEqual(retried.slice(0, 2), [own, stopped]);
  }));

const failedAck = (status: number, code: string): typeof fetch =>
  respond(200, { acks: [{ status, code }], items: [] });

const reports: [string, typeof fetch, string[]][] = [
  ["overload", respond(429, { code: "overloaded" }), ["not_found"]],
  ["a full quota", faults["a full quota"], ["not_found"]],
  ["a refused acknowledgment", failedAck(503, "no_leader"), ["not_found"]],
  ["an acknowledgment in doubt", failedAck(504, "outcome_unknown"), []],
  ["a restore", respond(410, { code: "lost", header: "Ankylo-Session" }), ["lost", "not_found"]],
];

for (const [fault, network, expected] of reports) {
  Deno.test(`the worker of a cancelled job reports what is certain after ${fault}`, () =>
    inVirtualWorld(async ({ join, store }) => {
      const member = join();
      member.network = (url, init) => (hasAcks(url) ? network : store)(url, init);
      const queue = member.db.queue<number>("jobs");
      await fill(queue, 1);
      const codes: unknown[] = [];
      await using _worker = queue.work(({ jobId }) => queue.cancel(jobId), {
        onError: (error) => codes.push((error as AnkyloError).problem?.code),
      });
      await sleep(500);
      deepEqual(codes.sort(), expected);
    }));
}
