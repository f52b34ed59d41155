/**
 * What a cancellation must spare, and what a listed response must not keep in memory.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { Exchange } from "../../../../server/requests/exchange/exchange.ts";
import { leaseIdLength } from "../../../../storage/definitions.ts";
import type { Json } from "../../../conformance/caller.ts";
import { type Harness, harness, put } from "../../../support/server/harness.ts";
import { grant } from "../access/made_tokens.ts";

const root = { authorization: "Bearer root-secret" };
const everything = { address: "10.0.0.7" };
const largeKeys = ["a/1", "a/2", "a/3", "a/4"];

async function list(h: Harness, query = ""): Promise<Json[]> {
  return (await (await h.send("GET", `/v1/running?${query}`, { headers: root })).json()).requests;
}

async function cancel(h: Harness, selector: object): Promise<Json[]> {
  return (await (await h.post("/v1/admin/running/cancel", selector, root)).json()).cancelled;
}

async function withLargeValues(): Promise<Harness> {
  const h = harness();
  for (const key of largeKeys) await put(h, key, "x".repeat(500_000));
  return h;
}

/** Cancels a transaction with a large result while it commits, and returns its response. */
async function cancelledTransaction(h: Harness): Promise<Response> {
  const [begun, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const run = h.database.run.bind(h.database);
  h.database.run = (command, options) => {
    if (command.kind !== "transaction" || command.mutations.length === 0) {
      return run(command, options);
    }
    begun.resolve();
    return resumed.promise.then(() => run(command, options));
  };
  const mutations = [{ op: "set", key: "b", value: 1 }];
  const writing = h.post("/v1/txn", { mutations, reads: largeKeys });
  await Promise.race([begun.promise, writing]);
  equal((await cancel(h, everything)).length, 1);
  resumed.resolve();
  return await writing;
}

Deno.test("a write that outlasts its cancellation reports even a large result", async () => {
  const response = await cancelledTransaction(await withLargeValues());
  equal((await response.json()).reads.length, largeKeys.length);
});

Deno.test("a second cancellation breaks off that result", async () => {
  const h = await withLargeValues();
  const response = await cancelledTransaction(h);
  const [{ kind, shape }] = await cancel(h, everything);
  deepEqual([kind, shape], ["stream", "*, a/*"]);
  await rejects(response.json());
});

Deno.test("a renewal that is cancelled still renews its lease, and says so", async () => {
  const h = harness();
  const id = "1".repeat(leaseIdLength);
  const { promise, resolve } = Promise.withResolvers<void>();
  h.database.lease = () => promise.then(() => ({ outcome: "done", owner: "", id, ttlMs: 5_000 }));
  const renewing = h.send("PUT", `/v1/leases/${id}`);
  while ((await list(h)).length === 0) await setImmediate();
  await cancel(h, everything);
  resolve();
  deepEqual(await (await renewing).json(), { id, ttlMs: 5_000 });
});

Deno.test("the ID of a token does not select another token with that name", async () => {
  const h = harness({ tokens: [{ name: "root", token: "root-secret" }] });
  const made = [["1a", "shop"], ["2b", "1a"], ["3c", "root"]].map(([id, name]) =>
    grant(h.cluster, { id, name }, { "a/": "read" })
  );
  const watches = await Promise.all(
    [root, ...await Promise.all(made)].map((headers) =>
      h.send("GET", "/v1/watch?prefix=a/", { headers })
    ),
  );
  for (const id of ["1a", "root", "2b", "3c"]) {
    deepEqual((await list(h, `token=${id}`)).map(({ token }) => token), [id]);
    deepEqual((await cancel(h, { token: id })).map(({ token }) => token), [id]);
  }
  await Promise.all(watches.map((watch) => watch.text()));
});

Deno.test("an unread response does not keep the values that it was made of", async () => {
  const h = await withLargeValues();
  const operations = largeKeys.map((key) => ({ op: "get", key }));
  const response = await h.post("/v1/batch", { operations });
  const [work] = h.servers.flatMap(({ timeouts }) => timeouts.works);
  ok(work.activity instanceof Exchange);
  const { asked, answered, touched } = work.activity;
  ok([asked, answered, touched].every((message) => message === undefined));
  // The runtime keeps the stream, and so this work, for as long as its connection is open.
  await cancel(h, everything);
  equal(work.activity, undefined);
  await rejects(response.bytes());
});
