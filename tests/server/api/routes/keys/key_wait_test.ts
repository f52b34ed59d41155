/**
 * Reads that wait until their key has changed.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { keysIn } from "../../../../sharding/router/placed_cluster.ts";
import { clientOf, withLostShard } from "../../../../support/server/cluster_client.ts";
import { type Harness, harness, problem, put } from "../../../../support/server/harness.ts";

/** Lets a request get to where it waits. */
async function settled(): Promise<void> {
  for (let turn = 0; turn < 50; turn++) await Promise.resolve();
}

function get(h: Harness, query: string, init?: RequestInit): Promise<Response> {
  return h.send("GET", `/v1/kv/a?${query}`, init);
}

Deno.test("a read that waits answers at once what the client has not seen", async () => {
  const h = harness();
  const first = await put(h, "a", "1");
  h.clock.advance(1_000);
  const second = await put(h, "a", "2");
  for (const after of [first, `"${first}"`, `%22${first}%22`, "", "2026-09-21T14:13:21.5Z"]) {
    const answer = await get(h, `wait=30s&after=${after}`);
    deepEqual([answer.status, await answer.text()], [200, "2"], after);
    equal(answer.headers.get("etag"), `"${second}"`);
  }
  equal(await (await get(h, "wait=30s")).text(), "2");
  await h.send("DELETE", "/v1/kv/a");
  await problem(await get(h, `wait=30s&after=${second}`), 404, "key_not_found");
  equal(h.database.watches.size, 0);
});

Deno.test("a read that waits answers with the next change of its key", async () => {
  const h = harness();
  const seen = await put(h, "a", "1");
  const waiting = get(h, `wait=30s&after=${seen}`);
  await settled();
  await put(h, "a2", "another");
  await put(h, "a", "2");
  equal(await (await waiting).text(), "2");
  const born = h.send("GET", "/v1/kv/new?wait=30s");
  await settled();
  await put(h, "new", "3");
  equal(await (await born).text(), "3");
  const known = (await h.send("GET", "/v1/kv/new")).headers.get("etag");
  const gone = h.send("GET", `/v1/kv/new?wait=30s&after=${known}`);
  await settled();
  await h.send("DELETE", "/v1/kv/new");
  await problem(await gone, 404, "key_not_found");
  equal(h.database.watches.size, 0);
});

Deno.test("a read that waits is 304 at the end of its time, and costs no place meanwhile", async () => {
  const h = harness({ requestCountMax: 1, slowRequestMs: 1_000 });
  const seen = await put(h, "a", "1");
  const waiting = [get(h, `wait=10s&after=${seen}`)];
  await settled();
  waiting.push(h.send("GET", "/v1/kv/none?wait=10s"));
  await settled();
  equal((await h.send("GET", "/v1/kv/a")).status, 200);
  h.clock.advance(11_000);
  const [same, none] = await Promise.all(waiting);
  deepEqual([same.status, same.headers.get("etag")], [304, `"${seen}"`]);
  deepEqual([none.status, none.headers.get("etag")], [304, null]);
  equal((await get(h, `wait=0&after=${seen}`)).status, 304);
  equal(h.database.watches.size, 0);
  deepEqual(h.lines, [], "nothing was slow");
});

Deno.test("reads that wait count among the watches, and end with the client or the server", async () => {
  const h = harness({ watchCountMax: 2 });
  const seen = await put(h, "a", "1");
  const client = new AbortController();
  const left = get(h, `wait=5m&after=${seen}`, { signal: client.signal });
  const stopped = get(h, `wait=5m&after=${seen}`);
  await settled();
  await problem(await get(h, `wait=5m&after=${seen}`), 429, "overloaded");
  await problem(await h.send("GET", "/v1/watch"), 429, "overloaded");
  client.abort();
  await left;
  equal(h.database.watches.size, 1);
  h.closing.abort();
  await problem(await stopped, 503, "stopping");
  equal(h.database.watches.size, 0);
});

for (
  const query of [
    "after=",
    "wait=6m",
    "wait=soon",
    "wait=1s&after=x",
    "wait=1s&at=2026-09-21T14:13:20Z",
  ]
) {
  Deno.test(`a read with ${query} is refused`, async () => {
    const h = harness();
    await put(h, "a", "1");
    await problem(await get(h, query), 400, "invalid_request");
  });
}

Deno.test("a read cannot wait for what comes after the future", async () => {
  const h = harness();
  await put(h, "a", "1");
  await problem(await get(h, "wait=1s&after=2036-09-21T14:13:20Z"), 400, "invalid_request");
});

Deno.test("a read that waits goes on if other shards have lost the version of its idle one", async () => {
  const h = harness();
  const seen = await put(h, "a", "1");
  const watch = h.database.watch.bind(h.database);
  h.database.watch = () => {
    h.database.watch = watch;
    const reset = {
      kind: "reset",
      reason: "vacuumed",
      oldestVersion: 2,
      resumeVersion: 1,
    } as const;
    return { version: 1, next: () => Promise.resolve(reset), close() {} };
  };
  const waiting = get(h, `wait=30s&after=${seen}`);
  await settled();
  await settled();
  await put(h, "a", "2");
  equal(await (await waiting).text(), "2");
});

// Guarantee: AVL-4
Deno.test("a read that waits needs no other shard than that of its key", () =>
  withLostShard(async (cluster) => {
    const send = clientOf(cluster);
    const [key, other] = keysIn(cluster, 0);
    const path = `/v1/kv/${key}`;
    const { versionstamp } = (await send("PUT", path, { body: "1" })).body;
    const waiting = send.start("GET", `${path}?wait=1m&after=${versionstamp}`);
    await cluster.run(500);
    await cluster.put(other, "0");
    await cluster.run(3_000);
    await cluster.put(key, "2");
    deepEqual(await cluster.world.scheduler.until(waiting), { status: 200, body: 2 });
  }));
