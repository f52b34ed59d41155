import { deepEqual, equal, match, ok } from "node:assert/strict";
import { servingCount } from "../../../support/server/application.ts";
import { ShardError } from "../../../../server/node/mod.ts";
import { fetchOf } from "../../../support/server/cluster_client.ts";
import { harness, put } from "../../../support/server/harness.ts";
import { createIndexes, loneNode } from "../../../support/sharding/indexed_cluster.ts";

const text = '{"email":"a@b.example"}';

Deno.test("JSON written as text under an index gets a warning, and is stored as it was sent", async () => {
  await using cluster = await loneNode(2);
  const fetch = fetchOf(cluster);
  const send = (method: string, path: string, type?: string, body?: string) =>
    cluster.world.scheduler.until(
      fetch(`http://127.0.0.1/v1/${path}`, {
        method,
        body,
        headers: type ? { "content-type": type } : {},
      }),
    );
  const warningOf = async (...request: Parameters<typeof send>) => {
    const { status, headers } = await send(...request);
    equal(status, 200);
    return headers.get("ankylo-warning") ?? "";
  };
  equal(await warningOf("PUT", "kv/user/1", "text/plain", text), "");
  await createIndexes(cluster, "user/", "email");
  await createIndexes(cluster, "path/", "/2");
  const expected = /^json_as_text: the value of user\/1 .* index on email /;
  for (
    const type of ["application/octet-stream", "application/x-www-form-urlencoded", "text/plain"]
  ) {
    match(await warningOf("PUT", "kv/user/1", type, `\n ${text}`), expected, type);
  }
  const stored = await send("GET", "kv/user/1");
  deepEqual([stored.headers.get("content-type"), await stored.text()], [
    "text/plain",
    `\n ${text}`,
  ]);
  match(
    await warningOf("PUT", "kv/user/1", "application/json", JSON.stringify(text)),
    /JSON string/,
  );
  const writes = ["other", "user/1"].map((key) => ({ op: "set", key, value: text }));
  for (const [path, name] of [["txn", "mutations"], ["batch", "operations"]]) {
    const body = JSON.stringify({ [name]: writes });
    match(await warningOf("POST", path, "application/json", body), expected, path);
  }
  const harmless = [
    ["user/1", "application/json", text],
    ["user/1", "application/ld+json", text],
    ["user/1", "text/plain", "{{template}}"],
    ["user/1", "application/json", '"{name}"'],
    ["other", "text/plain", text],
    ["path/1", "text/plain", text],
  ];
  for (const [key, type, body] of harmless) {
    equal(await warningOf("PUT", `kv/${key}`, type, body), "", `${key} ${type} ${body}`);
  }
});

Deno.test("only suspect writes read the catalog, at a bounded rate, and its failure fails none", async () => {
  const h = harness();
  const catalog = h.database.catalog.bind(h.database);
  // Each thread has its own budget.
  const threadCount = servingCount();
  let [readCount, isDown] = [0, false];
  h.database.catalog = () => {
    readCount++;
    return isDown ? Promise.reject(new ShardError("no_leader", "No leader")) : catalog();
  };
  await put(h, "a", text, "application/json");
  await put(h, "a", "plain");
  equal(readCount, 0);
  for (let count = 0; count < 50 * threadCount; count++) await put(h, "a", text);
  ok(readCount > 0 && readCount <= 20 * threadCount, `${readCount}`);
  [readCount, isDown] = [0, true];
  for (let count = 0; count < 3; count++) {
    h.clock.advance(2_000);
    for (let turn = 0; turn < threadCount; turn++) await put(h, "a", text);
  }
  equal(readCount, threadCount);
});
