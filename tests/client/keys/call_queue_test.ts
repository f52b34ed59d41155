import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { AnkyloError, connect, keys } from "../../../client/mod.ts";
import { patient, recorded, steppedTime, virtualTime } from "../stand_ins.ts";

/** Returns the operations of each request. */
function operationsOf(asked: readonly { body: string }[]): string[] {
  return asked.map(({ body }) =>
    JSON.parse(body).operations.map((one: { op: string; key: string }) => `${one.op} ${one.key}`)
      .join()
  );
}

Deno.test("calls of one turn are one request, reads and writes apart", async () => {
  const { asked, fetch } = recorded();
  await using db = connect("http://test", { fetch });
  await Promise.all([db.set("a", 1), db.get("x"), db.add("n"), db.delete("b"), db.get("y")]);
  deepEqual(operationsOf(asked), ["set a,add n,delete b", "get x,get y"]);
  ok(asked[0].headers.has("idempotency-key"));
  ok(!asked[1].headers.has("idempotency-key"));
});

Deno.test("a request has 64 calls; with four requests on the way later calls gather", async () => {
  const { asked, fetch } = recorded();
  await using db = connect("http://test", { fetch });
  const first = Array.from({ length: 300 }, (_, at) => db.set(`k${at}`, at));
  while (asked.length === 0) await Promise.resolve();
  equal(asked.length, 4);
  await Promise.all(first);
  deepEqual(operationsOf(asked).map((one) => one.split(",").length), [64, 64, 64, 64, 44]);
  await Promise.all(["a", "b", "c"].map((key) => db.set(key, "x".repeat(40_000))));
  deepEqual(operationsOf(asked).slice(5), ["set a,set b", "set c"]);
});

Deno.test("a long queue costs no more for each call than a short one, with many keys or one", async () => {
  const results = Array(64).fill({ status: 200, value: 1 });
  // No timer fires meanwhile: nothing here waits for the host.
  const answer = { ok: true, headers: new Headers(), json: () => ({ results }) };
  const fetch = () => Promise.resolve(answer as unknown as Response);
  await using db = connect("http://test", { fetch, timeout: "1h" });
  const length = 20_000;
  for (const keyCount of [length, 1]) {
    let lookCount = 0;
    const signal = Object.defineProperty(
      { throwIfAborted() {}, addEventListener() {}, removeEventListener() {} },
      "aborted",
      { get: () => lookCount++ < 0 },
    ) as unknown as AbortSignal;
    await Promise.all(Array.from({ length }, (_, at) => db.add(`${at % keyCount}`, 1, { signal })));
    ok(lookCount < 50 * length, `${lookCount} looks at ${length} calls`);
  }
});

Deno.test("a call ends at its time, though it waits behind many", async () => {
  const inner = memory();
  const open = Promise.withResolvers<void>();
  const fetch: typeof globalThis.fetch = (input, init) =>
    open.promise.then(() => inner(input, init));
  await using db = connect("http://test", { fetch, ...patient });
  const many = Promise.all(Array.from({ length: 1_500 }, (_, at) => db.get(`k${at}`)));
  await rejects(db.set("late", 1, { timeout: "1ms" }), { code: "unavailable" });
  open.resolve();
  await many;
  equal(await db.get("late"), undefined);
});

Deno.test("calls for one key take effect in order, also where a schema takes its time", async () => {
  const slow = keys("", {
    "~standard": {
      version: 1,
      vendor: "test",
      validate: async (value) => {
        await new Promise((resolve) => setTimeout(resolve, 5));
        return { value };
      },
    },
  });
  await using db = connect("http://test", { fetch: memory({ loseAnswers: 0.3 }) });
  const calls = [
    db.set(slow("a"), 1),
    db.get("a"),
    db.add("a", 1),
    db.add("a", 1),
    db.get("a"),
    db.set("a", "end"),
    db.get("a"),
    db.delete("a"),
    db.get("a"),
  ];
  const [, ...results] = await Promise.all<unknown>(calls);
  deepEqual(results, [1, 2, 3, 3, results[4], "end", true, undefined]);
});

Deno.test("an aborted call leaves the others of its batch alone", async () => {
  await using db = connect("http://test", { fetch: memory() });
  const controller = new AbortController();
  const calls = [db.set("a", 1), db.set("b", 2, { signal: controller.signal }), db.set("c", 3)];
  await Promise.resolve();
  controller.abort(new Error("Enough"));
  const ends = await Promise.allSettled(calls);
  deepEqual(ends.map(({ status }) => status), ["fulfilled", "rejected", "fulfilled"]);
  equal(await db.get("c"), 3);
});

Deno.test("a write of a batch that may have been applied is never called unavailable", async () => {
  const done = { status: 200, value: 1 };
  const unknown = { status: 504, retryable: false };
  const refused = { status: 503, retryable: true };
  const cases = [
    [[done, unknown, refused]],
    [[unknown, unknown, unknown], [done, refused, refused]],
  ];
  for (const tries of cases) {
    const fetch = () =>
      Promise.resolve(Response.json({ results: tries.length > 1 ? tries.shift() : tries[0] }));
    using time = virtualTime();
    await using db = connect("http://test", { fetch });
    const adds = ["b", "b", "b"].map((key) => db.add(key).catch(({ code }: AnkyloError) => code));
    deepEqual(await time.run(Promise.all(adds)), [1, "unknown", "unknown"]);
  }
});

Deno.test("a write that another try has brought behind a later one of its key is unknown", async () => {
  const results = ["1", "5", "6", "3", "4"].map((versionstamp) => ({ status: 200, versionstamp }));
  const fetch = () => Promise.resolve(Response.json({ results }));
  await using db = connect("http://test", { fetch, ...patient });
  using _ = steppedTime();
  const sets = [..."aabaa"].map((key) => db.set(key, 1).catch(({ code }: AnkyloError) => code));
  deepEqual(await Promise.all(sets), ["1", "unknown", "6", "3", "4"]);
});

Deno.test("calls for a lost shard hold up no others", async () => {
  const noLeader = { status: 503, code: "no_leader", retryable: true };
  let isLost = true;
  const fetch: typeof globalThis.fetch = (_, init) => {
    const operations: { op: string; key: string }[] = JSON.parse(String(init?.body)).operations;
    const fails = ({ key }: { key: string }) => isLost && key.startsWith("lost");
    const results = operations.map((one) => fails(one) ? noLeader : { status: 200, value: 1 });
    const failsAll = operations[0].op === "get" && operations.length > 1 && operations.some(fails);
    return Promise.resolve(
      failsAll ? Response.json(noLeader, { status: 503 }) : Response.json({ results }),
    );
  };
  await using db = connect("http://test", { fetch, ...patient });
  const lost: Promise<unknown>[] = [];
  // More batches than there are places, and the sound key again and again.
  for (let round = 0; round < 5; round++) {
    lost.push(db.add(`lost add ${round}`));
    equal(await db.add("sound"), 1);
    lost.push(db.get(`lost get ${round}`));
    equal(await db.get("sound"), 1);
  }
  isLost = false;
  deepEqual(await Promise.all(lost), Array(10).fill(1));
});

Deno.test("gets that go on key by key leave the node that has failed them", async () => {
  const asked: string[] = [];
  const fetch: typeof globalThis.fetch = (url, init) => {
    const { host, pathname } = new URL(String(url));
    if (pathname === "/v1/batch") asked.push(host);
    if (host === "cut-off" || pathname !== "/v1/batch") {
      return Promise.resolve(
        Response.json({ code: "no_leader", retryable: true }, { status: 503 }),
      );
    }
    const results = JSON.parse(String(init?.body)).operations.map(() => ({
      status: 200,
      value: 1,
    }));
    return Promise.resolve(Response.json({ results }));
  };
  await using db = connect(["http://cut-off", "http://sound"], { fetch, ...patient });
  deepEqual(await Promise.all([db.get("a"), db.get("b")]), [1, 1]);
  deepEqual(asked, ["cut-off", "sound", "sound"]);
});

Deno.test("a write outlasts an election though another key is twice in its batch", async () => {
  const done = { status: 200, value: 1, versionstamp: "1".repeat(20) };
  const firsts = [{ status: 503, code: "no_leader", retryable: true }];
  const fetch = () =>
    Promise.resolve(Response.json({ results: [firsts.pop() ?? done, done, done] }));
  await using db = connect("http://test", { fetch, ...patient });
  deepEqual(await Promise.all([db.add("a"), db.add("hot"), db.add("hot")]), [1, 1, 1]);
});

Deno.test("calls that wait for a leader do not open requests without end", async () => {
  const asked = new Set<string>();
  let isLed = false;
  const fetch: typeof globalThis.fetch = (_url, init) => {
    const body = String(init?.body);
    if (isLed) {
      const results = JSON.parse(body).operations.map(() => ({ status: 200, value: 1 }));
      return Promise.resolve(Response.json({ results }));
    }
    // Until a batch comes a second time.
    isLed = asked.has(body) && JSON.parse(body).operations.length > 1;
    asked.add(body);
    return Promise.resolve(Response.json({ code: "no_leader", retryable: true }, { status: 503 }));
  };
  await using db = connect("http://test", { fetch, timeout: "20s" });
  const values = await Promise.all(Array.from({ length: 1_000 }, (_, at) => db.get(`k${at}`)));
  deepEqual([new Set(values), asked.size < 140], [new Set([1]), true]);
});

Deno.test("a call does not share the deadline of one with a much shorter timeout", async () => {
  const { now } = performance;
  using stack = new DisposableStack();
  stack.defer(() => void (performance.now = now));
  performance.now = () => 0;
  const timeouts: (string | null)[] = [];
  const fetch: typeof globalThis.fetch = (_url, init) => {
    timeouts.push(new Headers(init?.headers).get("ankylo-timeout"));
    const missing = { status: 404, code: "key_not_found" };
    return Promise.resolve(Response.json({ results: [missing, missing] }));
  };
  await using db = connect("http://test", { fetch });
  await Promise.all([db.get("a", { timeout: "10ms" }), db.get("b", { timeout: "100ms" })]);
  deepEqual(timeouts, ["9ms", "90ms"]);
});

Deno.test("a partly applied batch is sent again unless that could reorder the writes to a key", async () => {
  const done = { status: 200, value: 1 };
  const lost = { status: 504, code: "outcome_unknown", retryable: false };
  const shed = { status: 503, code: "no_leader", retryable: true };
  const full = { status: 507, code: "quota_exceeded", retryable: false };
  const cases: [string, object[][], unknown[]][] = [
    ["aaa", [[done, lost, shed], [done, done, done]], [1, 1, 1]],
    // A write that has succeeded stays settled, whatever later attempts say about it.
    ["aaa", [[done, lost, shed], [lost, done, shed], [shed, shed, done]], [1, 1, 1]],
    ["aaa", [[done, shed, done]], [1, "unavailable", 1]],
    ["aaa", [[done, lost, done]], [1, "unknown", 1]],
    // The retry for another key also repeats a refused write.
    ["ab", [[full, shed], [done, done]], [1, 1]],
    ["ab", [[full, shed], [full, done]], ["quota_exceeded", 1]],
  ];
  for (const [names, tries, expected] of cases) {
    using time = virtualTime();
    const { asked, fetch } = recorded(() =>
      Promise.resolve(Response.json({ results: tries[asked.length - 1] }))
    );
    await using db = connect("http://test", { fetch, routing: false });
    const adds = [...names].map((key) => db.add(key).catch(({ code }: AnkyloError) => code));
    deepEqual(await time.run(Promise.all(adds)), expected);
    equal(asked.length, tries.length);
    equal(new Set(asked.map(({ headers }) => headers.get("idempotency-key"))).size, 1);
  }
});

Deno.test("a delete does not share a batch with a write to its key that a quota may refuse", async () => {
  const { asked, fetch } = recorded();
  await using db = connect("http://test", { fetch });
  await Promise.all([db.delete("a"), db.set("a", 1), db.delete("a"), db.delete("b")]);
  deepEqual(operationsOf(asked), ["delete a,set a,delete b", "delete a"]);
});
