/**
 * Admission control as clients meet it, over a database whose calls are held up.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { AdmissionController } from "../../../../server/requests/admission/controller.ts";
import { MemoryGuard } from "../../../../server/requests/admission/memory_guard.ts";
import { windowInitial } from "../../../../server/requests/admission/window.ts";
import { grant } from "../access/made_tokens.ts";
import { servingCount } from "../../../support/server/application.ts";
import { type Harness, harness, problem } from "../../../support/server/harness.ts";
import { heldUp, settled } from "../../../support/server/held_calls.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

const brief = { "ankylo-timeout": "200ms" };
const set = { op: "set", key: "k", value: 1 };

function put(h: Harness, key: string, headers = {}, init: RequestInit = {}) {
  return h.send("PUT", `/v1/kv/${key}`, { body: "v", headers, ...init });
}

/** Sends more requests than the windows of all threads take. */
async function flood(send: (at: number) => Promise<Response>, count = 4 * windowInitial) {
  const responses = Array.from({ length: count }, (_, at) => send(at));
  await settled();
  return responses;
}

async function pass(h: Harness, ms: number) {
  h.clock.advance(ms);
  await settled();
}

const ways: [string, Parameters<typeof heldUp>[1], (h: Harness) => Promise<Response>][] = [
  ["puts", "run", (h) => put(h, "k", brief)],
  ["deletes", "run", (h) => h.send("DELETE", "/v1/kv/k", { headers: brief })],
  ["range deletes", "run", (h) => h.send("DELETE", "/v1/kv?prefix=k", { headers: brief })],
  ["transactions", "run", (h) => h.post("/v1/txn", { mutations: [set] }, brief)],
  ["batches", "batch", (h) => h.post("/v1/batch", { operations: [set] }, brief)],
  ["lists", "scan", (h) => h.send("GET", "/v1/kv", { headers: brief })],
  ["counts", "count", (h) => h.send("GET", "/v1/kv?count_only", { headers: brief })],
  ["queue items", "run", (h) => h.post("/v1/queue/q", 1, brief)],
];

for (const [name, method, send] of ways) {
  Deno.test(`admission: ${name} that cannot finish in time get 429, and never start`, async () => {
    const h = harness();
    const calls = heldUp(h, method);
    const sent = await flood(() => send(h));
    await pass(h, 100);
    calls.open();
    const responses = await Promise.all(sent);
    const shed = responses.filter(({ ok }) => !ok);
    ok(shed.length > 0 && calls.count > 0);
    equal(calls.count, responses.length - shed.length);
    deepEqual(
      new Set(shed.map(({ status, headers }) => `${status} ${headers.get("retry-after")}`)),
      new Set(["429 1"]),
    );
    const { admission } = await (await h.send("GET", "/v1/status")).json();
    deepEqual([admission.shedCount, admission.queuedCount], [shed.length, 0]);
  });
}

// Guarantee: AVL-5
Deno.test("admission: a flood holds up no health check, other workload or other tenant", async () => {
  const h = harness({ tokens: [{ name: "a", token: "a" }, { name: "b", token: "b" }] });
  const headers = { authorization: "Bearer a" };
  const calls = heldUp(h, "run");
  const sent = await flood(() => put(h, "k", headers));
  equal((await h.send("GET", "/livez")).status, 200);
  equal((await h.send("GET", "/v1/kv/k", { headers })).status, 404);
  const before = calls.count;
  sent.push(put(h, "k", { authorization: "Bearer b" }));
  await settled();
  equal(calls.count, before + 1);
  calls.open();
  ok((await Promise.all(sent)).every(({ ok }) => ok));
});

Deno.test("admission: requests that are blocked do not keep the others out", async () => {
  const h = harness();
  const calls = heldUp(h, "run");
  const sent = await flood(() => put(h, "k"));
  ok(calls.count < sent.length);
  for (let step = 0; step < 4; step++) await pass(h, 250);
  equal(calls.count, sent.length);
  calls.open();
  await Promise.all(sent);
});

Deno.test("admission: a queued write is dropped once its client or its token is gone", async () => {
  const h = harness({ tokens: [{ name: "a", token: "a" }] });
  const shop = await grant(h.cluster, { name: "shop" }, { "": "write" });
  const calls = heldUp(h, "run");
  const sent = await flood(() => put(h, "k", shop));
  const leaving = new AbortController();
  const gone = put(h, "gone", shop, { signal: leaving.signal });
  const revoked = put(h, "revoked", shop);
  await settled();
  const before = calls.count;
  leaving.abort();
  await pass(h, 100);
  await problem(await gone, 408, "request_timeout");
  const headers = { authorization: "Bearer a" };
  ok((await h.send("DELETE", "/v1/admin/tokens/shop", { headers })).ok);
  await settled();
  calls.open();
  await problem(await revoked, 401, "unauthorized");
  await Promise.all(sent);
  equal(calls.count, before);
});

const large = { "content-length": "500000", host: "localhost" };

function upload(h: Harness, pull: (controller: ReadableStreamDefaultController) => void) {
  const body = new ReadableStream({ pull }, { highWaterMark: 0 });
  return put(h, "k", large, { body });
}

/** Returns a function that uploads on a connection which other requests use meanwhile. */
function http2Of(h: Harness): (body: BodyInit) => Promise<Response> {
  const completed = new Promise<void>(() => {});
  const connection = { remoteAddr: { hostname: "127.0.0.1", port: 1 }, completed };
  for (const { connections } of h.servers) connections.add(connection);
  return async (body) =>
    await h.handle(
      new Request("http://127.0.0.1/v1/kv/k", { method: "PUT", headers: large, body }),
      connection,
    );
}

Deno.test("admission: large bodies stay unread while they wait", async () => {
  const h = harness();
  const calls = heldUp(h, "run");
  let readCount = 0;
  const sent = await flood(() =>
    upload(h, (controller) => {
      readCount++;
      controller.enqueue(new Uint8Array(500_000));
      controller.close();
    }), 80);
  ok(readCount <= 60, `${readCount}`);
  calls.open();
  ok((await Promise.all(sent)).every(({ ok }) => ok));
});

Deno.test("admission: clients that do not send their bodies keep nobody out", async () => {
  const h = harness();
  const silent = await flood(() => upload(h, () => {}), 60);
  const sent = put(h, "k", large, { body: new Uint8Array(500_000) });
  for (let step = 0; step < 4; step++) await pass(h, 300);
  equal((await sent).status, 200);
  await pass(h, 6_000);
  ok((await Promise.all(silent)).every(({ status }) => status === 408));
});

Deno.test("admission: a small upload passes a queue of large ones", async () => {
  const h = harness();
  const silent = await flood(() => upload(h, () => {}));
  const headers = { ...large, "content-length": "100000" };
  equal((await put(h, "k", headers, { body: new Uint8Array(100_000) })).status, 200);
  for (let step = 0; step < 2; step++) await pass(h, 6_000);
  await Promise.all(silent);
});

Deno.test("admission: a slow upload over HTTP/2 counts its read buffer, or the bytes that have arrived", async () => {
  const h = harness();
  const send = http2Of(h);
  let count = 0;
  const slow = await flood(() => {
    const arrived = new Uint8Array(count++ % 2 === 0 ? 1_000 : 100_000);
    const body = new ReadableStream({ start: (stream) => stream.enqueue(arrived) });
    return send(body);
  }, 200);
  equal(h.server.memory.uploads.usedBytes, 100 * (65_536 + 100_000));
  equal((await send(new Uint8Array(500_000))).status, 200);
  await pass(h, 6_000);
  ok((await Promise.all(slow)).every(({ status }) => status === 408));
  equal(h.server.memory.uploads.usedBytes, 0);
});

Deno.test("admission: in a crowded pool, HTTP/2 uploads reserve ahead for only a second", async () => {
  const h = harness({ bodySizeBytesInFlightMax: 70_000_000 });
  const send = http2Of(h);
  const silent = await flood(() => send(new ReadableStream()), 150);
  ok(h.server.memory.uploads.usedBytes > 20_000_000);
  await pass(h, 1_000);
  equal(h.server.memory.uploads.usedBytes, 150 * 65_536);
  await pass(h, 6_000);
  await Promise.all(silent);
});

Deno.test("admission: over HTTP/2 an upload is read or refused at once", async () => {
  const h = harness({ bodySizeBytesInFlightMax: 70_000_000 });
  const calls = heldUp(h, "run");
  const chunk = new Uint8Array(500_000);
  const send = http2Of(h);
  const sent = await flood(() => send(chunk), 200 * servingCount());
  let refusedCount = 0;
  for (const one of sent) one.then(({ status }) => status === 429 && refusedCount++);
  await settled();
  const keptCount = sent.length - refusedCount;
  ok(keptCount >= 60 && keptCount <= 157, `${keptCount} bodies`);
  equal(h.server.memory.uploads.usedBytes, keptCount * chunk.length);
  calls.open();
  await settled();
  await pass(h, 4_800);
  const statuses = (await Promise.all(sent)).map(({ status }) => status);
  deepEqual(new Set(statuses), new Set([200, 429]));
  equal(calls.count, statuses.filter((status) => status === 200).length);
});

Deno.test("admission: a stopping server refuses what is still queued", async () => {
  const h = harness();
  const calls = heldUp(h, "run");
  const sent = await flood(() => put(h, "k"));
  h.closing.abort();
  await settled();
  await pass(h, 100);
  await problem(await sent[sent.length - 1], 503, "stopping");
  calls.open();
  equal((await sent[0]).status, 200);
  await Promise.all(sent);
});

Deno.test("admission: the newest goes first only if the queue cannot drain in time", async () => {
  for (const [count, isFifo] of [[20, true], [2_000, false]] as const) {
    const clock = new ManualClock();
    const controller = new AdmissionController(clock, new MemoryGuard(Infinity));
    const started: number[] = [];
    const startedAtMs = clock.monotonicMs();
    const requests = Array.from({ length: count }, async (_, at) => {
      const applicant = {
        request: { signal: { aborted: false } },
        caller: { tenant: "" },
        startedAtMs,
        deadlineMs: startedAtMs + 5_000,
        isUnsheddable: false,
        queuedMs: 0,
        slot: undefined,
      };
      await controller.admit(applicant, "query", 0, startedAtMs);
      started.push(at);
      await clock.sleep(100);
      controller.release(applicant, clock.monotonicMs(), 200);
    });
    for (let step = 0; step < 4; step++) {
      await settled();
      clock.advance(100);
    }
    await requests[0];
    ok(started.length > 12);
    equal(started.every((at, place) => at === place), isFifo);
    ok(isFifo || started.includes(count - 1));
  }
});
