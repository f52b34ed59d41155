import { deepEqual, equal, match, notEqual, ok } from "node:assert/strict";
import { contentTypeV8 } from "../../../../../server/node/mod.ts";
import { acceptPatch } from "../../../../../server/formats/forms.ts";
import { packMessage } from "../../../../../server/formats/message_pack.ts";
import { withFronts } from "../../../../support/server/application.ts";
import { type Reply, withClient } from "./patch_client.ts";

const returning = { prefer: "return=representation" };

function failureOf({ status, json: { code, reason, operation, path } }: Reply): unknown[] {
  return [status, code, reason, operation, path].filter((one) => one !== undefined);
}

// Guarantee: PAT-1
Deno.test("PATCH keeps the TTL, the type and every untouched byte", () =>
  withClient(async (client) => {
    const kept = '"id": 12345678901234567890,\n  "\\u0070":19.90, "s":"\\u00e9\\/"';
    await client.put("a?ttl=1h", `\ufeff{\n  ${kept}, "old":1\n}\n`, "application/geo+json");
    const expiry = (await client.get("a")).headers.get("ankylo-expires-at");
    const merged = await client.merge("a", '{ "old": null, "n": [ 1.50, 1e400 ] }');
    equal(merged.headers.get("etag"), `"${merged.json.versionstamp}"`);
    const patched = await client.patch("a", '[{"op":"add","path":"/n/-","value":-0.0}]', returning);
    equal(patched.headers.get("preference-applied"), "return=representation");
    const read = await client.get("a");
    for (const { text, headers } of [patched, read]) {
      equal(text, `\ufeff{\n  ${kept},"n":[1.50,1e400,-0.0]\n}\n`);
      equal(headers.get("content-type"), "application/geo+json");
      equal(headers.get("ankylo-expires-at"), expiry);
      equal(headers.get("etag"), read.headers.get("etag"));
    }
  }));

// Guarantee: PAT-1
Deno.test("A bad patch changes nothing, and its error names the operation and the path", () =>
  withClient(async (client) => {
    const { json: { versionstamp } } = await client.put("a", '{"n":1,"l":[1],"o":{}}');
    const deep = JSON.parse("[".repeat(64) + "1" + "]".repeat(64));
    const cases: [Record<string, unknown>, number, string, string][] = [
      [{ op: "test", path: "/n", value: "2" }, 409, "patch_failed", "test_failed"],
      ...["/x", "/l/1", "/l/-", "/l/00", "/l/length", "/n/0", "/constructor"].map((path) =>
        [{ op: "remove", path }, 409, "patch_failed", "path_not_found"] as typeof cases[0]
      ),
      [{ op: "replace", path: "/x", value: 1 }, 409, "patch_failed", "path_not_found"],
      [{ op: "add", path: "/l/2", value: 1 }, 409, "patch_failed", "path_not_found"],
      [{ op: "add", path: "/x/y", value: 1 }, 409, "patch_failed", "path_not_found"],
      [{ op: "copy", path: "/y", from: "/x" }, 409, "patch_failed", "path_not_found"],
      [{ op: "add", path: "/x", value: deep }, 422, "patch_too_complex", "too_deep"],
      [{ op: "move", path: "/o/o", from: "/o" }, 400, "invalid_request", "malformed"],
      [{ op: "add", path: "/x" }, 400, "invalid_request", "malformed"],
      [{ op: "copy", path: "/x" }, 400, "invalid_request", "malformed"],
      [{ op: "spam", path: "/x" }, 400, "invalid_request", "malformed"],
      ...["n", "/~2", ""].map((path) =>
        [{ op: "remove", path }, 400, "invalid_request", "malformed"] as typeof cases[0]
      ),
    ];
    for (const [operation, ...expected] of cases) {
      const reply = await client.patch("a", [{ op: "replace", path: "/n", value: 2 }, operation]);
      deepEqual(failureOf(reply), [...expected, 1, operation.path]);
      ok(String(reply.json.detail).includes(`1 (${operation.op} "${operation.path}")`));
    }
    for (const body of ["", "{", "{}", "[1]", "[] x"]) {
      equal((await client.patch("a", body)).status, 400, body);
    }
    equal((await client.get("a")).headers.get("etag"), `"${versionstamp}"`);
  }));

Deno.test("PATCH refuses absent keys, values that are not JSON, and other patch formats", () =>
  withClient(async (client) => {
    deepEqual(failureOf(await client.merge("none", "{}")), [404, "key_not_found", "absent"]);
    await client.put("text", "{}", "text/plain");
    await client.put("broken", '{"a":1');
    await client.put("latin1", Uint8Array.of(0x22, 0xe9, 0x22));
    await client.mutate({ op: "set", key: "v8", value: { n: 1 }, contentType: contentTypeV8 });
    for (const key of ["text", "broken", "latin1", "v8"]) {
      const added = await client.mutate({ op: "add", key, field: "n", value: 1 });
      for (const reply of [await client.merge(key, "{}"), added]) {
        deepEqual(failureOf(reply), [409, "patch_failed", "not_json"]);
      }
    }
    const refused = await client.merge("text", "{}", { "content-type": "text/plain" });
    equal(refused.status, 415);
    for (const { headers } of [refused, await client.send("OPTIONS", "kv/text")]) {
      equal(headers.get("accept-patch"), acceptPatch);
    }
  }));

Deno.test("PATCH honors If-Match, and a retry gets the first document", () =>
  withClient(async (client) => {
    const etag = (await client.put("a", "[]")).headers.get("etag") ?? "";
    const push = [{ op: "add", path: "/-", value: 1 }];
    const headers = { ...returning, "if-match": etag, "idempotency-key": "k" };
    const first = await client.patch("a", push, headers);
    const stale = await client.patch("a", push, { "if-match": etag });
    deepEqual([stale.status, `"${stale.json.versionstamp}"`], [412, first.headers.get("etag")]);
    equal((await client.patch("none", push, { "if-match": "*" })).status, 412);
    equal((await client.patch("a", push, { "if-none-match": "*" })).status, 400);
    const past = { "if-unmodified-since": "Sat, 01 Jan 2000 00:00:00 GMT" };
    equal((await client.patch("a", push, past)).status, 412);
    await client.patch("a", push);
    const again = await client.patch("a", push, headers);
    deepEqual([again.text, again.headers.get("etag")], ["[1]", first.headers.get("etag")]);
    equal((await client.patch("a", [], headers)).json.code, "idempotency_mismatch");
    const failing = () =>
      client.patch("a", [{ op: "remove", path: "/é" }], { "idempotency-key": "f" });
    deepEqual((await failing()).json, (await failing()).json);
    equal((await client.get("a")).text, "[1,1]");
  }));

// Guarantee: PAT-2
Deno.test("Patches stop at their limits of size, depth, operations and work", () =>
  withClient(async (client) => {
    await client.put("a", '["0123456789"]');
    const doubling = Array(100).fill({ op: "copy", from: "", path: "/-" });
    const grown = await client.patch("a", [...doubling, { op: "replace", path: "", value: 1 }]);
    deepEqual(failureOf(grown), [413, "value_too_large", "too_large", 16, "/-"]);
    const wrapping = Array(100).fill([
      { op: "add", path: "/0", value: [] },
      { op: "move", from: "/1", path: "/0/0" },
    ]).flat();
    deepEqual(failureOf(await client.patch("a", wrapping)).slice(2, 4), ["too_deep", 127]);
    const tests = Array(10_001).fill({ op: "test", path: "/0", value: "0123456789" });
    equal((await client.patch("a", tests.slice(1))).status, 200);
    equal((await client.patch("a", tests)).json.limit, 10_000);
    await client.put("deep", "[".repeat(100_000) + "]".repeat(100_000));
    equal((await client.merge("deep", "{}")).json.reason, "too_deep");
    await client.put("big", JSON.stringify({ n: 0, pad: "x".repeat(1_000_000) }));
    const adds = Array(10_000).fill({ op: "add", key: "big", field: "n", value: 1 });
    deepEqual(failureOf(await client.mutate(...adds)), [422, "patch_too_complex", "too_much_work"]);
    const huge = await client.merge("big", JSON.stringify({ more: "x".repeat(100_000) }));
    equal(huge.json.code, "value_too_large");
    deepEqual((await client.mutate(adds[0])).json.results, [1]);
  }));

Deno.test(
  "PATCH works through HTTP workers",
  withFronts(2, () =>
    withClient(async (client) => {
      await client.put("a", '{"é":1}');
      equal((await client.merge("a", '{"p":1.10}', returning)).text, '{"é":1,"p":1.10}');
      deepEqual((await client.mutate({ op: "add", key: "a", field: "é", value: 1 })).json.results, [
        2,
      ]);
      const failed = await client.patch("a", [{ op: "remove", path: "/€" }]);
      deepEqual(failureOf(failed), [409, "patch_failed", "path_not_found", 0, "/€"]);
    })),
);

for (const shardCount of [1, 3]) {
  Deno.test(`Transactions and batches edit documents in ${shardCount} shards`, () =>
    withClient(async (client) => {
      const keys = ["a", "b", "c", "d"];
      for (const key of keys) await client.put(`${key}?ttl=1h`, '{"n":0.1}');
      const expiries = () =>
        Promise.all(
          keys.map(async (key) => (await client.get(key)).headers.get("ankylo-expires-at")),
        );
      const texts = () => Promise.all(keys.map(async (key) => (await client.get(key)).text));
      const before = await expiries();
      const edits = `
        {"op":"merge","key":"a","value":{"__proto__":{"p":1.10}}},
        {"op":"add","key":"b","field":"n","value":0.2},
        {"op":"patch","key":"c","value":[{"op":"add","path":"/__proto__","value":9007199254740993}]},
        {"op":"set","key":"d","value":{"n":7},"keepTtl":true},
        {"op":"min","key":"d","field":"n","value":5}`;
      const failing = '{"op":"patch","key":"b","value":[{"op":"test","path":"/n","value":0.1}]}';
      const failed = await client.post("txn", `{"mutations":[${edits},${failing}]}`);
      deepEqual(
        [failed.json.key, ...failureOf(failed)],
        ["b", 409, "patch_failed", "test_failed", 0, "/n"],
      );
      deepEqual(await texts(), Array(4).fill('{"n":0.1}'));
      deepEqual((await client.post("txn", `{"mutations":[${edits}]}`)).json.results, [0.3, 5]);
      const edited = [
        '{"n":0.1,"__proto__":{"p":1.10}}',
        '{"n":0.3}',
        '{"n":0.1,"__proto__":9007199254740993}',
        '{"n":5}',
      ];
      deepEqual(await texts(), edited);
      const stale = `{"op":"merge","key":"a","value":{},"ifMatch":"${"0".repeat(19)}1"}`;
      const batch = await client.post("batch", `{"operations":[${edits},${failing},${stale}]}`);
      const results = batch.json.results as { status: number; value?: number }[];
      deepEqual(results.map(({ status, value }) => value ?? status), [
        200,
        0.5,
        200,
        200,
        5,
        409,
        412,
      ]);
      deepEqual(await texts(), edited.with(1, '{"n":0.5}'));
      deepEqual(await expiries(), before);
    }, shardCount));
}

Deno.test("A patch in MessagePack keeps 64-bit integers, or is JSON text in bytes", () =>
  withClient(async (client) => {
    await client.put("a", "{}");
    const mutations = [
      { op: "merge", key: "a", value: { n: 2n ** 63n } },
      { op: "merge", key: "a", value: new TextEncoder().encode('{"p":1.10}') },
      { op: "add", key: "a", field: "n", value: 1 },
    ];
    const headers = { "content-type": "application/msgpack" };
    await client.send("POST", "txn", { body: packMessage({ mutations }), headers });
    equal((await client.get("a")).text, '{"n":9223372036854775809,"p":1.10}');
  }));

Deno.test("Arithmetic on a field changes only that number, and creates what is missing", () =>
  withClient(async (client) => {
    const cases: [string | undefined, string, string, string | number][] = [
      ['{ "n" : 1 , "m":1.0 }', "add", "n", '{ "n" : 3 , "m":1.0 }'],
      ['{"n":5,"\\u006e":1,"nn":0}', "add", "n", '{"n":5,"\\u006e":3,"nn":0}'],
      ['{"n":19.90}', "max", "n", '{"n":19.90}'],
      ['{"n":19.90}', "min", "n", '{"n":2}'],
      ['{"a.b":{"é":-2}}', "add", '"a.b".é', '{"a.b":{"é":0}}'],
      ['{"l":[{"n":1}]}', "add", "l.0.n", '{"l":[{"n":3}]}'],
      ['{"x":1}', "min", "a.__proto__.n", '{"x":1,"a":{"__proto__":{"n":2}}}'],
      [undefined, "max", "n", '{"n":2}'],
      ...['{"n":"1"}', '{"n":null}', '{"n":{}}', '{"n":1e999}', "[]", "1"].map((text) =>
        [text, "add", "n", 400] as typeof cases[0]
      ),
      ['{"n":1}', "add", "n.m", 400],
      ["{}", "add", "/1", 400],
      ["{}", "add", "a,b", 400],
      ["{}", "delete", "n", 400],
    ];
    for (const [at, [text, op, field, expected]] of cases.entries()) {
      const key = `k${at}`;
      if (text !== undefined) await client.put(key, text);
      const { status } = await client.mutate({ op, key, field, value: 2 });
      equal(status === 200 ? (await client.get(key)).text : status, expected, `${text} ${field}`);
    }
    const expiryAfter = async (life: object) => {
      await client.mutate({ op: "add", key: "w", field: "n", value: 1, ...life });
      return (await client.get("w")).headers.get("ankylo-expires-at");
    };
    const first = await expiryAfter({ window: "1h" });
    match(first ?? "", /^20/);
    equal(await expiryAfter({ window: "2h" }), first);
    notEqual(await expiryAfter({ ttl: "2h" }), first);
  }));

Deno.test("Edits keep a key attached to its lease", () =>
  withClient(async (client) => {
    const { json: { id } } = await client.post("leases", { ttl: "1h" });
    await client.put(`a?lease=${id}`, "{}");
    await client.put("a?keep_ttl", '{"n":1}');
    await client.merge("a", '{"m":1}');
    await client.patch("a", [{ op: "remove", path: "/m" }]);
    await client.mutate({ op: "add", key: "a", field: "n", value: 1 });
    equal((await client.get("a")).text, '{"n":2}');
    await client.send("DELETE", `leases/${id}`);
    equal((await client.get("a")).status, 404);
  }, 2));

Deno.test("PUT with keep_ttl keeps the expiry of the value that it replaces", () =>
  withClient(async (client) => {
    await client.put("a?ttl=1h", "1");
    const before = await client.get("a");
    await client.put("a?keep_ttl", "two", "text/plain");
    const { text, headers } = await client.get("a");
    deepEqual([text, headers.get("content-type")], ["two", "text/plain"]);
    equal(headers.get("ankylo-expires-at"), before.headers.get("ankylo-expires-at"));
    const conditional = { body: "3", headers: { "if-none-match": "*" } };
    equal((await client.send("PUT", "kv/a?keep_ttl", conditional)).status, 412);
    equal((await client.send("PUT", "kv/b?keep_ttl", conditional)).status, 200);
    equal((await client.get("b")).headers.get("expires"), null);
    equal((await client.send("PUT", "kv/a?keep_ttl&ttl=1h", { body: "1" })).status, 400);
    equal(
      (await client.mutate({ op: "set", key: "a", value: 1, keepTtl: true, ttl: 1 })).status,
      400,
    );
  }));

Deno.test("An operation with two ops or paths is malformed, as in RFC 6902, A.13", () =>
  withClient(async (client) => {
    await client.put("k", '{"a":1,"b":2}');
    for (const extra of ['"op":"remove"', '"\\u0070ath":"/b"']) {
      const { status, json } = await client.patch(
        "k",
        `[{"op":"add","path":"/a","value":3,${extra}}]`,
      );
      deepEqual([status, json.reason, json.operation], [400, "malformed", 0]);
    }
    equal((await client.get("k")).text, '{"a":1,"b":2}');
  }));
