/**
 * Large answers that clients take slowly, or not at all.
 *
 * @module
 */
import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { appConfig } from "../../../server/http/context.ts";
import { AnswerMemory, answerSizeBytesSmall } from "../../../server/middleware/answer_memory.ts";
import { Shares } from "../../../server/middleware/shares.ts";
import { Timeouts } from "../../../server/middleware/timeouts.ts";
import { RequestError } from "../../../server/wire/errors.ts";
import { servingCount } from "../../support/server/application.ts";
import { harness, problem } from "../../support/server/harness.ts";
import { ManualClock } from "../../support/manual_clock.ts";

const size = 600_000;
const path = "/v1/kv/large";

function memory() {
  const clock = new ManualClock();
  const timeouts = new Timeouts(clock, new AbortController().signal);
  const shares = new Shares(2 * size, () => false);
  const answers = new AnswerMemory({ clock, config: appConfig() }, timeouts, shares);
  return { clock, timeouts, answers };
}

function someBytes(): Uint8Array {
  return Uint8Array.from({ length: size }, (_, index) => index % 251);
}

Deno.test("a large answer is counted until its last piece is read, and arrives whole", async () => {
  const { answers, timeouts } = memory();
  const bytes = someBytes();
  const body = answers.hold("", bytes);
  equal(answers.sizeBytesInFlight, size);
  deepEqual(await new Response(body).bytes(), bytes);
  equal(answers.sizeBytesInFlight, 0);
  equal(timeouts.countOf("answer"), 0);
});

Deno.test("the memory of an answer is released once when its client goes", async () => {
  const { answers, timeouts } = memory();
  const reader = answers.hold("", someBytes()).getReader();
  await reader.read();
  await reader.cancel();
  equal(answers.sizeBytesInFlight, 0);
  equal(timeouts.countOf("answer"), 0);
});

Deno.test("an answer that nobody reads is cut off with an error", async () => {
  const { answers, clock } = memory();
  const reader = answers.hold("", someBytes()).getReader();
  clock.advance(59_000);
  await reader.read();
  clock.advance(59_000);
  equal(answers.sizeBytesInFlight, size);
  clock.advance(3_000);
  equal(answers.sizeBytesInFlight, 0);
  await rejects(reader.read(), /waiting for the client to read/);
});

Deno.test("admit() keeps to the limit", () => {
  const { answers } = memory();
  answers.admit("", 2 * size);
  throws(() => answers.admit("", 2 * size + 1), { code: "overloaded" });
  answers.hold("", someBytes());
  answers.admit("", size);
  throws(() => answers.admit("", size + 1), { code: "overloaded" });
});

Deno.test("large answers have a length, and are refused while others fill the memory", async () => {
  const h = harness({ answerSizeBytesInFlightMax: 2 * size });
  const headers = { "content-type": "text/plain" };
  await h.send("PUT", path, { body: "x".repeat(size), headers });
  const first = await h.send("GET", path);
  equal(first.headers.get("content-length"), String(size));
  await problem(await h.send("GET", "/v1/kv"), 429, "overloaded");
  const head = await h.send("HEAD", path);
  equal(head.headers.get("content-length"), String(size));
  equal((await first.text()).length, size);
  const page = await h.send("GET", "/v1/kv");
  const text = await page.text();
  equal(page.headers.get("content-length"), String(text.length));
  equal(JSON.parse(text).entries[0].value.length, size);
});

Deno.test("a write whose answer is large is never refused once it has happened", async () => {
  const h = harness({ answerSizeBytesInFlightMax: 1 });
  const headers = { "content-type": "text/plain" };
  await h.send("PUT", path, { body: "x".repeat(answerSizeBytesSmall), headers });
  const body = { mutations: [{ op: "delete", key: "large" }], reads: ["large"] };
  const kept = await h.post("/v1/txn", body);
  equal(kept.status, 200);
  await problem(await h.post("/v1/txn", { reads: ["large"] }), 429, "overloaded");
  equal((await h.post("/v1/txn", { mutations: body.mutations })).status, 200);
  await kept.body?.cancel();
  equal((await h.post("/v1/txn", { reads: ["large"] })).status, 200);
});

Deno.test("batches and transactions that come at once hold no memory without a bound", async () => {
  const get = { op: "get", key: "large" };
  const cases = [
    ["/v1/batch", { operations: [get, { op: "get", key: "a" }] }, "refused"],
    ["/v1/txn", { reads: ["large"] }, "refused"],
    ["/v1/batch", { operations: [{ op: "delete", key: "a" }, get] }, "cut"],
    ["/v1/txn", { mutations: [{ op: "delete", key: "a" }], reads: ["large"] }, "cut"],
  ] as const;
  for (const [target, body, end] of cases) {
    const h = harness({ answerSizeBytesInFlightMax: 1.5 * size });
    await h.send("PUT", path, {
      body: "x".repeat(size),
      headers: { "content-type": "text/plain" },
    });
    const answers = await Promise.all(Array.from({ length: 6 }, () => h.post(target, body)));
    const heldCount = Math.floor(h.server.answers.sizeBytesInFlight / size);
    const ends = await Promise.all(
      answers.map((answer) =>
        answer.bytes().then(() => answer.ok ? "whole" : "refused", () => "cut")
      ),
    );
    const wholeCount = end === "cut" ? 3 : 2;
    deepEqual(ends.filter((one) => one !== "whole"), Array(ends.length - wholeCount).fill(end));
    // Each thread serves its requests in order. Threads interleave.
    const overtaken = ends.filter((one, place) =>
      one === end && ends[place + servingCount()] === "whole"
    );
    deepEqual(overtaken, []);
    deepEqual([heldCount, h.server.answers.sizeBytesInFlight], [wholeCount, 0]);
  }
});

Deno.test("a large error is refused like any large answer, and its request ends", async () => {
  const { send, servers, database } = harness({ answerSizeBytesInFlightMax: size });
  const name = "x".repeat(size / 2);
  const unread = servers[0].answers.hold("", someBytes());
  // The first fails at once, and the second after a wait.
  database.getNow = () => undefined;
  database.get = () => Promise.reject(new RequestError("invalid_request", "x".repeat(size)));
  for (const path of [`/v1/kv/a?${name}=1`, "/v1/kv/a"]) {
    const response = await send("GET", path);
    deepEqual([response.status, (await response.json()).code], [429, "overloaded"]);
  }
  deepEqual(servers.filter(({ inWorkCount }) => inWorkCount > 0), []);
  await unread.cancel();
});

Deno.test("while memory is scarce, a stalled answer gives way, and one that is being read does not", async () => {
  const { answers, clock } = memory();
  const [read, stalled] = [0, 1].map(() =>
    answers.hold("", someBytes(), undefined, true).getReader()
  );
  throws(() => answers.admit("", size), RequestError);
  clock.advance(5_000);
  await read.read();
  answers.admit("", size);
  await rejects(stalled.read());
  equal((await read.read()).done, false);
});
