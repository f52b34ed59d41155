/**
 * Hot paths write JSON as text, which the compiler cannot check against a schema. This test does so, with values
 * that have the optional fields.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { z } from "zod";
import { harness, put } from "../../../support/server/harness.ts";

Deno.test("JSON that routes write as text fits their schemas", async () => {
  const h = harness();
  const check = async (operation: string, response: Response): Promise<void> => {
    equal(response.status, 200, operation);
    const route = h.server.routes.find((one) => one.operation === operation);
    const isStream = response.headers.get("content-type") === "application/x-ndjson";
    const schema = isStream ? route?.line : route?.answer;
    ok(schema, operation);
    for (const line of (await response.text()).trimEnd().split("\n")) {
      equal(z.fromJSONSchema(schema).safeParse(JSON.parse(line)).error, undefined, line);
    }
  };
  // The last key looks like the start of the list in a history.
  const keys = ["bytes", "surrogate", "expiring", '"versions":['];
  await put(h, "bytes", "x", "application/octet-stream");
  await put(h, "surrogate", '"\\ud800"', "application/json");
  await put(h, "expiring?ttl=1h", "x");
  await put(h, encodeURIComponent(keys[3]), "x");
  await check("putKey", await h.send("PUT", "/v1/kv/%FF", { body: "x" }));
  for (const accept of ["application/json", "application/x-ndjson"]) {
    await check("listKeys", await h.send("GET", "/v1/kv", { headers: { accept } }));
  }
  for (const key of [...keys.map(encodeURIComponent), "%FF"]) {
    await check("getHistory", await h.send("GET", `/v1/history/${key}`));
  }
  const reads = [...keys, "missing"].map((key) => ({ key }));
  await check("runTransaction", await h.post("/v1/txn", { reads }));
  const operations = reads.map((read) => ({ op: "get", ...read }));
  await check("runBatch", await h.post("/v1/batch", { operations }));
});
