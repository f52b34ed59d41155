/**
 * Faults that strike one step of a protocol. `failures_test.ts` has those that strike all requests.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { sleep } from "../../client/core/time.ts";
import { inVirtualWorld, type Member, unreachable, until } from "./virtual_world.ts";

/** Replaces the response to a request. `forward` lets the request reach the database. */
type Step = (forward: () => Promise<Response>) => Response | Promise<Response>;

const page = (status: number): Step => () => new Response("Sorry", { status });
const json = (status: number, body: object): Step => () => Response.json(body, { status });
const applied = (step: Step): Step => async (forward) => {
  await (await forward()).body?.cancel();
  return await step(forward);
};
const maintenance = json(200, { message: "Back soon" });

const faults: Record<string, readonly Step[]> = {
  "a 404": [page(404)],
  "a 409": [page(409)],
  "a gateway's own code": [json(404, { code: "no_route", description: "No route" })],
  "a gateway's 200": [maintenance],
  "a lost response and a 404": [applied(page(502)), page(404)],
};

/** Strikes consecutive requests from a position on. Returns a function that tells whether it has. */
function strike(member: Member, steps: readonly Step[], position: number): () => boolean {
  const { network } = member;
  let count = 0;
  member.network = async (url, init) => {
    const forward = () => network(url, init);
    return await (steps[count++ - position] ?? forward)(forward);
  };
  return () => count > position;
}

for (const [name, steps] of Object.entries(faults)) {
  Deno.test(`a lock's waiter and holder outlast ${name} at each step`, async () => {
    // The first two requests find the lock held, and fail like every call.
    for (let position = 2, hasStruck = true; hasStruck; position++) {
      await inVirtualWorld(async ({ join }) => {
        const member = join();
        const isStruck = strike(member, steps, position);
        const first = join().db.lock("l", () => sleep(500));
        await sleep(100);
        await member.db.lock("l", ({ signal }) => sleep(7_000, signal), {
          lease: "6s",
          wait: "1m",
        });
        await first;
        ok(performance.now() < 20_000, `it is stuck after request ${position}`);
        hasStruck = isStruck();
      });
    }
  });

  Deno.test(`a worker outlasts ${name} at each step`, async () => {
    for (let position = 0; position < 8; position++) {
      await inVirtualWorld(async ({ join }) => {
        const [member, { db }] = [join(), join()];
        strike(member, steps, position);
        await db.queue("q").add(1);
        let runCount = 0;
        await using _ = member.db.queue("q").work(async (job) => {
          await sleep(2_500, job.signal);
          if (runCount++ === 0) throw new Error("The first run fails");
          await member.db.atomic().add("done", 1).ack(job).commit();
          equal(await db.get("done"), 1);
        }, { lease: "6s", onError() {} });
        await until(async () => await db.count({ prefix: "q/" }) === 0);
        equal(await db.get("done"), 1, `after request ${position}`);
      });
    }
  });
}

Deno.test("a gateway's 200 is neither a renewal nor a commit", () =>
  inVirtualWorld(async ({ join }) => {
    const member = join();
    await using lease = await member.db.lease("3s");
    await member.db.lock("l", async ({ signal }) => {
      strike(member, Array(1_000).fill(maintenance), 0);
      const aborted = await join().db.lock("l", () => [signal.aborted, lease.signal.aborted]);
      deepEqual(aborted, [true, true]);
    }, { lease: "3s" });
    await rejects(member.db.atomic().set("k", 1).commit(), { code: "unknown" });
    await rejects(member.db.queue("q").add(1), { code: "unknown" });
  }));

Deno.test("only the cluster can tell that a write was not applied", () =>
  inVirtualWorld(async ({ join }) => {
    const member = join();
    strike(member, [applied(json(504, { title: "Timeout", retryable: true })), page(404)], 0);
    await rejects(member.db.add("k"), { code: "unknown" });
    equal(await member.db.get("k"), 1);
  }));

Deno.test("a wrong token does not send the next write to a dead node", () =>
  inVirtualWorld(async ({ join }) => {
    const member = join(["http://live", "http://dead"]);
    member.network = async (url) =>
      `${url}`.includes("dead")
        ? await unreachable(url)
        : Response.json({ code: "unauthorized", retryable: false }, { status: 401 });
    for (const key of ["a", "b"]) await rejects(member.db.set(key, 1), { code: "denied" });
  }));

// Guarantee: QUE-6
Deno.test("a job uses its attempts if its own commit outlasts the job lease", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    const queue = member.db.queue("q");
    await queue.add(1, { attempts: 2, backoff: "1m" });
    member.network = (url, init) =>
      `${init?.body}`.includes("huge")
        ? sleep(Infinity, init?.signal as AbortSignal) as Promise<never>
        : store(url, init);
    const seen: number[] = [];
    await using _ = queue.work((job) => {
      seen.push(job.tries);
      return member.db.atomic().set("huge", 1).ack(job).commit({ signal: job.signal });
    }, { lease: "5s", onError() {} });
    await until(() => seen.length === 2);
    deepEqual(seen, [1, 2]);
  }));

Deno.test("a job is not acknowledged if its commit has failed behind an extension", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    const { db } = member;
    await db.queue("q").add(1);
    let runCount = 0;
    await using _ = db.queue("q").work(async (job) => {
      if (runCount++ === 0) member.network = unreachable;
      await sleep(11_000);
      await db.atomic().set("done", 1).ack(job).commit({ timeout: "1s" }).catch(() => {});
      member.network = store;
    }, { onError() {} });
    const healthy = join().db;
    await until(async () => await healthy.count({ prefix: "q/" }) === 0);
    equal(await healthy.get("done"), 1);
  }));
