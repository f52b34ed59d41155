import { deepEqual, equal, match } from "node:assert/strict";
import { mergeType, patchType } from "../../../../../server/formats/forms.ts";
import { packMessage } from "../../../../../server/formats/message_pack.ts";
import { PatchClient, type Reply, withClient } from "./patch_client.ts";

const json = "application/json";

function warningOf({ headers }: Reply): string {
  return headers.get("ankylo-warning") ?? "";
}

function upsert(client: PatchClient, key: string, body: string): Promise<Reply> {
  return client.merge(`${key}?upsert=true`, body);
}

function statusesOf(replies: readonly Reply[]): number[] {
  return replies.map(({ status }) => status).sort();
}

for (const shardCount of [1, 3]) {
  Deno.test(`Concurrent upserts and conditional decrements need no retry: ${shardCount} shards`, () =>
    withClient(async (client) => {
      const race = (body: (at: number) => object) =>
        Promise.all(Array.from({ length: 8 }, (_, at) => client.post("txn", body(at))));
      const other = (at: number) => ({ op: "set", key: `other/${at}`, value: 1 });
      await race((at) => ({
        checks: [{ key: "sensor", where: [`at<${at * 3 % 8}`], orAbsent: true }],
        mutations: [{ op: "set", key: "sensor", value: { at: at * 3 % 8 } }, other(at)],
      }));
      deepEqual((await client.get("sensor")).json, { at: 7 });
      await race((at) => ({
        mutations: [
          { op: "merge", key: "page", value: { title: "Home", draft: null }, upsert: true },
          { op: "add", key: "page", field: "views", value: 1 },
          other(at),
        ],
      }));
      deepEqual((await client.get("page")).json, { title: "Home", views: 8 });
      await client.put("stock", "3");
      const sales = await race((at) => ({
        checks: [{ key: "stock", where: ["value>=1"] }],
        mutations: [{ op: "add", key: "stock", value: -1 }, other(at)],
      }));
      deepEqual(statusesOf(sales), [200, 200, 200, 409, 409, 409, 409, 409]);
      deepEqual([(await client.get("stock")).text, sales.map(warningOf).join("")], ["0", ""]);
    }, shardCount));
}

Deno.test("A condition fails, with a warning, for a value that it cannot read", () =>
  withClient(async (client) => {
    const values = [
      ['{"state":"shipped"}', "text/plain", /is text\/plain/],
      ['{"state":"shipped"}', "application/octet-stream", /octet-stream/],
      ['"{\\"state\\":\\"shipped\\"}"', json, /not a valid JSON object/],
      ["{'state':'shipped'}", json, /not a valid JSON object/],
      ['[{"state":"shipped"}]', json, /not a valid JSON object/],
      ["null", json, /not a valid JSON object/],
      ["5", json, /plain number/],
    ] as const;
    for (const [body, type, reason] of values) {
      await client.put("k", body, type);
      for (const where of [["state!=shipped"], ["!state"], ["state=new"], ["value!=1", "!state"]]) {
        for (const [orAbsent, mutations] of [[false, [{ op: "delete", key: "k" }]], [true, []]]) {
          const checks = [{ key: "k", where, orAbsent }];
          const reply = await client.post("txn", { checks, mutations });
          deepEqual([reply.status, reply.json.failedChecks], [409, [0]], `${body} ${where}`);
          match(warningOf(reply), /^not_a_document: /);
          match(warningOf(reply), reason);
        }
      }
      const exists = await client.post("txn", { checks: [{ key: "k", where: ["/1=k"] }] });
      deepEqual([exists.status, warningOf(exists)], [200, ""]);
    }
  }));

Deno.test("The field `value` names a plain number, and still a document's own field", () =>
  withClient(async (client) => {
    const cases = [
      ["5", "value>=5", 200],
      [" 5.0\n", "value:4,5", 200],
      ["0", "value!=0", 409],
      ["0", "!value", 409],
      ["9007199254740993", "value>9007199254740992", 200],
      ['{"value":5}', "value>=5", 200],
      ['{"value":0}', "value>=5", 409],
      ['{"n":5}', "value", 409],
      ['{"n":5}', "value!=5", 200],
    ] as const;
    for (const [body, condition, status] of cases) {
      await client.put("k", body);
      const reply = await client.post("txn", {
        checks: [{ key: "k", where: [condition] }],
        mutations: [{ op: "set", key: "out", value: 1 }],
      });
      deepEqual([reply.status, warningOf(reply)], [status, ""], `${body} ${condition}`);
    }
  }));

Deno.test("An upsert creates or merges in PATCH and batches, and never replaces a value", () =>
  withClient(async (client) => {
    equal((await upsert(client, "a", '{"n":1.50,"gone":null}')).status, 200);
    const operations = ["a", "b"].map((key) => ({
      op: "merge",
      key,
      value: { m: 2 },
      upsert: true,
    }));
    await client.post("batch", { operations });
    const [a, b] = [await client.get("a"), await client.get("b")];
    deepEqual(
      [a.text, b.text, b.headers.get("content-type")],
      ['{"n":1.50,"m":2}', '{"m":2}', json],
    );
    await client.put("list", "[1]");
    await client.put("text", "{}", "text/plain");
    for (const key of ["list", "text"]) {
      equal((await upsert(client, key, "{}")).json.code, "patch_failed");
    }
    const malformed = [
      await upsert(client, "a", "[]"),
      await upsert(client, "a", "null"),
      await client.merge("a?upsert=true", "[]", { "content-type": patchType }),
      await client.mutate({ op: "patch", key: "a", value: [], upsert: true }),
      await client.mutate({ op: "set", key: "a", value: 1, upsert: true }),
      await client.post("txn", { checks: [{ key: "a", versionstamp: null, orAbsent: true }] }),
      await client.post("txn", { checks: [{ prefix: "a", orAbsent: true }] }),
    ];
    deepEqual(statusesOf(malformed), malformed.map(() => 400));
    equal((await client.mutate({ op: "merge", key: "c", value: {}, upsert: false })).status, 404);
    equal((await client.merge("c?upsert=true", "{}", { "if-match": "*" })).status, 412);
  }));

Deno.test("A merge that would replace a whole value is refused, in every write path", () =>
  withClient(async (client) => {
    const ways = [
      async (value: unknown) =>
        (await client.merge("k", JSON.stringify(value), { "content-type": mergeType })).status,
      async (value: unknown) => (await client.mutate({ op: "merge", key: "k", value })).status,
      async (value: unknown) =>
        JSON.parse(
          (await client.post("batch", { operations: [{ op: "merge", key: "k", value }] })).text,
        )
          .results[0].status,
    ];
    const cases = [
      ["{}", [{ op: "remove", path: "/n" }], 400],
      ["{}", '{"n":1}', 400],
      ["{}", 5, 400],
      ["{}", null, 400],
      [" [1]", { n: 1 }, 409],
      ["7", {}, 409],
      ['{"n":[1]}', { n: { m: 1 } }, 409],
    ] as const;
    for (const send of ways) {
      for (const [stored, patch, status] of cases) {
        await client.put("k", stored);
        deepEqual([await send(patch), (await client.get("k")).text], [status, stored]);
      }
    }
  }));

Deno.test("Invalid JSON that is declared as JSON is refused, in every write path", () =>
  withClient(async (client) => {
    const post = (path: string, body: BodyInit, type: string) =>
      client.send("POST", path, { body, headers: { "content-type": type } });
    const put = (path: string, body: string, type = json) =>
      client.send("PUT", `kv/${path}`, { body, headers: { "content-type": type } });
    const writes = (text: string, contentType: string) => {
      const bytes = new TextEncoder().encode(text);
      const given = { valueBase64: bytes.toBase64(), contentType };
      const packed = packMessage({
        mutations: [{ op: "set", key: "k", value: bytes, contentType }],
      });
      return Promise.all([
        put("k", text, contentType),
        put("k?keep_ttl", text, contentType),
        post("queue/q", text, contentType),
        post("txn", packed as Uint8Array<ArrayBuffer>, "application/msgpack"),
        client.mutate({ op: "set", key: "k", ...given }),
        client.mutate({ op: "enqueue", queue: "q", ...given }),
        client.post("batch", { operations: [{}, { op: "set", key: "k", ...given }] }),
      ]);
    };
    const cases = [
      ['{"a":1}', json, false],
      ["a=1", "text/plain", false],
      ["{'a': 1}", json, true],
      ["", "application/geo+json", true],
    ] as const;
    for (const [text, type, isRefused] of cases) {
      for (const reply of await writes(text, type)) {
        equal(reply.text.includes('"code":"invalid_json"'), isRefused, reply.text);
      }
      equal((await client.get("k")).text, isRefused ? "a=1" : text);
    }
    const large = JSON.stringify(Array(40_000).fill("0123456"));
    equal((await put("k", large)).status, 200);
    equal((await put("k", large.slice(0, -1))).status, 400);
    equal((await client.get("k")).text, large);
  }));
