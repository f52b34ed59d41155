/**
 * Bodies as Go's `encoding/json` writes them without `omitempty`: every unset field is null.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { ExactClient } from "../../support/server/exact_client.ts";
import { loneNode } from "../../support/sharding/indexed_cluster.ts";

function nulls(names: string): Record<string, null> {
  return Object.fromEntries(names.split(" ").map((name) => [name, null]));
}

const mutation = nulls(
  "key keyBase64 value valueBase64 contentType field keepTtl upsert ttl window lease",
);

Deno.test("a null field of a data request counts as omitted, unless it is a condition", async () => {
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  const post = async (path: string, body: unknown, status = 200) => {
    const headers = { "idempotency-key": crypto.randomUUID() };
    const reply = await client.send(`POST ${path}`, JSON.stringify(body), headers);
    equal(reply.status, status, reply.text);
    return JSON.parse(reply.text);
  };
  const transaction = nulls("checks mutations reads label");
  const { versionstamp } = await post("/v1/txn", {
    ...transaction,
    mutations: [
      { ...mutation, op: "set", key: "null" },
      { ...mutation, op: "set", keyBase64: btoa("bytes"), valueBase64: btoa("x") },
      { ...mutation, op: "add", key: "sum", value: 2 },
      { ...mutation, op: "delete", key: "none" },
      { ...nulls("delay due backoff attempts jobId replace"), op: "enqueue", queue: "q", value: 1 },
    ],
  });
  const stored = await Promise.all([client.get("/v1/kv/null"), client.get("/v1/kv/bytes")]);
  deepEqual(stored, ["null", "x"]);

  const invalid = { op: "set", key: "a", valueBase64: btoa("{"), contentType: "application/json" };
  const refusal = await post("/v1/txn", { mutations: [{ ...mutation, ...invalid }] }, 400);
  equal(refusal.code, "invalid_json");

  const check = { ...nulls("keyBase64 where orAbsent prefix token lease"), key: "sum" };
  const reads = [{ key: "sum", keyBase64: null }];
  const read = await post("/v1/txn", {
    ...transaction,
    checks: [{ ...check, versionstamp }],
    reads,
  });
  equal(read.reads[0].value, 2);
  await post("/v1/txn", { checks: [{ ...check, versionstamp: null }] }, 409);
  await post("/v1/txn", { checks: [check] }, 400);

  const { id } = await post("/v1/queue/q/take", null);
  await post("/v1/queues/q/release", { ...nulls("reason delay dead interrupted refused"), id });
  await post("/v1/history/sum", { ...nulls("ttl keepTtl keepLease"), revertTo: versionstamp });

  const { results } = await post("/v1/batch", {
    operations: [
      { ...mutation, op: "get", keyBase64: btoa("sum") },
      { ...mutation, op: "delete", key: "sum", ifMatch: null },
    ],
  });
  deepEqual(results.map(({ status }: { status: number }) => status), [200, 400]);
  match(results[1].detail, /omitted instead of null/);
});
