/**
 * Memory for requests that read many values, on each route that has them.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { grant } from "../access/made_tokens.ts";
import { withFronts } from "../../../support/server/application.ts";
import { type Harness, harness, problem } from "../../../support/server/harness.ts";
import { afterWaiting, heldUp, settled } from "../../../support/server/held_calls.ts";
import { Reservation } from "../../../../storage/env/mod.ts";
import { ShardError } from "../../../../server/node/mod.ts";

type Who = Record<string, string>;

const tokens = [{ name: "alice", token: "a" }, { name: "bob", token: "b" }];
const valueBytes = 600_000;
/** Three batches that read the large value. */
const workSizeBytesInFlightMax = 15_000_000;
const alice = { authorization: "Bearer a" };
const bob = { authorization: "Bearer b" };
const keys = Array.from({ length: 100 }, (_, index) => `k${index}`);
const gets = keys.map((key) => ({ op: "get", key }));
const write = { op: "set", key: "written", value: 1 };

function batch(h: Harness, who: Who): Promise<Response> {
  return h.post("/v1/batch", { operations: [...gets, write] }, who);
}

async function statusesOf(h: Harness, answers: readonly Promise<Response>[]): Promise<Set<number>> {
  // A thread learns of memory that another has returned only from its timer.
  while (!Array.isArray(await Promise.race([Promise.all(answers), settled()]))) h.clock.advance(40);
  return new Set((await Promise.all(answers)).map(({ status }) => status));
}

async function withValue(limits: Parameters<typeof harness>[0] = {}): Promise<Harness> {
  const h = harness({ tokens, workSizeBytesInFlightMax, ...limits });
  await h.send("PUT", "/v1/kv/k0", { body: new Uint8Array(valueBytes), headers: bob });
  return h;
}

const cases = [
  { name: "batches", method: "batch", send: batch },
  {
    name: "transactions",
    method: "run",
    send: (h: Harness, who: Who) => h.post("/v1/txn", { reads: keys, mutations: [write] }, who),
  },
] as const;

for (const { name, method, send } of cases) {
  Deno.test(`${name} of one tenant wait beyond its share, and those of another do not`, async () => {
    const h = await withValue();
    const calls = heldUp(h, method);
    const answers = Array.from({ length: 6 }, () => send(h, alice));
    await settled();
    equal(calls.count, 2);
    answers.push(send(h, bob));
    await settled();
    equal(calls.count, 3);
    calls.open();
    deepEqual(await statusesOf(h, answers), new Set([200]));
  });

  Deno.test(`${name} whose values grow before the commit run once, and are not reported as refused`, async () => {
    const h = await withValue();
    h.database.measure = () => Promise.resolve(0);
    using others = new Reservation(h.server.memory.work, "alice");
    others.resize(workSizeBytesInFlightMax);
    const calls = heldUp(h, method);
    calls.open();
    await problem(await afterWaiting(h, send(h, alice)), 504, "outcome_unknown");
    const waiting = send(h, alice);
    await settled();
    others.resize(0);
    deepEqual([await statusesOf(h, [waiting]), calls.count], [new Set([200]), 2]);
  });
}

Deno.test(
  "the fronts of a node share one pool",
  withFronts(3, async () => {
    const h = await withValue();
    const calls = heldUp(h, "batch");
    const answers = Array.from({ length: 9 }, () => batch(h, alice));
    await settled();
    equal(calls.count, 2);
    calls.open();
    deepEqual(await statusesOf(h, answers), new Set([200]));
  }),
);

Deno.test(
  "a tenant with requests in each front leaves room to others",
  withFronts(4, async () => {
    const h = await withValue();
    const calls = heldUp(h, "batch");
    const answers = Array.from({ length: 4 }, () => batch(h, alice));
    await settled();
    const body = { operations: gets.slice(1, 5) };
    answers.push(...Array.from({ length: 16 }, () => h.post("/v1/batch", body, bob)));
    await settled();
    equal(calls.count, 18);
    calls.open();
    deepEqual(await statusesOf(h, answers), new Set([200]));
  }),
);

Deno.test("a batch does nothing if its time or its token ends before its turn", async () => {
  const h = await withValue();
  const shop = await grant(h.cluster, { name: "shop" }, { "": "write" });
  const calls = heldUp(h, "batch");
  const first = Array.from({ length: 2 }, () => batch(h, shop));
  await settled();
  const late = batch(h, { ...shop, "ankylo-timeout": "100ms" });
  const revoked = batch(h, shop);
  await settled();
  h.clock.advance(100);
  await problem(await late, 429, "overloaded");
  const change = { step: "revoke", id: "shop", withMade: false } as const;
  await h.cluster.run({ kind: "access", change });
  await problem(await batch(h, shop), 401, "unauthorized");
  calls.open();
  await Promise.all(first);
  await problem(await revoked, 401, "unauthorized");
  equal(calls.count, first.length);
});

Deno.test("a batch does nothing if its token expires before its turn, on a quiet node too", async () => {
  const h = await withValue({ workSizeBytesInFlightMax: 1 });
  const expiresAtMicros = h.clock.wallMicros() + 10_000_000;
  const shop = await grant(h.cluster, { name: "shop", expiresAtMicros }, { "": "write" });
  const calls = heldUp(h, "batch");
  const send = () => batch(h, { ...shop, "ankylo-timeout": "1m" });
  const first = [send()];
  await settled();
  const expired = send();
  await settled();
  // The last use of the token is told by then.
  h.clock.advance(5_000);
  await settled();
  h.clock.advance(5_000);
  calls.open();
  await Promise.all(first);
  await problem(await afterWaiting(h, expired), 401, "unauthorized");
  equal(calls.count, first.length);
});

Deno.test(
  "a page that waits is read though its cursor loses its lease meanwhile",
  withFronts(1, async () => {
    const h = await withValue({ workSizeBytesInFlightMax: 1 });
    for (const key of "abc") await h.send("PUT", `/v1/kv/${key}`, { body: "1", headers: bob });
    const headers = { ...alice, "ankylo-timeout": "2m" };
    const { cursor } = await (await h.send("GET", "/v1/kv?limit=2", { headers })).json();
    await settled();
    const calls = heldUp(h, "batch");
    const first = batch(h, headers);
    await settled();
    // As from a client that repeats its request. The last page ends the lease.
    const pages = [1, 2].map(() => h.send("GET", `/v1/kv?cursor=${cursor}`, { headers }));
    await settled();
    h.clock.yield = () => new Promise((resolve) => setImmediate(resolve));
    calls.open();
    deepEqual(await statusesOf(h, [first, ...pages]), new Set([200]));
    await settled();
  }),
);

Deno.test("batches that wait are refused, and write nothing, while their tenant reads no answers", async () => {
  const limits = { workSizeBytesInFlightMax: 1, answerSizeBytesInFlightMax: 1 };
  const h = harness({ tokens, ...limits });
  await h.send("PUT", "/v1/kv/k0", { body: new Uint8Array(600_000), headers: bob });
  const calls = heldUp(h, "batch");
  const first = [batch(h, alice)];
  await settled();
  const waiting = Array.from({ length: 6 }, () => batch(h, alice));
  await settled();
  h.clock.yield = () => new Promise((resolve) => setImmediate(resolve));
  calls.open();
  await Promise.all(first);
  await statusesOf(h, waiting);
  for (const answer of waiting) await problem(await answer, 429, "overloaded");
  equal(calls.count, first.length);
  for (const { body } of await Promise.all(first)) await body?.cancel().catch(() => undefined);
  await settled();
});

Deno.test("batched gets that exceed their budget are repeated with more memory", async () => {
  const h = harness({ tokens });
  const real = h.database.batch.bind(h.database);
  const attempts: number[][] = [];
  h.database.batch = (operations, options) => {
    const { budgetBytes = Infinity } = options;
    attempts.push([budgetBytes, h.server.memory.work.usedBytes].map((size) => size / 2 ** 20));
    return budgetBytes < Infinity ? Promise.resolve([]) : real(operations, options);
  };
  const { results } = await (await h.post("/v1/batch", { operations: gets }, alice)).json();
  equal(results.length, gets.length);
  deepEqual(attempts, [[0.5, 0], [2, 16], [8, 64], [32, 256], [Infinity, 512]]);
});

Deno.test("a batch reserves memory for the values that it writes and then reads", async () => {
  const h = harness();
  const calls = heldUp(h, "batch");
  const set = { ...write, value: "x".repeat(10_000) };
  const sent = h.post("/v1/batch", {
    operations: [set, ...Array(100).fill({ op: "get", key: set.key })],
  });
  await settled();
  ok(h.server.memory.work.usedBytes >= 8_000_000);
  calls.open();
  deepEqual(await statusesOf(h, [sent]), new Set([200]));
});

for (
  const [path, list] of [
    ["kv?prefix=k", "entries"],
    ["kv?prefix=k&reverse", "entries"],
    ["history/h", "versions"],
    ["queue/q?peek=9", "items"],
  ]
) {
  Deno.test(`a large page of /v1/${path} waits without memory, and is then complete`, async () => {
    const h = harness({ workSizeBytesInFlightMax });
    const body = new Uint8Array(300_000);
    for (const key of keys.slice(0, 8)) {
      for (const name of [key, "h"]) await h.send("PUT", `/v1/kv/${name}`, { body });
      await h.send("POST", "/v1/queue/q", { body });
    }
    const { work } = h.server.memory;
    const others = new Reservation(work);
    others.resize(workSizeBytesInFlightMax);
    const sent = h.send("GET", `/v1/${path}`);
    while (!work.hasWaiters) await settled().then(() => h.clock.advance(20));
    equal(work.usedBytes, others.sizeBytes);
    others.resize(0);
    await statusesOf(h, [sent]);
    const items: object[] = (await (await sent).json())[list];
    deepEqual([items.length, new Set(items.map((one) => JSON.stringify(one))).size], [8, 8]);
  });
}

Deno.test("the parts of a page have one version, even if the first one is vacuumed", async () => {
  for (const isVacuumed of [false, true]) {
    const h = await withValue();
    await h.send("PUT", "/v1/kv/k1", { body: "1", headers: bob });
    const scan = h.database.scan.bind(h.database);
    h.database.scan = async (range, options) => {
      if (range.start === "k0\0") {
        for (const key of ["k", "k2"]) {
          await h.send("PUT", `/v1/kv/${key}`, { body: "1", headers: bob });
        }
        if (isVacuumed) throw new ShardError("version_vacuumed", "planned");
      }
      return await scan(range, options);
    };
    const { entries } = await (await h.send("GET", "/v1/kv", { headers: bob })).json();
    deepEqual(
      entries.map(({ key }: { key: string }) => key),
      isVacuumed ? ["k", "k0", "k1", "k2"] : ["k0", "k1"],
    );
  }
});

Deno.test("values that were not measured count while they wait, and only so many may wait", async () => {
  const h = await withValue();
  h.database.measure = () => Promise.resolve(0);
  const others = new Reservation(h.server.memory.work, "alice");
  others.resize(workSizeBytesInFlightMax);
  const sent = [];
  for (let count = 0; count < 20; count++) {
    sent.push(batch(h, alice).then(async (response) => (await response.bytes(), response)));
    await settled();
  }
  equal(others.pool.usedBytes, others.sizeBytes + 13 * valueBytes);
  deepEqual(await statusesOf(h, sent.slice(13)), new Set([504]));
  others.resize(0);
  deepEqual(await statusesOf(h, sent.slice(0, 13)), new Set([200]));
});

Deno.test("values that wait for stalled responses leave work memory to others", async () => {
  const h = await withValue();
  const { work, responses } = h.server.memory;
  h.database.measure = () => Promise.resolve(0);
  const stalled = new Reservation(responses, "alice");
  stalled.resize(responses.capacityBytes);
  using margin = new Reservation(responses, "alice");
  ok(margin.tryPass(1));
  margin.resize(responses.capacityBytes / 8);
  const sent = [];
  for (let count = 0; count < 20; count++) {
    sent.push(batch(h, alice).then(async (response) => (await response.bytes(), response)));
    await settled();
  }
  const other = new Reservation(work, "bob");
  ok(other.tryGrow(work.capacityBytes / 4), `${work.usedBytes} of ${work.capacityBytes} bytes`);
  other.resize(0);
  stalled.resize(0);
  deepEqual(await statusesOf(h, sent), new Set([200, 504]));
});

Deno.test("a page is shorter instead of refused if the process cannot hold a full one", async () => {
  const h = harness({});
  const written = keys.slice(0, 10);
  for (const key of written) {
    await h.send("PUT", `/v1/kv/${key}`, { body: new Uint8Array(valueBytes) });
  }
  for (const { admission } of h.servers) {
    admission.memory.canHold = (sizeBytes) => sizeBytes < 24_000_000;
  }
  const pages: string[][] = [];
  for (let query = "prefix=k"; query !== "";) {
    const response = await h.send("GET", `/v1/kv?${query}`);
    const { entries, cursor } = await response.json();
    equal(response.status, 200);
    pages.push(entries.map(({ key }: { key: string }) => key));
    query = cursor ? `cursor=${cursor}` : "";
  }
  ok(pages.length > 1);
  deepEqual(pages.flat(), written);
});
