/**
 * A watch as a stream: pieces, pace, and how it ends.
 *
 * @module
 */
import { deepEqual, equal, match, notEqual } from "node:assert/strict";
import { restMsMin, turnCountMax } from "../../../../../server/requests/exchange/stream_pacer.ts";
import {
  eventBytes,
  progressText,
  resetText,
} from "../../../../../server/api/routes/keys/watch_stream.ts";
import type { WatchEvent } from "../../../../../server/node/mod.ts";
import { servingCount } from "../../../../support/server/application.ts";
import { Listener, pace, watching } from "../event_listener.ts";
import { harness, put } from "../../../../support/server/harness.ts";

Deno.test("only the last event of a commit that a client sees has an id", async () => {
  const h = harness();
  const all = await watching(h);
  const some = await watching(h, "?prefix=a");
  const mutations = ["a1", "a2", "b1"].map((key) => ({ op: "set", key, value: "x" }));
  equal((await h.post("/v1/txn", { mutations })).status, 200);
  const ids = async (listener: Listener, count: number) =>
    (await listener.take(count)).map((told) => [told?.data?.key, told?.id !== undefined]);
  deepEqual(await ids(all, 3), [["a1", false], ["a2", false], ["b1", true]]);
  deepEqual(await ids(some, 2), [["a1", false], ["a2", true]]);
});

Deno.test("a busy watch gathers events while it waits for its turn", async () => {
  const h = harness();
  const response = await h.send("GET", "/v1/watch");
  const reader = response.body?.getReader();
  const text = async () => new TextDecoder().decode((await reader?.read())?.value);
  await text();
  await put(h, "a", "1");
  match(await text(), /^event: set\n/);
  const next = text();
  for (const value of ["2", "3", "4"]) await put(h, "a", value);
  await pace(h);
  equal((await next).split("event: set").length - 1, 3);
});

Deno.test("a commit that very many watches wait for goes to some at once, to others in turn", async () => {
  const h = harness();
  let toldCount = 0;
  const count = (turnCountMax + 5) * servingCount();
  for (let index = 0; index < count; index++) {
    const reader = (await h.send("GET", "/v1/watch")).body?.getReader();
    await reader?.read();
    reader?.read().then(() => toldCount++, () => {});
  }
  await put(h, "a", "1");
  for (let turn = 0; turn < 50; turn++) await Promise.resolve();
  equal(toldCount, turnCountMax * servingCount());
  h.clock.advance(restMsMin);
  for (let turn = 0; turn < 50; turn++) await Promise.resolve();
  equal(toldCount, count);
});

Deno.test("a client that asks for two pieces at once gets one after the other", async () => {
  const h = harness();
  const reader = (await h.send("GET", "/v1/watch")).body?.getReader();
  await reader?.read();
  const [watch] = h.database.watches;
  const next = watch.next.bind(watch);
  let askedCount = 0;
  watch.next = () => {
    equal(++askedCount, 1, "a watch is asked one thing at a time");
    return next().finally(() => askedCount--);
  };
  const pieces = [reader?.read(), reader?.read()];
  for (const key of ["a", "b"]) {
    await put(h, key, "1");
    await pace(h);
    const told = new TextDecoder().decode((await pieces.shift())?.value);
    deepEqual(told.match(/"key":"."/g), [`"key":"${key}"`]);
  }
});

Deno.test("a watch with large events does not wait for a turn", async () => {
  const h = harness();
  const first = await put(h, "a", "x".repeat(100_000));
  const response = await h.send("GET", "/v1/watch?from=2026-09-21T14:13:20.5Z");
  const reader = response.body?.getReader();
  await reader?.read();
  const told = new TextDecoder().decode((await reader?.read())?.value);
  equal(told.includes(`id: ${first}`), true);
  const next = reader?.read();
  await put(h, "b", "1");
  match(new TextDecoder().decode((await next)?.value), /"key":"b"/);
});

Deno.test("a client that does not read gets a reset, a client without events does not", async () => {
  const h = harness({ streamIdleMs: 5_000 });
  const idle = await watching(h, "?prefix=z");
  const waiting = idle.next();
  const slow = await h.send("GET", "/v1/watch");
  await put(h, "a", "1");
  h.clock.advance(6_000);
  equal(h.database.watches.size, 1);
  const listener = new Listener(h, slow);
  const told = await listener.take(3);
  deepEqual(told.map((one) => one?.event), [undefined, "progress", "reset"]);
  equal(told[2]?.data?.reason, "too_slow");
  equal(told[2]?.data?.resume, told[1]?.id);
  equal(await listener.next(), undefined);
  await put(h, "z", "1");
  equal((await waiting)?.event, "set");
});

Deno.test("a watch whose version an operator releases ends with a reset", async () => {
  const h = harness();
  const listener = await watching(h);
  for (const { id } of h.database.holders()) h.database.releaseHolder(id);
  const reset = await listener.next();
  deepEqual([reset?.event, reset?.data?.reason], ["reset", "released"]);
  // The stream cannot tell this from a Raft snapshot.
  equal(/operator.*replica was replaced/.test(JSON.stringify(reset?.data)), true);
});

Deno.test("a stopping server ends all watches without a reset, new ones at once", async () => {
  const h = harness();
  const listener = await watching(h);
  h.closing.abort();
  deepEqual(await listener.next(), { comment: "stopping" });
  equal(await listener.next(), undefined);
  const late = await watching(h);
  deepEqual(await late.next(), { comment: "stopping" });
  equal(h.database.watches.size, 0);
});

Deno.test("a long commit is sent in pieces, with one id", async () => {
  const h = harness();
  const response = await h.send("GET", "/v1/watch");
  const reader = response.body?.getReader();
  await reader?.read();
  const mutations = Array.from(
    { length: 300 },
    (_, index) => ({ op: "set", key: `k${index}`, value: "x".repeat(1_000) }),
  );
  equal((await h.post("/v1/txn", { mutations })).status, 200);
  let text = "";
  let pieceCount = 0;
  while (text.split("\n\n").length <= 300) {
    text += new TextDecoder().decode((await reader?.read())?.value);
    pieceCount++;
  }
  equal(pieceCount > 3 && pieceCount < 10, true, `${pieceCount} pieces`);
  equal(text.split("\nid: ").length - 1, 1);
});

Deno.test("a stream cut within a commit resumes before that commit", async () => {
  const h = harness({ streamIdleMs: 5_000 });
  const listener = await watching(h);
  const before = await put(h, "a", "1");
  equal((await listener.next())?.id, before);
  const mutations = Array.from(
    { length: 200 },
    (_, index) => ({ op: "set", key: `k${index}`, value: "x".repeat(1_000) }),
  );
  equal((await h.post("/v1/txn", { mutations })).status, 200);
  await listener.next();
  h.clock.advance(7_000);
  let told = await listener.next();
  while (told?.event === "set") told = await listener.next();
  deepEqual([told?.event, told?.data?.resume], ["reset", before]);
});

Deno.test("a failure ends the stream, is logged, and reveals nothing", async () => {
  const h = harness();
  const listener = await watching(h);
  const [watch] = h.database.watches;
  watch.next = () => Promise.reject(new Error("planted"));
  await put(h, "a", "1");
  deepEqual(await listener.next(), { comment: "internal_error" });
  equal(h.lines.at(-1)?.event, "watch_failed");
});

const encode = (text: string) => new TextEncoder().encode(text);
const event: WatchEvent = {
  kind: "set",
  key: "a\nb",
  version: 3,
  value: {
    bytes: encode('{\r\n"n":\n1}'),
    contentType: "application/json",
    version: 3,
    expiresAt: 1_000_000,
  },
  previous: { bytes: encode("x\ny"), contentType: "text/plain", version: 2, expiresAt: undefined },
};

const textOf = (withPrevious: boolean, isCommitEnd: boolean, given = event) =>
  new TextDecoder().decode(eventBytes(given, { withPrevious, isCommitEnd }));

Deno.test("eventBytes() keeps an event's data on one line, whatever is stored", () => {
  equal(
    textOf(false, true),
    "event: set\nid: 00000000000000030000\n" +
      'data: {"key":"a\\nb","value":{  "n": 1},"contentType":"application/json",' +
      '"versionstamp":"00000000000000030000","expiresAt":"1970-01-01T00:00:01.000000Z"}\n\n',
  );
  const withPrevious = textOf(true, false);
  equal(withPrevious.includes("id:"), false);
  match(withPrevious, /,"prev":\{"value":"x\\ny","contentType":"text\/plain",.*null\}\}\n\n$/);
});

Deno.test("eventBytes() shows no value of a key that has none", () => {
  const removed: WatchEvent = { ...event, kind: "expire", value: undefined, previous: undefined };
  equal(
    textOf(true, true, removed),
    "event: expire\nid: 00000000000000030000\n" +
      'data: {"key":"a\\nb","versionstamp":"00000000000000030000","prev":null}\n\n',
  );
});

Deno.test("eventBytes() encodes each form of an event once", () => {
  const shape = { withPrevious: false, isCommitEnd: true };
  equal(eventBytes(event, shape), eventBytes(event, { ...shape }));
  notEqual(eventBytes(event, shape), eventBytes(event, { ...shape, isCommitEnd: false }));
  match(new TextDecoder().decode(eventBytes(event, { ...shape, isExact: true })), /"valueBase64"/);
  const keyOnly = new TextDecoder().decode(eventBytes(event, { ...shape, isKeysOnly: true }));
  equal(keyOnly.includes('"value'), false);
});

Deno.test("progress has an id, a reset has none", () => {
  equal(
    progressText(3, undefined),
    'event: progress\nid: 00000000000000030000\ndata: {"versionstamp":"00000000000000030000"}\n\n',
  );
  const reset = resetText({ reason: "too_slow", oldestVersion: 2, resumeVersion: 1 });
  match(reset, /^event: reset\ndata: \{"reason":"too_slow","oldest":"0{15}20000",.*\}\n\n$/);
});
