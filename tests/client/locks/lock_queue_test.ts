import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { sleep } from "../../../client/core/time.ts";
import { withOlderLock } from "../older_lock.ts";
import { abortOf, inVirtualWorld, unreachable } from "../virtual_world.ts";

// Guarantee: LCK-1
Deno.test("waiters get a lock in order of arrival, and a release wakes at most two of them", () =>
  inVirtualWorld(async ({ join }) => {
    const members = Array.from({ length: 12 }, () => join());
    const served: number[] = [];
    const tokens: string[] = [];
    const calls: Promise<unknown>[] = [];
    for (const [at, { db }] of members.entries()) {
      const run = async ({ token }: { token: string }) => {
        served.push(at);
        tokens.push(token);
        await sleep(at === 0 ? 12_000 : 100);
      };
      // The first holder comes back at once, and must not pass the others.
      calls.push(
        db.lock("a", run).then(async () => at === 0 && await db.lock("a", () => served.push(0))),
      );
      await sleep(10);
    }
    await Promise.all(calls);
    deepEqual(served, [...members.keys(), 0]);
    deepEqual(tokens, [...new Set(tokens)].sort());
    for (const { asked } of members.slice(1)) {
      ok(asked.filter(({ body }) => body.includes("ifNoneMatch")).length <= 3);
      ok(asked.filter(({ url }) => url.includes("/v1/kv")).length <= 4);
    }
    equal(await members[0].db.count({}), 0);
  }));

Deno.test("calls that one client makes together get a lock in call order", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    // Later requests overtake earlier ones.
    let delayMs = 20;
    member.network = (input, init) => sleep(delayMs--).then(() => store(input, init));
    const served: number[] = [];
    await Promise.all(
      [0, 1, 2, 3, 4].map((at) => member.db.lock("a", () => sleep(50, void served.push(at)))),
    );
    deepEqual(served, [0, 1, 2, 3, 4]);
  }));

for (const fate of ["crashes", "is cancelled", "times out"]) {
  Deno.test(`a waiter that ${fate} does not block the queue of a lock`, () =>
    inVirtualWorld(async ({ join }) => {
      const [holder, failing, last] = [join(), join(), join()];
      const held = holder.db.lock("a", () => sleep(1_000));
      await sleep(10);
      const cancel = new AbortController();
      const wait = fate === "times out" ? "100ms" : undefined;
      const failed = rejects(failing.db.lock("a", () => {}, { signal: cancel.signal, wait }));
      await sleep(10);
      const served = last.db.lock("a", () => performance.now());
      await sleep(10);
      if (fate === "crashes") failing.network = unreachable;
      if (fate === "is cancelled") cancel.abort();
      const servedAt = await served;
      ok(servedAt >= 1_000 && servedAt <= (fate === "crashes" ? 5_100 : 1_000), `${servedAt}`);
      cancel.abort();
      await Promise.all([held, failed]);
    }));
}

for (const ttl of ["1d", undefined] as const) {
  Deno.test(`a waiter's key with ${ttl ? "a long" : "no"} TTL neither blocks a lock nor hides its queue`, () =>
    inVirtualWorld(async ({ join }) => {
      const { db } = join();
      const keyAt = (ticket: string) => `lock/a/waiting{lock/a}/${ticket.padStart(10, "0")}-a`;
      await db.set(keyAt("9"), "waiting", { ttl });
      equal(await db.lock("a", () => performance.now(), { wait: "0s" }), 0);

      await db.set(keyAt("1"), "waiting", { ttl: "5s" });
      const served = db.lock("a", () => performance.now(), { wait: "1m" });
      await sleep(1_000);
      await db.set(keyAt("1"), "waiting", { ttl });
      equal(await served, 1_000);
    }));
}

Deno.test("a call that is cancelled while it takes a lock leaves the lock free", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    const cancel = new AbortController();
    member.network = async (input, init) => {
      const answer = await store(input, init);
      if (String(init?.body).includes("held")) cancel.abort(new Error("Enough"));
      await sleep(50, init?.signal ?? undefined);
      return answer;
    };
    await rejects(member.db.lock("a", () => {}, { signal: cancel.signal }), /Enough/);
    equal(await member.db.count({}), 0);
  }));

Deno.test("waiters keep their order through an outage that outlasts their keys", () =>
  inVirtualWorld(async ({ join, store }) => {
    const members = [join(), join(), join(), join()];
    const served: number[] = [];
    const calls = [];
    for (const [at, { db }] of members.entries()) {
      const run = () => sleep(at === 0 ? 40_000 : 10, void served.push(at));
      calls.push(db.lock("a", run, { lease: "5m" }));
      await sleep(10);
    }
    for (const member of members) member.network = unreachable;
    await sleep(25_000);
    for (const member of members) member.network = store;
    await Promise.all(calls);
    deepEqual(served, [0, 1, 2, 3]);
  }));

Deno.test("a lock works without its queue if the server refuses the waiters' keys", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    member.network = (input, init) =>
      String(init?.body).includes("/waiting{")
        ? Promise.resolve(Response.json({ code: "invalid_request" }, { status: 400 }))
        : store(input, init);
    const run = () => sleep(100).then(() => performance.now());
    deepEqual(await Promise.all([member.db.lock("a", run), member.db.lock("a", run)]), [100, 200]);
  }));

// Guarantee: LCK-1
Deno.test("locks exclude holders of older releases in both directions", () =>
  inVirtualWorld(async ({ join }) => {
    let holderCount = 0;
    const tokens: string[] = [];
    const run = async (token: string) => {
      equal(holderCount++, 0);
      tokens.push(token);
      await sleep(50);
      holderCount--;
    };
    await Promise.all([0, 1, 2, 3, 4, 5].map(async (at) => {
      const { db } = join();
      for (let round = 0; round < 3; round++) {
        await sleep(20 * at);
        await (at % 2 ? withOlderLock(db, "a", run) : db.lock("a", ({ token }) => run(token)));
      }
    }));
    equal(tokens.length, 18);
    deepEqual(tokens, [...new Set(tokens)].sort());
  }));

// Guarantee: LCK-2
Deno.test("the signal of a holder that is cut off aborts a grace period before the next holder runs", () =>
  inVirtualWorld(async ({ join, store }) => {
    const [holder, next] = [join(), join()];
    // Late responses must not postpone the deadline.
    holder.network = (input, init) => store(input, init).finally(() => sleep(900));
    const lost = holder.db.lock("a", ({ signal }) => abortOf(signal), {
      lease: "10s",
      grace: "2s",
    });
    await sleep(15_000);
    const served = next.db.lock("a", () => performance.now());
    holder.network = unreachable;
    ok(await served - await lost >= 3_000);
    ok(await lost > 15_000);
    await rejects(next.db.lock("a", () => {}, { lease: "3s", grace: "2s" }), { code: "invalid" });
  }));

for (
  const [when, slowFromMs, delayMs] of [["all along", 0, 600], ["suddenly", 3_000, 400]] as const
) {
  Deno.test(`a short lock and a short lease are kept over a link that is slow ${when}`, () =>
    inVirtualWorld(async ({ join, store }) => {
      const member = join(["http://a", "http://b", "http://c"]);
      member.network = (input, init) =>
        store(input, init).finally(() =>
          sleep(performance.now() >= slowFromMs ? delayMs : 0, init?.signal ?? undefined)
        );
      await using lease = await member.db.lease("2s", { grace: "400ms" });
      await member.db.lock("a", async ({ signal }) => {
        await sleep(20_000);
        deepEqual([signal.aborted, lease.signal.aborted], [false, false]);
      }, { lease: "2s", grace: "400ms" });
    }));
}

Deno.test("a stalled call for a lock delays the client's next one by only a second", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    member.network = (input, init) => {
      member.network = store;
      return sleep(5_000).then(() => store(input, init));
    };
    const run = () => performance.now();
    const [, nextAt] = await Promise.all([member.db.lock("a", run), member.db.lock("a", run)]);
    equal(nextAt, 1_000);
  }));
