/**
 * Cursors that contradict the query sent with them. `range_test.ts` covers ranges and conditions.
 *
 * @module
 */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { connect } from "../../../client/mod.ts";
import { ExactClient } from "../../support/server/exact_client.ts";
import { loneNode } from "../../support/sharding/indexed_cluster.ts";

async function assertRefused(client: ExactClient, path: string): Promise<void> {
  const { status, text } = await client.send(`GET ${path}`);
  deepEqual([path, status, JSON.parse(text).parameter], [path, 400, "cursor"]);
}

Deno.test("a cursor is refused with an after that it has not reached", async () => {
  await using cluster = await loneNode(2);
  const client = new ExactClient(cluster);
  for (const n of [1, 2, 3, 4, 5]) await client.put(`k/${n}`, `{"n":${n}}`);
  const list = (n: number): string => `/v1/kv?prefix=k/&order=n&limit=1&after=[${n},"k/${n}"]`;
  const { cursor } = JSON.parse(await client.get(list(1)));
  // The check reads the cursor's snapshot, in which the key still has its place.
  await client.put("k/2", '{"n":0}');
  equal(JSON.parse(await client.get(`${list(1)}&cursor=${cursor}`)).entries[0].key, "k/3");
  for (const n of [2, 4]) await assertRefused(client, `${list(n)}&cursor=${cursor}`);
});

Deno.test("memory() refuses a cursor with an after that it has not reached", async () => {
  await using db = connect("http://127.0.0.1", { fetch: memory() });
  for (const n of [1, 2, 3, 4, 5]) await db.set(`k/${n}`, { n });
  const page = (n: number, cursor?: string | null) =>
    db.page({ prefix: "k/" }, { order: ["n"], limit: 1, after: [n, `k/${n}`], cursor });
  const { cursor } = await page(1);
  equal((await page(1, cursor)).entries[0].key, "k/3");
  await rejects(page(4, cursor), { code: "invalid" });
});

Deno.test("a cursor of writes, conflicts or jobs is refused for another range or queue", async () => {
  await using cluster = await loneNode();
  const client = new ExactClient(cluster);
  const { versionstamp } = JSON.parse((await client.send("PUT /v1/kv/first", "1")).text);
  for (const key of ["a/1", "a/2", "b/1"]) await client.put(key, "1");
  for (const queue of "aab") await client.send(`POST /v1/queue/jobs-${queue}`, "1");
  const cursorOf = async (path: string): Promise<string> =>
    JSON.parse(await client.get(path)).cursor;
  const conflict = `1-1.${btoa("a/1")}`;
  const writes = `/v1/undo/writes?after=${versionstamp}&limit=1&prefix=`;
  const lists = [
    [`${writes}NAME/`, await cursorOf(`${writes}a/`)],
    ["/v1/queue/jobs-NAME?peek=1", await cursorOf("/v1/queue/jobs-a?peek=1")],
    ["/v1/undo/lost?prefix=NAME/", conflict],
    ["/v1/conflicts?prefix=NAME/", conflict],
    ["/v1/conflicts?key=NAME/1", conflict],
  ];
  for (const [path, cursor] of lists) {
    await client.get(`${path.replace("NAME", "a")}&cursor=${cursor}`);
    await assertRefused(client, `${path.replace("NAME", "b")}&cursor=${cursor}`);
  }
});
