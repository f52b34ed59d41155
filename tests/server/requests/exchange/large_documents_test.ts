/**
 * A parsed document takes many times its size, so no response has more than one at a time.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { mock } from "node:test";
import { contentObject } from "../../../../server/formats/entries.ts";
import { packMessage, unpackMessage } from "../../../../server/formats/message_pack.ts";
import type { Json } from "../../../conformance/caller.ts";
import { harness } from "../../../support/server/harness.ts";

const document = { items: Array(20_000).fill({ a: 1 }) };
const keys = ["a", "b", "c", "d", "e", "f"];

const requests: readonly (readonly [request: string, list: string, body?: object])[] = [
  ["GET /v1/kv?end=g", "entries"],
  ["GET /v1/history/versions?values", "versions"],
  ["POST /v1/txn", "reads", { reads: keys.map((key) => ({ key })) }],
  ["POST /v1/batch", "results", { operations: keys.map((key) => ({ op: "get", key })) }],
  ["GET /v1/queue/jobs?peek=10", "items"],
  ["POST /v1/queue/jobs/take?limit=10", "items"],
];

for (const [request, list, body] of requests) {
  for (const type of ["application/json", "application/msgpack"]) {
    Deno.test(`${request} pauses between the documents of a response in ${type}`, async () => {
      const h = harness();
      const headers = { "content-type": "application/json" };
      for (const key of keys) {
        for (const write of [`PUT /v1/kv/${key}`, "PUT /v1/kv/versions", "POST /v1/queue/jobs"]) {
          const [method, path] = write.split(" ");
          ok((await h.send(method, path, { headers, body: JSON.stringify(document) })).ok);
        }
      }
      let steps = "";
      h.clock.yield = () => Promise.resolve(void (steps += " "));
      const { parse } = JSON;
      const spy = mock.method(JSON, "parse", (text: string) => {
        if (text.length > 100_000) {
          steps += "p";
          h.clock.advance(10);
        }
        return parse(text);
      });
      const [method, path] = request.split(" ");
      const response = await h.send(method, path, {
        headers: { accept: type, ...body && headers },
        body: JSON.stringify(body),
      }).finally(() => spy.mock.restore());
      const isJson = type.endsWith("json");
      const result: Json = isJson ? await response.json() : unpackMessage(await response.bytes());
      deepEqual(result[list].map(({ value }: Json) => value), keys.map(() => document));
      equal(steps.replaceAll(" ", "").length, isJson ? 0 : keys.length);
      ok(steps.includes(" ") && !steps.includes("pp"), steps);
    });
  }
}

Deno.test("contentObject() leaves a larger document unparsed until it is packed", () => {
  const bytes = new TextEncoder().encode(JSON.stringify(document));
  const content = contentObject({
    bytes,
    contentType: "application/json",
    version: 1,
    expiresAt: undefined,
  });
  equal(typeof content.value, "function");
  deepEqual(unpackMessage(packMessage(content)), {
    value: document,
    contentType: "application/json",
  });
});
