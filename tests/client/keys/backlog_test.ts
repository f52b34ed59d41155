import { deepEqual, equal, ok } from "node:assert/strict";
import { sleep } from "../../../client/core/time.ts";
import { type AnkyloError, type Client, connect } from "../../../client/mod.ts";
import { virtualTime } from "../stand_ins.ts";

type Call = (db: Client, number: number) => Promise<unknown>;
type Latency = (nowMs: number) => number;
type Load = { perSecond: number; seconds: number; latencyMsAt: Latency };
type Result = { atMs: number; code?: string };

const versionstamp = "1".repeat(20);
const calls: Record<string, Call> = {
  sets: (db, number) => db.set(`key/${number}`, number),
  gets: (db, number) => db.get(`key/${number}`),
  "adds to one key": (db) => db.add("hot"),
  jobs: (db, number) => db.queue("jobs").addJob(number),
};

/** A server that takes `latencyMsAt(now)` for every request, however many calls it has. */
function serverOf(latencyMsAt: Latency): typeof fetch {
  return async (_url, init) => {
    await sleep(latencyMsAt(performance.now()), init?.signal ?? undefined);
    const { operations = [], mutations = [] } = JSON.parse(String(init?.body));
    return Response.json({
      versionstamp,
      results: operations.map(() => ({ status: 200, value: 1, versionstamp })),
      ids: mutations.map(() => "id"),
    });
  };
}

/** Makes calls at a fixed rate without waiting for them. Returns when each ended, and its error code. */
async function offer(call: Call, { perSecond, seconds, latencyMsAt }: Load) {
  using time = virtualTime();
  await using db = connect("http://test", { fetch: serverOf(latencyMsAt), routing: false });
  const ended = (error?: AnkyloError) => ({ atMs: performance.now(), code: error?.code });
  return await time.run((async () => {
    const results: Promise<Result>[] = [];
    for (let tick = 1; tick <= seconds * 20; tick++, await sleep(50)) {
      while (results.length < perSecond * tick / 20) {
        results.push(call(db, results.length).then(() => ended(), ended));
      }
    }
    return await Promise.all(results);
  })());
}

const failuresOf = (results: Result[]) => results.filter(({ code }) => code !== undefined);

for (const [name, call] of Object.entries(calls)) {
  const callsInFlight = name === "adds to one key" ? 64 : 256;

  Deno.test(`${name} above the server's capacity still succeed at that capacity`, async () => {
    const capacity = callsInFlight / 0.8;
    const load = { perSecond: 2 * capacity, seconds: 40, latencyMsAt: () => 800 };
    const late = (await offer(call, load)).filter(({ atMs }) => atMs > 30_000 && atMs <= 40_000);
    const failures = failuresOf(late);
    const rate = (late.length - failures.length) / 10;
    ok(rate > 0.9 * capacity, `${rate} of ${capacity} calls per second`);
    deepEqual(new Set(failures.map(({ code }) => code)), new Set(["unavailable"]));
  });

  Deno.test(`${name} at a low rate keep up with a slow server`, async () => {
    const results = await offer(call, { perSecond: 20, seconds: 60, latencyMsAt: () => 800 });
    equal(failuresOf(results).length, 0);
  });

  Deno.test(`${name} outlast an outage of nearly their whole timeout`, async () => {
    const latencyMsAt = (nowMs: number) => nowMs < 1_000 ? 5 : Math.max(5, 10_700 - nowMs);
    const results = await offer(call, { perSecond: 100, seconds: 15, latencyMsAt });
    equal(failuresOf(results).length, 0);
  });

  Deno.test(`${name} succeed again after an outage that is longer than their timeout`, async () => {
    const latencyMsAt = (nowMs: number) => Math.max(300, 15_000 - nowMs);
    const results = await offer(call, { perSecond: 100, seconds: 40, latencyMsAt });
    const failures = failuresOf(results);
    ok(failures.length > 0);
    equal(failures.filter(({ atMs }) => atMs > 17_000).length, 0);
  });
}
