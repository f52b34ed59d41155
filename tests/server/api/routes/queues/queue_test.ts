/**
 * Queues over HTTP.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { type Harness, harness, problem, put } from "../../../../support/server/harness.ts";
import { itemName } from "../../../../../server/queues/formats/queue_item.ts";
import { add, end, settled, take } from "../../../../support/server/queue_client.ts";

Deno.test("a queue gives its items out once each, in order, until they are ended", async () => {
  const h = harness();
  for (const value of ["a", "b", "c"]) await add(h, value);
  const taken = [await take(h), ...await Promise.all([take(h), take(h), take(h)])];
  deepEqual(taken.map((item) => item?.value), ["a", "b", "c", undefined]);
  equal(taken[0]?.tries, 1);
  for (const item of taken.slice(0, 3)) equal(await end(h, item?.id), true);
  equal(await end(h, taken[0]?.id), false);
  equal((await (await h.send("GET", "/v1/kv?count_only")).json()).count, 0);
});

Deno.test("a put that is repeated puts one item, and learns its id", async () => {
  const h = harness();
  const headers = { "idempotency-key": "k1" };
  const id = await add(h, "a", "", headers);
  h.clock.advance(1_000);
  equal(await add(h, "a", "", headers), id);
  const other = { body: "b", headers: { ...headers, "content-type": "text/plain" } };
  await problem(await h.send("POST", "/v1/queue/jobs", other), 422, "idempotency_mismatch");
  equal((await take(h))?.value, "a");
  equal(await take(h), undefined);
});

Deno.test("other keys under the prefix of a queue are no items", async () => {
  const h = harness();
  for (const key of ["jobs/0", "jobs/00", "jobs/1", "jobs/x"]) await put(h, key, "1");
  await add(h, "a");
  equal((await take(h))?.value, "a");
  equal(await take(h), undefined);
  await problem(await h.send("DELETE", "/v1/queue/jobs/0"), 404, "not_found");
  await problem(await h.send("POST", "/v1/queue/"), 400, "invalid_request");
  await problem(await h.send("POST", `/v1/queue/${"x".repeat(2_040)}`), 400, "key_too_large");
  await problem(await h.send("POST", "/v1/queue/jobs/take?for=0s"), 400, "invalid_request");
});

/** The key of an item that was due a minute ago, as after a slow commit or a restore. */
function oldKey(h: Harness): string {
  const due = h.clock.wallMicros() - 60_000_000;
  return `jobs/${itemName({ due, serial: "00000000", tryCount: 0 })}`;
}

Deno.test("an item that appears before the head of an empty queue is taken", async () => {
  const h = harness();
  equal(await take(h), undefined);
  await put(h, oldKey(h), "old");
  equal((await take(h))?.value, "old");
});

Deno.test("a waiting worker finds an item before the head, with few reads from the start", async () => {
  const h = harness();
  const scan = h.database.scan.bind(h.database);
  let wholeCount = 0;
  h.database.scan = (range, options) => {
    // As if deleted items made such a read take 20 ms.
    if (range.start === "jobs/0") {
      h.clock.advance(20);
      wholeCount++;
    }
    return scan(range, options);
  };
  const waiting = take(h, "?wait=5s");
  await settled();
  await put(h, oldKey(h), "old");
  for (let count = 0; count < 10; count++) await take(h);
  equal(wholeCount, 1);
  for (let second = 0; second < 6; second++, await settled()) h.clock.advance(1_000);
  equal((await waiting)?.value, "old");
});

Deno.test("the items that a take leaves behind keep their turn", async () => {
  const h = harness();
  for (const value of "ab") await add(h, value);
  h.clock.advance(1_000);
  await take(h);
  await add(h, "c");
  equal((await take(h))?.value, "b");
});
