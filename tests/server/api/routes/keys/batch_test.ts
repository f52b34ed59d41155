/**
 * `POST /v1/batch`.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { ShardError } from "../../../../../server/node/mod.ts";
import { packMessage, unpackMessage } from "../../../../../server/formats/message_pack.ts";
import { harness, problem, put } from "../../../../support/server/harness.ts";

Deno.test("each operation runs on its own, in order, and the answer has the expected bytes", async () => {
  const h = harness();
  const stamp = await put(h, "a", "1");
  const response = await h.post(
    "/v1/batch",
    {
      operations: [
        { op: "get", key: "a" },
        { op: "get", key: "none" },
        { op: "set", key: "a", value: "2", ifMatch: stamp },
        { op: "set", key: "a", value: "3", ifMatch: stamp },
        { op: "set", key: "a", value: "4", ifNoneMatch: "*" },
        { op: "delete", key: "a" },
        { op: "delete", key: "a", ifMatch: "*" },
      ],
    },
    { "ankylo-session": stamp },
  );
  const { results } = await response.json();
  equal(
    JSON.stringify(results[0]),
    `{"status":200,"key":"a","value":"1","contentType":"text/plain","versionstamp":"${stamp}",` +
      '"expiresAt":null}',
  );
  const statuses = results.map((result: { status: number }) => result.status);
  equal(statuses.join(), "200,404,200,412,412,200,412");
  equal(results[1].code, "key_not_found");
  equal(results[5].deleted, true);
  equal(response.headers.get("ankylo-session"), results[5].versionstamp);
});

Deno.test("a batch travels as MessagePack both ways", async () => {
  const h = harness();
  const headers = { "content-type": "application/msgpack", accept: "application/msgpack" };
  const body = packMessage({
    operations: [{ op: "set", key: "a", value: "1" }, { op: "get", key: "a" }],
  });
  const response = await h.send("POST", "/v1/batch", { body, headers });
  const { results } = unpackMessage(await response.bytes()) as {
    results: { status: number; value?: unknown }[];
  };
  equal(results[1].value, "1");
  equal(results[1].status, 200);
});

Deno.test("POST /v1/batch refuses a body without operations by the field", async () => {
  const answer = await problem(await harness().post("/v1/batch", {}), 400, "invalid_request");
  equal(answer.field, "operations");
});

const refused: [string, Record<string, unknown>, number, string, string?][] = [
  ["an op that is none", { op: "put", key: "a" }, 400, "invalid_request", "op"],
  ["an add of text", { op: "add", key: "a", value: "1" }, 400, "invalid_request", "value"],
  [
    "an add with both times",
    { op: "add", key: "a", value: 1, ttl: "1s", window: "1s" },
    400,
    "invalid_request",
    "window",
  ],
  ["a get with a ttl", { op: "get", key: "a", ttl: "1s" }, 400, "invalid_request", "ttl"],
  [
    "a ttl that is none",
    { op: "set", key: "a", value: "", ttl: "soon" },
    400,
    "invalid_request",
    "ttl",
  ],
  ["a get with a value", { op: "get", key: "a", value: 1 }, 400, "invalid_request", "value"],
  [
    "a condition that is none",
    { op: "delete", key: "a", ifMatch: "x" },
    400,
    "invalid_request",
    "ifMatch",
  ],
  [
    "both conditions",
    { op: "set", key: "a", value: "", ifMatch: "*", ifNoneMatch: "*" },
    400,
    "invalid_request",
    "ifNoneMatch",
  ],
  ["a key that is too long", { op: "get", key: "k".repeat(2_049) }, 400, "key_too_large"],
  [
    "a value that is too long",
    { op: "set", key: "a", value: "x".repeat(11) },
    413,
    "value_too_large",
  ],
  [
    "a versionstamp that no commit has",
    {
      op: "set",
      key: "a",
      value: "",
      ifMatch: "00000000000000000001",
    },
    412,
    "precondition_failed",
  ],
];
for (const [name, operation, status, code, field] of refused) {
  Deno.test(`${name} fails alone: the operations around it run`, async () => {
    const h = harness({ valueSizeBytesMax: 10 });
    const response = await h.post("/v1/batch", {
      operations: [{ op: "set", key: "b", value: "1" }, operation, { op: "get", key: "b" }],
    });
    equal(response.status, 200);
    const { results } = await response.json();
    equal(results.length, 3);
    equal(results[0].status, 200);
    equal(`${results[1].status} ${results[1].code}`, `${status} ${code}`);
    equal(results[1].field, field === undefined ? undefined : `operations[1].${field}`);
    equal(results[2].value, "1");
  });
}

Deno.test("a batch is refused as a whole where its Idempotency-Key came with another body", async () => {
  const h = harness();
  h.database.batch = (operations) =>
    Promise.resolve(operations.map(() => ({
      kind: "write",
      result: { outcome: "request_mismatch" },
    })));
  const operations = [{ op: "set", key: "a", value: "1" }, { op: "get", key: "a" }];
  const response = await h.post("/v1/batch", { operations }, { "idempotency-key": "once" });
  await problem(response, 422, "idempotency_mismatch");
});

Deno.test("a batch has at most 10,000 operations, and may have none", async () => {
  const h = harness();
  for (const [count, status] of [[0, 200], [9_999, 200], [10_000, 200], [10_001, 400]]) {
    const operations = Array.from({ length: count }, () => ({ op: "get", key: "a" }));
    equal((await h.post("/v1/batch", { operations })).status, status, String(count));
  }
});

Deno.test("a batch that cannot start is a problem as a whole", async () => {
  const h = harness();
  h.database.failure = new ShardError("disk_full", "Cannot write: the disk is full");
  const operations = [{ op: "set", key: "a", value: "1" }];
  const response = await h.post("/v1/batch", { operations });
  equal(response.headers.get("retry-after"), "10");
  await problem(response, 507, "disk_full");
});

Deno.test("the values that an answer shows are bounded", async () => {
  const h = harness();
  await put(h, "big", "x".repeat(1_048_576));
  const operations = Array.from({ length: 66 }, () => ({ op: "get", key: "big" }));
  const { results } = await (await h.post("/v1/batch", { operations })).json();
  equal(results[63].status, 200);
  equal(results[64].code, "overloaded");
});

Deno.test("add, min and max in a batch answer the new number, and a window counts from the first", async () => {
  const h = harness();
  const add = { op: "add", key: "n", value: 2, window: "1s" };
  const operations = [
    add,
    add,
    { op: "min", key: "n", value: 3 },
    { op: "max", key: "n", value: 9 },
  ];
  const { results } = await (await h.post("/v1/batch", { operations })).json();
  equal(results.map((result: { value: number }) => result.value).join(), "2,4,3,9");
  const read = await h.post("/v1/batch", { operations: [{ op: "get", key: "n" }] });
  equal((await read.json()).results[0].expiresAt, "2026-09-21T14:13:22.000001Z");
});

Deno.test("the gets of a batch are as fresh as its query asks", async () => {
  const h = harness();
  h.cluster.isDataLeader = false;
  const operations = [{ op: "get", key: "a" }];
  await h.post("/v1/batch?consistency=bounded&max_staleness=2s", { operations });
  equal(h.database.asked.map(({ maxStalenessMicros }) => maxStalenessMicros).join(), "2000000");
  await problem(await h.post("/v1/batch?max_staleness=2s", { operations }), 400, "invalid_request");
});

Deno.test("a set in a batch may have a ttl, and a get shows when the value expires", async () => {
  const h = harness();
  const operations = [
    { op: "set", key: "a", value: "1", ttl: "1s" },
    { op: "get", key: "a" },
  ];
  const { results } = await (await h.post("/v1/batch", { operations })).json();
  equal(results[1].expiresAt, "2026-09-21T14:13:22.000001Z");
});

Deno.test("a touch in a batch tells if there was a value", async () => {
  const h = harness();
  await put(h, "a", "1");
  const operations = [
    { op: "touch", key: "a", ttl: "1s" },
    { op: "touch", key: "b", ttl: "1s" },
    { op: "touch", key: "a", ttl: "1s", value: 1 },
  ];
  const { results } = await (await h.post("/v1/batch", { operations })).json();
  equal(results.map((result: { touched?: boolean }) => result.touched).join(), "true,false,");
  equal(results[2].field, "operations[2].value");
});

Deno.test("a lone get is read at once, unless it is remembered or has others beside it", async () => {
  const h = harness();
  await put(h, "a", "1");
  Object.assign(h.database, { getNow: () => ({ value: undefined, version: 1 }) });
  const get = { op: "get", key: "a" };
  const statusOf = async (operations: object[], headers = {}) =>
    (await (await h.post("/v1/batch", { operations }, headers)).json()).results[0].status;
  // A front has no data to read at once.
  equal(await statusOf([get]), h.fronts === undefined ? 404 : 200);
  equal(await statusOf([get, get]), 200);
  equal(await statusOf([get], { "idempotency-key": "k" }), 200);
  equal(await statusOf([{ op: "delete", key: "a" }]), 200);
});

Deno.test("a write that fails in a batch is unknown if an earlier attempt may have applied it", async () => {
  const h = harness();
  const error = new ShardError("no_leader", "Cannot answer");
  h.database.batch = (operations) =>
    Promise.resolve(operations.map(() => ({ kind: "failed", error })));
  const codesOf = async (headers: Record<string, string>) => {
    const operations = [{ op: "delete", key: "a" }, { op: "get", key: "a" }];
    const { results } = await (await h.post("/v1/batch", { operations }, headers)).json();
    return results.map(({ code }: { code: string }) => code).join();
  };
  equal(await codesOf({}), "no_leader,no_leader");
  equal(await codesOf({ "ankylo-in-doubt": "1" }), "outcome_unknown,no_leader");
});
