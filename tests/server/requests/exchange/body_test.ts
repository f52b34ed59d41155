/**
 * Request bodies within their limits.
 *
 * @module
 */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { BodyReader } from "../../../../server/requests/exchange/body.ts";
import { Timeouts } from "../../../../server/requests/exchange/timeouts.ts";
import { RequestError } from "../../../../server/formats/errors.ts";
import { afterWaiting, settled } from "../../../support/server/held_calls.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { type Harness, harness, problem } from "../../../support/server/harness.ts";

const mebibyte = 1_048_576;

/** A body of which `sent` bytes come, and then nothing. */
function stalled(sent: number): { body: ReadableStream<Uint8Array>; stop: () => void } {
  let controller: ReadableStreamDefaultController<Uint8Array> | undefined;
  const body = new ReadableStream<Uint8Array>({
    start(started) {
      controller = started;
      if (sent > 0) started.enqueue(new Uint8Array(sent));
    },
  });
  return { body, stop: () => controller?.error(new Error("gone")) };
}

function sendBatch(h: Harness, body: ReadableStream<Uint8Array>, declared: number) {
  const headers = { "content-type": "application/json", "content-length": String(declared) };
  return h.send("POST", "/v1/batch", { body, headers });
}

Deno.test("a declared length takes no memory from other requests", async () => {
  const h = harness({ bodySizeBytesInFlightMax: 64 * mebibyte });
  const bodies = [stalled(0), stalled(0), stalled(0)];
  const waiting = bodies.map(({ body }) => sendBatch(h, body, 64 * mebibyte));
  equal((await h.send("PUT", "/v1/kv/a", { body: "x" })).status, 200);
  const large = new Uint8Array(mebibyte);
  const headers = { "content-length": String(mebibyte) };
  equal((await h.send("PUT", "/v1/kv/b", { body: large, headers })).status, 200);
  for (const { stop } of bodies) stop();
  for (const answer of waiting) await problem(await answer, 400, "invalid_request");
});

Deno.test("a body that is lost between two nodes is not the client's error", async () => {
  for (const sizeBytes of [1_000, mebibyte]) {
    const body = new ReadableStream<Uint8Array>({
      pull: (controller) => controller.error(new RequestError("overloaded", "Interrupted")),
    });
    await problem(await sendBatch(harness(), body, sizeBytes), 429, "overloaded");
  }
});

Deno.test("a body does not keep the large buffers of its small reads", async () => {
  const h = harness();
  const buffer = new Uint8Array(65_536);
  const letters = [..."abc"];
  // Each read overwrites the buffer, so a view that was kept would show the last letter.
  const body = new ReadableStream<Uint8Array>(
    {
      pull(controller) {
        const letter = letters.shift();
        if (letter === undefined) controller.close();
        else controller.enqueue(buffer.fill(letter.charCodeAt(0)).subarray(0, 2));
      },
    },
    { highWaterMark: 0 },
  );
  equal((await h.send("PUT", "/v1/kv/a", { body })).status, 200);
  equal(await (await h.send("GET", "/v1/kv/a")).text(), "aabbcc");
});

Deno.test("received bodies fill the memory for large ones, not for small ones", async () => {
  const h = harness({ valueSizeBytesMax: 2 * mebibyte, bodySizeBytesInFlightMax: 64 * mebibyte });
  const { body, stop } = stalled(64 * mebibyte);
  const waiting = sendBatch(h, body, 64 * mebibyte);
  const large = () => {
    const headers = { "content-length": "2000000" };
    return h.send("PUT", "/v1/kv/large", { body: new Uint8Array(2_000_000), headers });
  };
  const small = { body: new Uint8Array(65_536), headers: { "content-length": "65536" } };
  await settled();
  await problem(await afterWaiting(h, large()), 429, "overloaded");
  equal((await h.send("PUT", "/v1/kv/small", small)).status, 200);
  stop();
  await problem(await waiting, 400, "invalid_request");
  equal((await large()).status, 200);
});

Deno.test("a slow body is 408 at the deadline", async () => {
  const h = harness();
  const { body } = stalled(10);
  const headers = { "ankylo-timeout": "2s" };
  const waiting = h.send("PUT", "/v1/kv/a", { body, headers });
  h.clock.advance(4_000);
  await problem(await waiting, 408, "request_timeout");
  await problem(await h.send("GET", "/v1/kv/a"), 404, "key_not_found");
});

Deno.test("a body that the stop of the server breaks off may be sent again", async () => {
  const h = harness();
  const [before, after] = [stalled(3), stalled(3)];
  const mistake = h.send("PUT", "/v1/kv/a", { body: before.body });
  before.stop();
  equal((await problem(await mistake, 400, "invalid_request")).retryable, false);
  const waiting = h.send("PUT", "/v1/kv/a", { body: after.body });
  h.closing.abort();
  after.stop();
  equal((await problem(await waiting, 503, "stopping")).retryable, true);
});

Deno.test("a body that came over a listener closed since may be sent again, however late it breaks", async () => {
  const h = harness();
  const [before, after] = [stalled(3), stalled(3)];
  const early = h.send("PUT", "/v1/kv/a", { body: before.body });
  for (const { bodies } of h.servers) bodies.listenerClosedAtMs = h.clock.monotonicMs();
  h.clock.advance(1);
  const late = h.send("PUT", "/v1/kv/a", { body: after.body });
  before.stop();
  after.stop();
  await problem(await early, 503, "stopping");
  await problem(await late, 400, "invalid_request");
});

Deno.test("small reads deliver a body intact, unless it is shorter than declared", async () => {
  const timeouts = new Timeouts(new ManualClock(), new AbortController().signal);
  const bodies = new BodyReader(timeouts, new ManualClock());
  const limits = { sizeBytesMax: mebibyte, code: "request_too_large", isCrowded: true } as const;
  for (const size of [0, 1, 8_192, 20_000, 65_535, 65_536, 65_537, 131_072, 300_001]) {
    const sent = Uint8Array.from({ length: size }, (_, at) => at % 251);
    for (const declared of [null, size, size >> 1, size + 9]) {
      const owner = {
        request: new Request("http://localhost", {
          method: "PUT",
          body: new Blob([sent]).stream(),
        }),
        startedAtMs: 0,
        deadlineMs: Infinity,
        caller: { tenant: "" },
        header: (name: string) => name === "content-length" ? declared?.toString() ?? null : null,
      };
      const read = async () => await bodies.read(owner, limits);
      if (declared === size + 9) await rejects(read, { code: "invalid_request" });
      else deepEqual(await read(), sent, `${size} bytes, declared ${declared}`);
    }
  }
});

Deno.test("a small body that arrives after its timeout or revocation takes no admission slot", async () => {
  for (const outcome of ["received", "request_timeout", "unauthorized"]) {
    const clock = new ManualClock();
    const timeouts = new Timeouts(clock, new AbortController().signal);
    const bodies = new BodyReader(timeouts, new ManualClock());
    const body = Promise.withResolvers<Uint8Array<ArrayBuffer>>();
    const caller = { tenant: "", isEnded: false };
    let admittedCount = 0;
    const reading = bodies.read(
      {
        request: { bytes: () => body.promise } as Request,
        startedAtMs: clock.monotonicMs(),
        deadlineMs: clock.monotonicMs() + 1_000,
        caller,
        header: (name) => name === "content-length" ? "1" : null,
        bodyReceived(bytes) {
          admittedCount++;
          return bytes;
        },
      },
      { sizeBytesMax: mebibyte, code: "request_too_large" },
    );
    if (outcome === "request_timeout") clock.advance(2_000);
    caller.isEnded = outcome === "unauthorized";
    timeouts.endRevoked();
    body.resolve(Uint8Array.of(1));
    equal(await Promise.resolve(reading).then(() => "received", ({ code }) => code), outcome);
    equal(admittedCount, outcome === "received" ? 1 : 0, outcome);
  }
});

Deno.test("a large body is joined in time slices, and a small one at once", async () => {
  for (const count of [2, 6]) {
    let [nowMs, pauseCount] = [0, 0];
    const clock = Object.assign(new ManualClock(), {
      monotonicMs: () => nowMs += 5,
      yield: () => Promise.resolve(void pauseCount++),
    });
    const timeouts = new Timeouts(clock, new AbortController().signal);
    const bodies = new BodyReader(timeouts, clock);
    const chunks = Array.from({ length: count }, (_, at) => new Uint8Array(mebibyte).fill(at));
    const bytes = await bodies.read(
      {
        request: new Request("http://localhost", {
          method: "PUT",
          body: ReadableStream.from(chunks),
        }),
        startedAtMs: 0,
        deadlineMs: Infinity,
        caller: { tenant: "" },
        header: () => null,
      },
      { sizeBytesMax: 8 * mebibyte, code: "request_too_large" },
    );
    deepEqual(bytes, await new Blob(chunks).bytes());
    equal(pauseCount, count === 2 ? 0 : count + 1);
  }
});
