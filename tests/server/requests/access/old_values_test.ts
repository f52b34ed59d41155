/**
 * `Prefer: verbatim` lets an application's token write only values that the key has had.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { ExactClient } from "../../../support/server/exact_client.ts";
import { harness } from "../../../support/server/harness.ts";
import { built, loneNode } from "../../../support/sharding/indexed_cluster.ts";

const root = "root-secret";
const text = '{"email":"ada@example.org"}';
const unreadableValues = [
  { contentType: "text/plain", body: text },
  { contentType: "application/json", body: JSON.stringify(text) },
  { contentType: "application/json", body: '{"email":"ada@example.org","score":NaN}' },
];

for (const { contentType, body } of unreadableValues) {
  Deno.test(`an application cannot store a new ${body} beside a unique index`, async () => {
    await using cluster = await loneNode(2);
    const { config, cluster: admin } =
      harness({ tokens: [{ name: "root", token: root }] }).server.context;
    const client = new ExactClient(cluster, { config, cluster: admin });
    const send = (token: string, line: string, body?: string, type = "application/json") =>
      client.send(line, body, {
        "authorization": `Bearer ${token}`,
        "content-type": type,
        "prefer": "verbatim",
      });
    const rights = ["user/", "other/"].map((prefix) => ({ prefix, can: "write" }));
    const made = await send(root, "POST /v1/admin/tokens", JSON.stringify({ name: "app", rights }));
    equal(made.status, 200, made.text);
    const app: string = JSON.parse(made.text).token;
    await send(root, "PUT /v1/admin/indexes?prefix=user/&fields=email", '{"unique":true}');
    await built(cluster);
    equal((await send(app, "PUT /v1/kv/user/1", text)).status, 200);
    const setOf = (key: string) => ({ op: "set", key, valueBase64: btoa(body), contentType });
    const commit = (token: string, mutations: readonly object[]) =>
      send(token, "POST /v1/txn", JSON.stringify({ mutations }));
    const statusesOf = async (token: string, key: string): Promise<number[]> =>
      [
        await send(token, `PUT /v1/kv/${key}`, body, contentType),
        await commit(token, [setOf(key)]),
        await send(token, "POST /v1/batch", JSON.stringify({ operations: [setOf(key)] })),
      ].map(({ status }) => status);

    deepEqual(await statusesOf(app, "user/2"), [403, 403, 403]);
    equal((await send(root, "GET /v1/kv/user/2")).status, 404);
    deepEqual(await statusesOf(app, "other/2"), [200, 200, 200]);
    deepEqual(await statusesOf(root, "user/2"), [200, 200, 200]);

    // An undo writes a value from the key's history, and nothing else gets in with it.
    await send(app, "DELETE /v1/kv/user/2");
    const halves = [text.slice(0, 5), text.slice(5)]
      .map((value) => ({ op: "append", key: "user/3", value }));
    equal((await commit(app, [setOf("user/2"), setOf("user/3")])).status, 403);
    equal((await commit(app, [setOf("user/2"), ...halves])).status, 409);
    equal((await commit(app, [setOf("user/2"), { op: "delete", key: "user/1" }])).status, 200);
    deepEqual(await statusesOf(app, "user/2"), [200, 200, 200]);
  });
}
