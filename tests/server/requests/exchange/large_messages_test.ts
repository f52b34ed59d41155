import { deepEqual, equal, ok } from "node:assert/strict";
import { packMessage, unpackMessage } from "../../../../server/formats/message_pack.ts";
import { harness } from "../../../support/server/harness.ts";

const values = Array.from({ length: 20 }, (_, at) => ({ at, text: "é".repeat(20_000) }));
const keys = values.map((_, at) => `k${10 + at}`);

for (const type of ["application/json", "application/msgpack"]) {
  Deno.test(`Large requests and responses in ${type} are processed in slices`, async () => {
    const h = harness();
    const isJson = type.endsWith("json");
    let [nowMs, yieldCount] = [h.clock.monotonicMs(), 0];
    h.clock.monotonicMs = () => nowMs += 5;
    h.clock.yield = () => Promise.resolve(void yieldCount++);
    const call = async (path: string, message?: object) => {
      yieldCount = 0;
      const response = await h.send(message ? "POST" : "GET", path, {
        headers: { "content-type": type, accept: type },
        body: message && (isJson ? JSON.stringify(message) : packMessage(message)),
      });
      equal(response.status, 200, path);
      ok(yieldCount >= values.length / 2, `${path}: ${yieldCount} pauses`);
      const body = isJson ? await response.json() : unpackMessage(await response.bytes());
      return Object.values(body).find(Array.isArray)?.map(({ value }) => value);
    };
    await call("/v1/txn", {
      mutations: values.map((value, at) => ({ op: "set", key: keys[at], value })),
    });
    await call("/v1/batch", {
      operations: values.map((value) => ({ op: "set", key: "h", value })),
    });
    deepEqual(await call("/v1/kv?prefix=k"), values);
    deepEqual(await call("/v1/txn", { reads: keys }), values);
    deepEqual(
      await call("/v1/batch", { operations: keys.map((key) => ({ op: "get", key })) }),
      values,
    );
    deepEqual(await call("/v1/history/h"), values.toReversed());
  });
}
