import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { sleep } from "../../../client/core/time.ts";
import type { AnkyloError, Client } from "../../../client/mod.ts";
import { inVirtualWorld, type Member, until } from "../virtual_world.ts";

type Call = (db: Client, number: number) => Promise<unknown>;
interface Traffic {
  inFlightCount: number;
  peakCount: number;
  sentCount: number;
}

const commit: Call = (db, number) => db.atomic().set(`bulk/${number}`, number).commit();
const times = <Result>(length: number, call: (number: number) => Result): Result[] =>
  Array.from({ length }, (_, number) => call(number));
const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(() => "ok", (error: AnkyloError) => error.code);

/** Delays the requests whose URL or body matches, and counts them. */
function delay(member: Member, delayMs: number, pattern = /./): Traffic {
  const traffic = { inFlightCount: 0, peakCount: 0, sentCount: 0 };
  const { network } = member;
  member.network = async (url, init) => {
    if (!pattern.test(`${url} ${init?.body}`)) return await network(url, init);
    traffic.sentCount++;
    traffic.peakCount = Math.max(traffic.peakCount, ++traffic.inFlightCount);
    await sleep(delayMs, init?.signal ?? undefined).finally(() => traffic.inFlightCount--);
    return await network(url, init);
  };
  return traffic;
}

const calls: Record<string, Call> = {
  commits: commit,
  counts: (db, number) => db.count({ prefix: `${number}/` }),
  "jobs for different queues": (db, number) => db.queue(`q${number}`).addJob(number),
  "takes that do not wait": (db) => db.queue("empty").take(),
  "lease grants": (db) => db.lease("1m"),
};

for (const [name, call] of Object.entries(calls)) {
  Deno.test(`concurrent ${name} have at most 128 requests in flight`, () =>
    inVirtualWorld(async ({ join }) => {
      const member = join();
      const traffic = delay(member, 10);
      await Promise.all(times(400, (number) => call(member.db, number)));
      deepEqual([traffic.peakCount, traffic.sentCount], [128, 400]);
    }));
}

Deno.test("the renewals of many locks have at most 128 requests in flight", () =>
  inVirtualWorld(async ({ join }) => {
    const member = join();
    const traffic = delay(member, 100, /v1\/txn/);
    const hold = () => until(() => traffic.sentCount >= 300);
    await Promise.all(times(300, (at) => member.db.lock(`lock/${at}`, hold, { lease: "3s" })));
    equal(traffic.peakCount, 128);
  }));

Deno.test("a queued call ends with its signal or as unavailable, and is never sent", () =>
  inVirtualWorld(async ({ join }) => {
    const member = join();
    const traffic = delay(member, 800);
    const first = times(128, (number) => commit(member.db, number));
    const stopping = new AbortController();
    const late = (options: object) => member.db.atomic().set("late", 1).commit(options);
    const aborted = rejects(late({ signal: stopping.signal }), /stopped/);
    // The second would have 50 ms left when its turn comes.
    const expired = ["100ms", "850ms"].map((timeout) => outcomeOf(late({ timeout })));
    await sleep(10);
    stopping.abort(new Error("stopped"));
    await aborted;
    equal(traffic.inFlightCount, 128);
    deepEqual(await Promise.all(expired), ["unavailable", "unavailable"]);
    await Promise.all(first);
    equal(traffic.sentCount, 128);
    await Promise.all(times(200, (number) => commit(member.db, number)));
    deepEqual([traffic.peakCount, await member.db.get("late")], [128, undefined]);
  }));

Deno.test("commits above the server's capacity succeed or are unsent", () =>
  inVirtualWorld(async ({ join }) => {
    const member = join();
    const traffic = delay(member, 800);
    const outcomes = await Promise.all(times(2_000, (at) => outcomeOf(commit(member.db, at))));
    deepEqual(new Set(outcomes), new Set(["ok", "unavailable"]));
    equal(outcomes.filter((one) => one === "ok").length, traffic.sentCount);
  }));

Deno.test("gets, watches, takes, renewals and acknowledgments do not wait behind commits", () =>
  inVirtualWorld(async ({ join }) => {
    const member = join();
    const { db } = member;
    const lease = await db.lease("1s");
    const locked = db.lock("lock", ({ signal }) => sleep(5_000, signal), { lease: "1s" });
    await db.queue("jobs").addJob(1);
    const traffic = delay(member, 900, /bulk\//);
    const bulk = Promise.all(times(800, (number) => commit(db, number)));
    await until(() => traffic.inFlightCount === 128);
    await db.set("key", 1);
    equal(await db.get("key"), 1);
    for await (const _ of db.watch({ prefix: "key" }, { initial: true })) break;
    const job = await db.queue("jobs").take({ wait: "1s" });
    ok(job);
    await db.atomic().ack(job).commit();
    equal(traffic.sentCount, 128);
    await Promise.all([bulk, locked]);
    equal(lease.signal.aborted, false);
  }));

Deno.test("watches and long polls leave their places to other calls", () =>
  inVirtualWorld(async ({ join }) => {
    const member = join();
    const traffic = delay(member, 900, /watch|wait=/);
    const takes = times(150, (number) => member.db.queue(`q${number}`).take({ wait: "1s" }));
    const mirrors = times(150, (number) => member.db.mirror({ prefix: `${number}/` }));
    await sleep(10);
    await Promise.all([commit(member.db, 0), member.db.queue("other").take()]);
    equal(traffic.inFlightCount, 300);
    await Promise.all([...takes, ...mirrors.map(async (mirror) => (await mirror).close())]);
  }));

Deno.test("commits that wait for a shard let others pass, up to a limit", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    const waiting = new Set<unknown>();
    const problem = { code: "no_leader", retryable: true };
    member.network = async (url, init) => {
      if (!`${init?.body}`.includes("bulk/")) return await store(url, init);
      waiting.add(init?.body);
      await sleep(900);
      return Response.json(problem, { status: 503 });
    };
    const stuck = times(300, (number) => outcomeOf(commit(member.db, number)));
    await member.db.atomic().set("other", 1).commit({ timeout: "3s" });
    stuck.push(...times(500, (number) => outcomeOf(commit(member.db, 300 + number))));
    await sleep(6_000);
    equal(waiting.size, 128 + 512);
    member.network = store;
    await Promise.all(stuck);
  }));
