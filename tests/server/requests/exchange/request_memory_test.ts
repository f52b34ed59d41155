/**
 * Large responses that clients read slowly, or not at all.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { ShortageError } from "../../../../server/requests/exchange/request_memory.ts";
import { Reservation } from "../../../../storage/env/mod.ts";
import { RequestError } from "../../../../server/formats/errors.ts";
import { withFronts } from "../../../support/server/application.ts";
import { type Harness, harness, problem } from "../../../support/server/harness.ts";
import { afterWaiting, settled } from "../../../support/server/held_calls.ts";
import { message } from "../../api/kv_connect/kv_client.ts";

const size = 600_000;
const path = "/v1/kv/large";
const value = Uint8Array.from({ length: size }, (_, at) => at % 251);

async function withValue(answerSizeBytesInFlightMax: number): Promise<Harness> {
  const h = harness({ answerSizeBytesInFlightMax });
  await h.send("PUT", path, { body: value });
  return h;
}

async function reader(h: Harness): Promise<ReadableStreamDefaultReader<Uint8Array>> {
  const { body } = await h.send("GET", path);
  ok(body !== null);
  return body.getReader();
}

Deno.test("a large response counts until it is read, cancelled or timed out", async () => {
  const h = await withValue(3 * size);
  const { responses } = h.server.memory;
  const [whole, cancelled, slow] = [await h.send("GET", path), await reader(h), await reader(h)];
  equal(whole.headers.get("content-length"), String(size));
  equal(responses.usedBytes, 3 * size);
  deepEqual(await whole.bytes(), value);
  await cancelled.cancel();
  h.clock.advance(59_000);
  await slow.read();
  h.clock.advance(59_000);
  equal(responses.usedBytes, size);
  h.clock.advance(3_000);
  equal(responses.usedBytes, 0);
  await rejects(slow.read(), /waiting for the client to read/);
});

Deno.test("reads wait for unread responses, and get 429 if that takes too long", async () => {
  const h = await withValue(size);
  for (
    const send of [
      () => h.send("GET", path),
      () => h.send("GET", "/v1/kv"),
      () => h.post("/v1/txn", { reads: ["large"] }),
      () => h.post("/v1/batch", { operations: [{ op: "get", key: "large" }] }),
    ]
  ) {
    const unread = await reader(h);
    await problem(await afterWaiting(h, send()), 429, "overloaded");
    const waiting = send();
    await settled();
    equal((await h.send("HEAD", path)).status, 200);
    await unread.cancel();
    h.clock.advance(20);
    ok((await (await waiting).bytes()).length >= size);
  }
  deepEqual(Object.values(h.server.memory).filter(({ usedBytes }) => usedBytes > 0), []);
});

Deno.test("a write whose response is large is never refused once it has happened", async () => {
  const h = await withValue(1);
  const body = { mutations: [{ op: "delete", key: "large" }], reads: ["large"] };
  const kept = await h.post("/v1/txn", body);
  equal((await h.post("/v1/txn", { mutations: body.mutations })).status, 200);
  equal((await kept.json()).reads.length, 1);
});

Deno.test(
  "responses that were admitted together are bounded without a memory limit",
  withFronts(0, async () => {
    for (const [mutations, end] of [[[], "refused"], [[{ op: "delete", key: "a" }], "cut"]]) {
      const h = await withValue(size);
      const sent = Array.from(
        { length: 4 },
        () => h.post("/v1/txn", { mutations, reads: ["large"] }),
      );
      const ends = (await Promise.all(sent)).map((one) =>
        one.bytes().then(() => one.ok ? "whole" : "refused", () => "cut")
      );
      deepEqual(await Promise.all(ends), ["whole", "whole", end, end]);
    }
  }),
);

Deno.test("a large error is refused like any large response, and its request ends", async () => {
  const h = await withValue(size);
  const unread = await reader(h);
  const error = new RequestError("invalid_request", "Invalid", { key: "x".repeat(size) });
  h.database.get = () => Promise.reject(error);
  // The first fails at once, and the second after a wait.
  for (
    const getNow of [() => {
      throw error;
    }, () => undefined]
  ) {
    h.database.getNow = getNow;
    await problem(await h.send("GET", "/v1/kv/a"), 429, "overloaded");
  }
  deepEqual(h.servers.filter(({ inWorkCount }) => inWorkCount > 0), []);
  await unread.cancel();
});

Deno.test("a stalled response gives way to a waiting one, and one that is being read does not", async () => {
  const h = await withValue(2 * size);
  const [read, stalled] = [await reader(h), await reader(h)];
  h.clock.advance(5_000);
  await read.read();
  const waiting = h.send("GET", path);
  await settled();
  h.clock.advance(1_100);
  deepEqual(await (await waiting).bytes(), value);
  await rejects(stalled.read());
  equal((await read.read()).done, false);
});

Deno.test(
  "an HTTP/2 connection that does not read delays only its own reads",
  withFronts(0, async () => {
    const h = await withValue(Infinity);
    const { memory } = h.server.admission;
    memory.plan = {
      ...memory.plan,
      poolBytesMax: { ...memory.plan.poolBytesMax, http2_responses: size },
    };
    const route = h.server.routes.find(({ method, path }) =>
      method === "GET" && path.startsWith("/v1/kv/")
    );
    ok(route !== undefined);
    const { promise: completed, resolve } = Promise.withResolvers<void>();
    const get = async (port: number): Promise<Response> => {
      const connection = { remoteAddr: { hostname: "127.0.0.1", port }, completed };
      const request = new Request(`http://localhost${path}`, { headers: { host: "localhost" } });
      return await h.server.serve(route, request, connection);
    };
    await (await get(1)).bytes();
    equal((await afterWaiting(h, get(1))).status, 429);
    const waiting = get(1);
    equal((await get(2)).status, 200);
    resolve();
    equal((await waiting).status, 200);
  }),
);

Deno.test("the large frames of a Deno KV watch count until they are read, cut off or cancelled", async () => {
  const h = harness({ answerSizeBytesInFlightMax: size });
  const { responses } = h.server.memory;
  const put = () => h.send("PUT", "/v1/kv/%02a%00", { body: value });
  const watch = async (): Promise<ReadableStreamDefaultReader<Uint8Array>> => {
    const { body, status } = await h.send("POST", "/v2/watch", {
      body: message([1, message([1, "\x02a\0"])]),
    });
    ok(status === 200 && body !== null);
    return body.getReader();
  };
  await put();
  const stalled = await watch();
  const frameBytes = responses.usedBytes;
  ok(frameBytes > size);
  h.clock.advance(5_000);
  const opening = watch();
  await settled();
  equal(responses.usedBytes, frameBytes);
  h.clock.advance(1_100);
  const reading = await opening;
  equal((await stalled.read()).done, true);
  let readBytes = 0;
  while (readBytes < frameBytes) readBytes += (await reading.read()).value?.length ?? Infinity;
  deepEqual([readBytes, responses.usedBytes], [frameBytes, 0]);
  await put();
  const next = reading.read();
  while (responses.usedBytes === 0) await settled().then(() => h.clock.advance(20));
  equal((await next).done, false);
  await reading.cancel();
  equal(responses.usedBytes, 0);
});

Deno.test("a shortage has no stack frames, which would keep the values of its attempt", () => {
  const { stack, message } = new ShortageError(new Reservation(harness().server.memory.work), 1);
  equal(stack, message);
});
