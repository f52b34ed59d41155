import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { setImmediate } from "node:timers";
import { connect } from "../../../../client/mod.ts";
import { ShardError } from "../../../../server/node/mod.ts";
import { grant } from "../../requests/access/made_tokens.ts";
import { type Harness, harness, put } from "../../../support/server/harness.ts";
import { afterWaiting } from "../../../support/server/held_calls.ts";
import { settled } from "../../../support/server/queue_client.ts";
import { withNode } from "../../cli/harness.ts";
import { call, message, openKv, textKey, withKv } from "./kv_client.ts";

Deno.test("answerCall() begins before a larger body has come, and tells the same then", async () => {
  await withKv(async (kv) => {
    const value = new Uint8Array(10_000).fill(7);
    equal((await kv.set(["large"], value)).ok, true);
    deepEqual((await kv.get(["large"])).value, value);
    const check = { key: ["large"], versionstamp: null };
    equal((await kv.atomic().check(check).set(["large"], value).commit()).ok, false);
    const commit = () => kv.atomic().set(["other"], value).sum(["large"], 1n).commit();
    await rejects(commit, /Unspecified write error/);
    equal((await kv.get(["other"])).value, null);
    const names = Array.from({ length: 8 }, (_, at) => `${at}`.repeat(200));
    for (const name of names) await kv.set([name], name);
    const found = await kv.getMany(names.map((name) => [name]));
    deepEqual(found.map((entry) => entry.value), names);
  });
});

Deno.test("answerCall() tells why it refuses a larger commit over HTTP/1.1, and through a router", () => {
  const member = { peerListen: "127.0.0.1:0" };
  return withNode(async (_run, { url }) => {
    let join: string | undefined;
    while (join === undefined) {
      await new Promise((resolve) => setTimeout(resolve, 5));
      join = (await (await fetch(`${url}/v1/cluster`)).json()).members?.[0]?.peerAddress;
    }
    const large = new Uint8Array(10_000);
    const set = message([1, textKey("a")], [2, message([1, large], [2, 3])], [3, 1]);
    const sum = message([1, textKey("a")], [2, message([1, new Uint8Array(8)], [2, 2])], [3, 3]);
    const reason = /Failed to perform 'sum' mutation on a non-U64 value/;
    match(await call(url, "atomic_write", message([2, set], [2, sum])), reason);
    await withNode(async (_run, router) => {
      // The router must know the data node.
      await using db = connect(router.url, { timeout: "2m" });
      await db.get("a");
      using kv = await openKv(router.url);
      await rejects(kv.atomic().set(["a"], large).sum(["a"], 1n).commit(), reason);
    }, { ...member, name: "router", role: "router", join });
  }, member);
});

Deno.test("answerCall() does not end an answer that has begun over trouble of the cluster", async () => {
  const { app, clock, database, lines } = harness();
  const data = new Uint8Array(2_000);
  const body = message([2, message([1, textKey("a")], [2, message([1, data], [2, 3])], [3, 1])]);
  const headers = { "content-length": String(body.length) };
  database.failure = new ShardError("no_leader", "There is no leader");
  const write = () => app.request("/v2/atomic_write", { method: "POST", body, headers });
  const response = await write();
  equal(response.status, 200);
  let answer: string | undefined;
  const reading = response.bytes().then((bytes) => answer = bytes.toHex());
  for (let round = 0; answer === undefined; round++) {
    await new Promise((resolve) => setImmediate(resolve));
    clock.advance(50);
    if (round === 20) database.failure = undefined;
  }
  match(await reading, /^0801/);
  database.failure = new ShardError("request_too_large", "It is too large");
  equal((await (await write()).bytes()).length, 0);
  deepEqual(lines.map(({ event, fields }) => [event, fields.reason]), [
    ["call_refused", "request_too_large"],
  ]);
});

Deno.test("answerCall() does not try again for a token that was revoked", async () => {
  const h = harness({ tokens: [{ name: "root", token: "r" }] });
  const token = await grant(h.cluster, { name: "shop" }, { "": "write" });
  const data = new Uint8Array(2_000);
  const body = message([2, message([1, textKey("a")], [2, message([1, data], [2, 3])], [3, 1])]);
  const headers = { ...token, "content-length": String(body.length) };
  h.database.failure = new ShardError("no_leader", "There is no leader");
  const response = await h.send("POST", "/v2/atomic_write", { body, headers });
  await settled();
  await h.cluster.run({ kind: "access", change: { step: "revoke", id: "shop", withMade: false } });
  h.database.failure = undefined;
  h.clock.advance(100);
  // Broken off, not refused: an earlier attempt may have been applied.
  await rejects(response.bytes());
  const all = await h.send("GET", "/v1/kv", { headers: { authorization: "Bearer r" } });
  deepEqual((await all.json()).entries, []);
});

/** Reads the key `a`, with a body that is large enough for an early answer. */
function readEarly(h: Harness): Promise<Response> {
  const range = message([1, textKey("a")], [2, textKey("b")], [3, 1]);
  const body = message([1, range], [9, new Uint8Array(1_024)]);
  const headers = { "content-length": String(body.length) };
  return h.send("POST", "/v2/snapshot_read", { body, headers });
}

Deno.test("answerCall() keeps the place of a request until its work is done", async () => {
  const h = harness({ requestCountMax: 1 });
  const { readable: body, writable } = new TransformStream();
  const headers = { "content-length": "2000" };
  const first = await h.send("POST", "/v2/snapshot_read", { body, headers });
  equal((await h.send("GET", "/v1/kv/a")).status, 429);
  await writable.close();
  await first.bytes();
  equal((await h.send("GET", "/v1/kv/a")).status, 404);
});

Deno.test("answerCall() counts a large answer until it is read, and makes none without room", async () => {
  const h = harness({ answerSizeBytesInFlightMax: 900_000 });
  await put(h, "%02a%00", "x".repeat(900_000));
  const body = message([1, message([2, "\xff"], [3, 1])]);
  const read = () => h.send("POST", "/v2/snapshot_read", { body });
  const whole = await (await read()).bytes();
  equal((await (await readEarly(h)).bytes()).toBase64(), whole.toBase64());
  const unread = await readEarly(h);
  await settled();
  equal(h.server.memory.responses.usedBytes, whole.length);
  equal((await afterWaiting(h, read())).status, 503);
  await unread.body?.cancel();
  equal(h.server.memory.responses.usedBytes, 0);
});

Deno.test("answerCall() waits beyond the deadline for the body of a response that has begun", async () => {
  const h = harness();
  const bytes = message([
    2,
    message([1, textKey("a")], [2, message([1, new Uint8Array(2_000)], [2, 3])], [3, 1]),
  ]);
  const body = ReadableStream.from((async function* () {
    await h.clock.sleep(20_000);
    yield bytes;
  })());
  const headers = { "content-length": String(bytes.length) };
  const response = await h.send("POST", "/v2/atomic_write", { body, headers });
  await settled();
  h.clock.advance(20_000);
  match((await response.bytes()).toHex(), /^0801/);
});
