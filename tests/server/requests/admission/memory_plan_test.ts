import { Reservation } from "../../../../storage/env/mod.ts";
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { readConfig } from "../../../../server/config/config.ts";
import { guaranteedBytes, memoryPlan, poolNames } from "../../../../server/config/memory_plan.ts";
import { frontCountOf } from "../../../../server/threads/front_count.ts";
import { servingCount } from "../../../support/server/application.ts";
import { harness, problem } from "../../../support/server/harness.ts";
import { afterWaiting, heldUp, settled } from "../../../support/server/held_calls.ts";
import { putText, transaction } from "../../../support/sharding/entry_building.ts";
import { TestNode } from "../../../support/sharding/test_node.ts";
import { residentSize } from "../../../support/resident_size.ts";

const memoryLimitBytes = 256 * 1_048_576;
const body = new Uint8Array(1_000_000);
const large = { body, headers: { "content-length": String(body.length), "ankylo-timeout": "1m" } };

Deno.test("the parts of the memory plan add up to every limit", () => {
  const sum = (sizes: number[]): number => sizes.reduce((sum, size) => sum + size, 0);
  for (let limitBytes = memoryLimitBytes; limitBytes <= 2 ** 44; limitBytes *= 1.05) {
    const plan = memoryPlan(limitBytes);
    const { parts, poolBytesMax } = plan;
    ok(Math.abs(sum(Object.values(parts)) - limitBytes) < 1, `${limitBytes}`);
    ok(sum(poolNames.map((name) => guaranteedBytes(plan, name))) <= parts.pools);
    ok(parts.runtime + parts.storage + parts.headroom + poolBytesMax.work <= limitBytes + 1);
    equal(guaranteedBytes(plan, "etcd_keep_alives"), poolBytesMax.etcd_keep_alives);
  }
});

Deno.test("the memory plan keeps the released sizes of results and pages", () => {
  for (
    const [limit, result, page] of [
      [256, 4.79, 2.39],
      [512, 25, 12],
      [1_024, 64, 16],
      [2_048, 150, 16],
      [Infinity, 512, 16],
    ]
  ) {
    const { resultBytes, windowBytes } = memoryPlan(limit * 2 ** 20);
    ok(resultBytes >= result * 2 ** 20 && windowBytes >= page * 2 ** 20, `${limit} MiB`);
  }
});

Deno.test("a pool borrows only what the others leave unused, and keeps its guarantee", () => {
  const { memory: { work, responses }, admission, context: { commons } } =
    harness({ memoryLimitBytes }).server;
  const { plan } = admission.memory;
  // HTTP workers leave nothing to borrow at this limit.
  const bytesMax = commons === undefined ? plan.poolBytesMax.work : guaranteedBytes(plan, "work");
  equal(work.capacityBytes, Math.floor(bytesMax));
  using taken = new Reservation(responses);
  taken.resize(plan.parts.pools);
  equal(work.capacityBytes, Math.floor(guaranteedBytes(plan, "work")));
});

Deno.test("a keyed transaction may read as much as one without a key", async () => {
  await using node = await TestNode.open({ resultSizeBytesMax: 8_000, valueSizeBytesMax: 1_024 });
  const request = { id: new Uint8Array(16), fingerprint: new Uint8Array(16) };
  await node.database.run(putText("k", "x".repeat(900)), { deadlineMs: Infinity });
  const command = transaction({
    reads: Array(8).fill("k"),
    mutations: [{ op: "delete", key: "k" }],
  });
  equal((await node.database.run(command, { deadlineMs: Infinity, request })).outcome, "committed");
});

Deno.test("a small node works on few large writes at once, and lists them in short pages", async () => {
  using _ = residentSize(0);
  const h = harness({ memoryLimitBytes });
  const calls = heldUp(h, "run");
  const sent = Array.from({ length: 8 }, (_, at) => h.send("PUT", `/v1/kv/k${at}`, large));
  // The window of a larger node would widen meanwhile.
  for (let step = 0; step < 7; step++) {
    await settled();
    h.clock.advance(250);
  }
  ok(calls.count <= 3 * servingCount(), `${calls.count} writes`);
  calls.open();
  ok((await Promise.all(sent)).every(({ ok }) => ok));
  const { entries, cursor } = await (await h.send("GET", "/v1/kv")).json();
  deepEqual([entries.length, typeof cursor], [2, "string"]);
});

Deno.test("a node without free memory refuses data requests until it has some", async () => {
  using _full = residentSize(memoryLimitBytes);
  const h = harness({ memoryLimitBytes });
  const sent = [h.send("PUT", "/v1/kv/k", large), h.send("GET", "/v1/kv/k")];
  await settled();
  h.clock.advance(4_000);
  for (const response of sent) await problem(await response, 429, "overloaded");
  equal((await h.send("GET", "/livez")).status, 200);
  const later = h.send("GET", "/v1/kv/k");
  await settled();
  using _free = residentSize(0);
  h.clock.advance(1_000);
  equal((await later).status, 404);
});

Deno.test("a body that is refused while it arrives is cancelled, so that its client can finish sending", async () => {
  using _ = residentSize(0);
  const h = harness({ memoryLimitBytes });
  using taken = new Reservation(h.server.memory.uploads);
  taken.resize(taken.pool.capacityBytes - 5_100_000);
  let cancelCount = 0;
  const sent = [0, 1].map(() =>
    h.send("POST", "/v1/batch", {
      headers: { "content-type": "application/json" },
      body: new ReadableStream({
        start: (stream) => stream.enqueue(new Uint8Array(4_000_000)),
        cancel: () => void cancelCount++,
      }),
    })
  );
  await problem(await afterWaiting(h, Promise.race(sent)), 429, "overloaded");
  equal(cancelCount, 1);
  h.clock.advance(60_000);
  await Promise.all(sent);
});

Deno.test("a small node reads no more for a batch or a transaction than its limit", async () => {
  await using node = await TestNode.open({ resultSizeBytesMax: 2_500 });
  const { database } = node;
  const options = { deadlineMs: Infinity };
  await database.run(putText("k", "x".repeat(1_000)), options);
  const reads = ["k", "k", "k", "k"];
  for (const mutations of [[], [{ op: "delete", key: "k" }]] as const) {
    equal((await database.run(transaction({ reads, mutations }), options)).outcome, "invalid");
  }
  const results = await database.batch(reads.map((key) => ({ op: "get", key })), options);
  deepEqual(
    results.map((one) => one.kind === "failed" ? (one.error as { code: string }).code : one.kind),
    ["read", "read", "read", "overloaded"],
  );
});

Deno.test("Database.measure() adds up values to its limit, and fails if it cannot read them in time", async () => {
  await using node = await TestNode.open({ valueSizeBytesMax: 4_096 });
  const { database } = node;
  const options = { deadlineMs: Infinity, sizeBytesMax: 1_000_000 };
  await database.run(putText("k", "x".repeat(1_000)), options);
  equal(await database.measure(["k", "absent", "k"], options), 2_000);
  equal(await database.measure(Array(600).fill("k"), options), 600_000);
  equal(await database.measure(Array(600).fill("k"), { ...options, sizeBytesMax: 2_500 }), 2_500);
  database.getNow = () => undefined;
  equal(await database.measure(["k", "absent"], options), 1_000);
  await rejects(database.measure(["k"], { ...options, deadlineMs: -1 }), {
    code: "deadline_exceeded",
  });
});

Deno.test("a read-only transaction gives up beyond its budget", async () => {
  await using node = await TestNode.open({});
  const { database } = node;
  const options = { deadlineMs: Infinity };
  await database.run(putText("k", "x".repeat(1_000)), options);
  const outcomeOf = async (reads: string[]) =>
    (await database.run(transaction({ reads }), { ...options, budgetBytes: 1_500 })).outcome;
  deepEqual([await outcomeOf(["k"]), await outcomeOf(["k", "k"])], ["committed", "invalid"]);
});

Deno.test("gets that start together on a small node read their values in turns", async () => {
  await using node = await TestNode.open({ resultSizeBytesMax: 2_500 });
  const { database } = node;
  const options = { deadlineMs: Infinity };
  await database.run(putText("k", "x".repeat(1_000)), options);
  let readCount = 0;
  const gets = Array.from(
    { length: 10 },
    () => database.get("k", options).finally(() => readCount++),
  );
  await gets[2];
  await Promise.resolve();
  equal(readCount, 3);
  for (const { value } of await Promise.all(gets)) equal(value?.bytes.length, 1_000);
});

Deno.test("the read limit of a small node covers a keyed transaction, but not its retry", async () => {
  await using node = await TestNode.open({ resultSizeBytesMax: 2_500 });
  const { database } = node;
  const options = { deadlineMs: Infinity };
  const command = transaction({ reads: ["k", "k", "k"], mutations: [{ op: "delete", key: "k" }] });
  const run = async (number: number): Promise<string> => {
    const request = { id: new Uint8Array(16).fill(number), fingerprint: new Uint8Array(16) };
    return (await database.run(command, { ...options, request })).outcome;
  };
  equal(await run(1), "committed");
  await database.run(putText("k", "x".repeat(1_000)), options);
  deepEqual([await run(1), await run(2)], ["committed", "invalid"]);
  ok((await database.get("k", options)).value !== undefined);
});

Deno.test("a take on a small node leases few large jobs at once", async () => {
  using _ = residentSize(0);
  const h = harness({ memoryLimitBytes });
  for (let count = 0; count < 4; count++) ok((await h.send("POST", "/v1/queue/q", large)).ok);
  for (let count = 0; count < 2; count++) {
    const { items } = await (await h.send("POST", "/v1/queue/q/take?limit=9")).json();
    equal(items.length, 1);
  }
});

Deno.test("the slow queries of one tenant do not keep another out of a small node", async () => {
  using _ = residentSize(0);
  const h = harness({
    memoryLimitBytes,
    tokens: ["a", "b"].map((name) => ({ name, token: name })),
  });
  const as = (token: string) => ({ headers: { authorization: `Bearer ${token}` } });
  for (let count = 0; count < servingCount(); count++) {
    await h.send("PUT", "/v1/kv/k", { body, ...as("a") });
  }
  const calls = heldUp(h, "count");
  const sent = Array.from({ length: 20 }, () => h.send("GET", "/v1/kv?count_only", as("a")));
  for (let step = 0; step < 7; step++) {
    await settled();
    h.clock.advance(250);
  }
  await settled();
  const before = calls.count;
  sent.push(h.send("GET", "/v1/kv?count_only", as("b")));
  await settled();
  equal(calls.count, before + 1);
  // Nor do they block their own tenant for as long as they last.
  h.clock.advance(2_050);
  sent.push(h.send("GET", "/v1/kv?count_only", as("a")));
  await settled();
  ok(calls.count > before + 1);
  calls.open();
  await Promise.all(sent);
});

Deno.test("the memory limit bounds the automatic HTTP workers", {
  ignore: Deno.build.os !== "linux",
}, () => {
  const countOf = (memoryLimit: string): number =>
    frontCountOf(readConfig({ flags: { memoryLimit, httpWorkers: "auto" } }), { coreCount: 16 })
      .count;
  deepEqual(["256MiB", "512MiB", "1GiB", "2GiB"].map(countOf), [0, 0, 2, 4]);
});

Deno.test("requests stay within the limit, whichever pool borrows first and however many tenants overdraw", () => {
  const names = ["work", "uploads", "queries", "responses"] as const;
  for (const factor of [1, 2, 4, 8]) {
    const { memory, admission } = harness({ memoryLimitBytes: factor * memoryLimitBytes }).server;
    const { pools, headroom } = admission.memory.plan.parts;
    for (const first of names) {
      using held = new DisposableStack();
      for (const name of [first, ...names]) {
        for (let owner = 0; owner < 200; owner++) {
          held.use(new Reservation(memory[name], String(owner))).tryGrow(pools / 100);
        }
      }
      const usedBytes = names.reduce((sum, name) => sum + memory[name].usedBytes, 0);
      ok(usedBytes <= pools + headroom, `${first} first: ${usedBytes / pools} of the pools`);
    }
  }
});
