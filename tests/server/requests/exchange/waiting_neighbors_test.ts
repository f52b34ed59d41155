/**
 * Small requests beside those that wait for memory, a leader or a commit. The clock stands still, so a small request
 * that waited would never end. `tests/cluster/neighbors_test.ts` covers slow clients on real connections.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { Reservation } from "../../../../storage/env/mod.ts";
import { type Harness, harness } from "../../../support/server/harness.ts";
import { heldUp, settled } from "../../../support/server/held_calls.ts";
import { get, type PlainRequest, smallRequests } from "../../../support/server/small_requests.ts";

const tokens = ["same", "other"].map((name) => ({ name, token: name }));

function send(
  h: Harness,
  { method, path, body, headers }: PlainRequest,
  token = "same",
): Promise<Response> {
  const length = body && { "content-length": String(body.length) };
  return h.send(method, path, {
    body,
    headers: { ...headers, ...length, authorization: `Bearer ${token}` },
  });
}

async function serveAll(
  h: Harness,
  requests: Record<string, PlainRequest> = smallRequests,
): Promise<void> {
  for (const { token } of tokens) {
    for (const [name, request] of Object.entries(requests)) {
      const response = await send(h, request, token);
      equal(response.status, 200, `${name}, ${token} token: ${await response.text()}`);
    }
  }
}

function usedPools(h: Harness): string[] {
  return Object.entries(h.server.memory).flatMap(([name, pool]) => pool.usedBytes > 0 ? name : []);
}

/** Holds up the calls of some requests, and no later ones. */
async function holdUp(
  h: Harness,
  method: Parameters<typeof heldUp>[1],
  requests: PlainRequest[],
): Promise<AsyncDisposable> {
  const real = h.database[method];
  const calls = heldUp(h, method);
  const sent = requests.map((request) => send(h, request));
  await settled();
  ok(calls.count > 0);
  Reflect.set(h.database, method, real);
  return {
    async [Symbol.asyncDispose]() {
      calls.open();
      for (const response of await Promise.all(sent)) ok(response.ok, await response.text());
    },
  };
}

for (const name of ["uploads", "work", "queries", "responses"] as const) {
  Deno.test(`small requests are served while large ones fill the pool ${name}, and wait for it`, async () => {
    const h = harness({ tokens, workSizeBytesInFlightMax: 2 ** 28 });
    const pool = h.server.memory[name];
    using running = new Reservation(pool, "same");
    running.resize(pool.capacityBytes);
    const waiting = new Reservation(pool, "same");
    const growing = waiting.grow(pool.capacityBytes, { deadlineMs: Infinity });
    await serveAll(h);
    waiting.resize(0);
    deepEqual([await growing, pool.usedBytes, usedPools(h)], [false, running.sizeBytes, [name]]);
  });
}

for (
  const [name, method] of [
    ["list", "scan"],
    ["query", "scan"],
    ["history", "history"],
    ["conflicts", "read"],
    ["batch of gets", "batch"],
    ["mixed batch", "batch"],
    ["read-only transaction", "run"],
    ["transaction", "run"],
    ["Deno KV list", "scan"],
  ] as const
) {
  Deno.test(`a waiting request holds no memory, and delays no other: ${name}`, async () => {
    const h = harness({ tokens, workSizeBytesInFlightMax: 2 ** 20 });
    await serveAll(h);
    await using _waiting = await holdUp(h, method, Array(3).fill(smallRequests[name]));
    deepEqual(usedPools(h), []);
    await serveAll(h);
  });
}

Deno.test("eventual reads do not queue behind lists that wait for a leader", async () => {
  const h = harness({ tokens });
  await serveAll(h);
  await using _waiting = await holdUp(h, "scan", Array(100).fill(smallRequests.list));
  await serveAll(h, {
    list: get("/v1/kv?prefix=small/&consistency=eventual"),
    history: get("/v1/history/small/0?consistency=eventual"),
  });
});

Deno.test("lists that wait for memory leave their admission window to small ones", async () => {
  const h = harness({ tokens, workSizeBytesInFlightMax: 2 ** 26 });
  await send(h, { method: "PUT", path: "/v1/kv/large", body: new Uint8Array(600_000) });
  using taken = new Reservation(h.server.memory.work, "same");
  taken.resize(2 ** 26);
  const waiting = Array.from({ length: 40 }, () => send(h, get("/v1/kv?prefix=large")));
  await serveAll(h);
  h.clock.advance(5_000);
  for (const { status } of await Promise.all(waiting)) equal(status, 429);
});

Deno.test("an unordered stream starts beside stalled ones that fill the pool of queries", async () => {
  const h = harness({ tokens, querySizeBytesInFlightMax: 2 ** 22 });
  const body = new TextEncoder().encode(JSON.stringify({ n: 1, text: "x".repeat(100_000) }));
  const headers = { "content-type": "application/json" };
  await send(h, { method: "PUT", path: "/v1/kv/a", body, headers });
  using stalled = new Reservation(h.server.memory.queries, "same");
  stalled.resize(2 ** 22);
  const sent = send(h, { ...get("/v1/kv?where=n=1"), headers: { accept: "application/x-ndjson" } });
  await settled();
  equal(stalled.pool.hasWaiters, false);
  ok((await (await sent).text()).includes('"key":"a"'));
  equal(stalled.pool.usedBytes, stalled.sizeBytes);
});
