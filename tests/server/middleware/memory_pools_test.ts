/**
 * Memory for requests that read many values, on each route that has them.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { grant } from "../access/made_tokens.ts";
import { withFronts } from "../../support/server/application.ts";
import { type Harness, harness, problem } from "../../support/server/harness.ts";
import { afterWaiting, heldUp, settled } from "../../support/server/held_calls.ts";
import { message } from "../kv_connect/kv_client.ts";

type Who = Record<string, string>;

const tokens = [{ name: "alice", token: "a" }, { name: "bob", token: "b" }];
/** Four of the largest batches. */
const workSizeBytesInFlightMax = 768 * 1_048_576;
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

const cases = [
  { name: "batches", method: "batch", turnCount: 2, send: batch },
  {
    name: "transactions",
    method: "run",
    turnCount: 2,
    send: (h: Harness, who: Who) => h.post("/v1/txn", { reads: keys, mutations: [write] }, who),
  },
  ...([["scan", "kv"], ["history", "history/a"], ["read", "conflicts"]] as const).map((
    [method, path],
  ) => ({
    name: `pages of /v1/${path}`,
    method,
    turnCount: 8,
    send: (h: Harness, headers: Who) => h.send("GET", `/v1/${path}`, { headers }),
  })),
] as const;

for (const { name, method, turnCount, send } of cases) {
  Deno.test(`${name} of one tenant wait beyond its share, and those of another do not`, async () => {
    const h = harness({ tokens, workSizeBytesInFlightMax });
    await h.send("PUT", "/v1/kv/a", { body: "1", headers: bob });
    const calls = heldUp(h, method);
    const answers = Array.from({ length: 30 }, () => send(h, alice));
    await settled();
    equal(calls.count, turnCount);
    answers.push(send(h, bob));
    await settled();
    equal(calls.count, turnCount + 1);
    calls.open();
    deepEqual(await statusesOf(h, answers), new Set([200]));
  });
}

Deno.test(
  "the fronts of a node share one pool",
  withFronts(3, async () => {
    const h = harness({ tokens, workSizeBytesInFlightMax });
    const calls = heldUp(h, "batch");
    const answers = Array.from({ length: 30 }, () => batch(h, alice));
    await settled();
    equal(calls.count, 2);
    calls.open();
    deepEqual(await statusesOf(h, answers), new Set([200]));
  }),
);

Deno.test(
  "a tenant with requests in each front leaves half of the room to others",
  withFronts(4, async () => {
    const h = harness({ tokens, workSizeBytesInFlightMax });
    const calls = heldUp(h, "batch");
    const answers = Array.from({ length: 4 }, () => batch(h, alice));
    await settled();
    const body = { operations: gets.slice(0, 4) };
    answers.push(...Array.from({ length: 16 }, () => h.post("/v1/batch", body, bob)));
    await settled();
    equal(calls.count, 18);
    calls.open();
    deepEqual(await statusesOf(h, answers), new Set([200]));
  }),
);

Deno.test("small batches have many turns, and a lone get needs none", async () => {
  const cases = [[tokens, 4, 30], [tokens, 1, 200]] as const;
  for (const [tokens, getCount, count] of cases) {
    const h = harness({ tokens, workSizeBytesInFlightMax });
    const calls = heldUp(h, "batch");
    const body = { operations: gets.slice(0, getCount) };
    const answers = Array.from({ length: count }, () => h.post("/v1/batch", body, alice));
    await settled();
    // The admission window widens while nothing completes.
    for (let step = 0; step < 3; step++) {
      h.clock.advance(250);
      await settled();
    }
    equal(calls.count, count);
    calls.open();
    deepEqual(await statusesOf(h, answers), new Set([200]));
  }
});

Deno.test("a batch does nothing if its time or its token ends before its turn", async () => {
  const h = harness({ tokens, workSizeBytesInFlightMax });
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
  const h = harness({ tokens, workSizeBytesInFlightMax: 1 });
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
    const h = harness({ tokens, workSizeBytesInFlightMax: 1 });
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

const repeatableReads = {
  batch: (h: Harness): Promise<Response> => h.post("/v1/batch", { operations: gets }, alice),
  scan: (h: Harness): Promise<Response> =>
    h.send("POST", "/v2/snapshot_read", {
      body: message([1, message([2, "\xff"], [3, 100])]),
      headers: alice,
    }),
};

Deno.test("batched gets and Deno KV lists that wait for a leader leave the memory to others", async () => {
  for (const method of ["batch", "scan"] as const) {
    const h = harness({ tokens, workSizeBytesInFlightMax });
    const calls = heldUp(h, method);
    const answers = Array.from({ length: 30 }, () => repeatableReads[method](h));
    await settled();
    equal(calls.count, 30);
    ok((await h.send("PUT", "/v1/kv/a", { body: new Uint8Array(600_000), headers: alice })).ok);
    calls.open();
    deepEqual(await statusesOf(h, answers), new Set([200]));
    equal(h.server.memory.work.usedBytes, 0);
  }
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
  equal((await (await repeatableReads.batch(h)).json()).results.length, gets.length);
  deepEqual(attempts, [[1, 8], [8, 64], [Infinity, 192]]);
});
