import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { connect, type Transaction } from "../../../client/mod.ts";
import { recorded, virtualTime } from "../stand_ins.ts";

Deno.test("a transaction reads together what it asks for together, and commits only writes", async () => {
  const { asked, fetch } = recorded();
  await using db = connect("http://test", { fetch });
  await db.transaction((tx) => Promise.all([tx.get("a"), tx.get("b"), tx.get("a")]));
  equal(asked.length, 1);
  await db.transaction((tx) => void tx.add("n"));
  equal(asked.length, 2);
});

/** A server on which every commit fails, and every request takes `requestMs`. */
function contendedServer(
  requestMs: number,
  problem: { status: number; code: string; retryable?: boolean } = {
    status: 409,
    code: "check_failed",
  },
) {
  const commits: number[] = [];
  const fetch: typeof globalThis.fetch = (url, { body, signal } = {}) =>
    new Promise((resolve, reject) => {
      if (!String(url).endsWith("/v1/txn")) return resolve(new Response(null, { status: 404 }));
      const isCommit = JSON.parse(String(body)).mutations.length > 0;
      if (isCommit) commits.push(performance.now());
      signal?.addEventListener("abort", () => reject(signal.reason));
      const read = { versionstamp: "1".repeat(20), reads: [null] };
      const response = isCommit ? Response.json(problem, problem) : Response.json(read);
      setTimeout(() => resolve(response), requestMs);
    });
  return { commits, fetch };
}

async function increment(tx: Transaction) {
  tx.set("n", Number(await tx.get("n") ?? 0) + 1);
}

Deno.test("a transaction that keeps conflicting ends with conflict, by its timeout", async () => {
  using time = virtualTime();
  for (const requestMs of [1, 30, 200, 700]) {
    for (const callbackMs of [0, 900]) {
      const { commits, fetch } = contendedServer(requestMs);
      const db = connect("http://test", { fetch, timeout: "6s" });
      const startedAt = performance.now();
      const run = async (tx: Transaction) => {
        await increment(tx);
        await new Promise((resolve) => setTimeout(resolve, callbackMs));
      };
      const ends = Array.from(
        { length: 20 },
        () =>
          db.transaction(run).then(() => [], ({ code }) => [code, performance.now() - startedAt]),
      );
      for (const [code, tookMs] of await time.run(Promise.all(ends))) {
        equal(code, "conflict", `${requestMs} ms a request`);
        ok(tookMs > 3_000 && tookMs <= 6_001 + callbackMs, `${tookMs} ms`);
      }
      ok(commits.length > 20);
      await time.run(Promise.resolve(db[Symbol.asyncDispose]()));
    }
  }
});

Deno.test("lock contention until the timeout ends no write as unknown", async () => {
  using time = virtualTime();
  const { fetch } = contendedServer(200, { status: 503, code: "contended", retryable: true });
  const db = connect("http://test", { fetch, timeout: "3s" });
  const codes = (call: () => Promise<unknown>) =>
    time.run(Promise.all(Array.from({ length: 20 }, () => call().catch(({ code }) => code))));
  deepEqual(new Set(await codes(() => db.transaction(increment))), new Set(["conflict"]));
  const commit = () => db.atomic().add("n").commit();
  deepEqual(new Set(await codes(commit)), new Set(["unavailable"]));
  await time.run(Promise.resolve(db[Symbol.asyncDispose]()));
});

Deno.test("a transaction sends no commit that its timeout would cut short", async () => {
  using time = virtualTime();
  const { commits, fetch } = contendedServer(200);
  const db = connect("http://test", { fetch, timeout: "300ms" });
  await rejects(time.run(db.transaction(increment)), { code: "unavailable" });
  equal(commits.length, 0);
  await time.run(Promise.resolve(db[Symbol.asyncDispose]()));
});

Deno.test("five times the contenders for a key do not lower the commits", async () => {
  using time = virtualTime();
  const commitCount = async (length: number) => {
    const inner = memory();
    let freeAt = 0;
    // One request at a time, 3 ms each, and 15 ms away.
    const fetch: typeof globalThis.fetch = async (url, init) => {
      freeAt = Math.max(freeAt, performance.now()) + 3;
      await new Promise((resolve) => setTimeout(resolve, freeAt + 15 - performance.now()));
      return inner(url, init);
    };
    const db = connect("http://test", { fetch });
    const all = Array.from({ length }, () => db.transaction(increment));
    const ends = await time.run(Promise.allSettled(all));
    await time.run(Promise.resolve(db[Symbol.asyncDispose]()));
    return ends.filter(({ status }) => status === "fulfilled").length;
  };
  equal(await commitCount(20), 20);
  ok(await commitCount(100) >= 95);
});

/** Two nodes. `a` has lost its quorum, and says so when the request's time is over. `b` responds at once. */
function partitionedCluster(): typeof globalThis.fetch {
  const inner = memory();
  return async (url, init) => {
    const timeout = new Headers(init?.headers).get("ankylo-timeout");
    if (!/\/v1\/(txn|kv|batch)/.test(String(url))) return new Response(null, { status: 404 });
    if (!String(url).startsWith("http://a")) return inner(url, init);
    await new Promise((resolve) => setTimeout(resolve, parseInt(timeout ?? "0")));
    return Response.json({ code: "no_leader", retryable: true }, { status: 503 });
  };
}

for (const timeout of ["1500ms", "5s"] as const) {
  Deno.test(`a write fails over within a timeout of ${timeout}`, async () => {
    using time = virtualTime();
    const db = connect(["http://a", "http://b"], { fetch: partitionedCluster(), timeout });
    await time.run(db.atomic().add("n").commit());
    equal(await time.run(db.get("n")), 1);
    await time.run(Promise.resolve(db[Symbol.asyncDispose]()));
  });

  Deno.test(`a transaction commits after a failover, within a timeout of ${timeout}`, async () => {
    using time = virtualTime();
    const db = connect(["http://a", "http://b"], { fetch: partitionedCluster(), timeout });
    await time.run(db.transaction(increment));
    equal(await time.run(db.get("n")), 1);
    await time.run(Promise.resolve(db[Symbol.asyncDispose]()));
  });
}
