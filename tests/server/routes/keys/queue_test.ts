/**
 * Queues over HTTP.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { harness, problem, put } from "../../../support/server/harness.ts";
import { add, end, take } from "../../../support/server/queue_client.ts";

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
