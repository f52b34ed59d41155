import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { AppConfig } from "../../../../server/requests/context/context.ts";
import {
  type CursorToken,
  decodeCursor,
  encodeCursor,
} from "../../../../server/formats/cursor_token.ts";
import { versionstampText } from "../../../../server/formats/times.ts";
import type { ArchivedCluster } from "../../backup/archive_fixture.ts";
import { ConflictingCluster } from "../../../support/sharding/conflicting_cluster.ts";
import { join, placedCluster } from "../../../sharding/router/placed_cluster.ts";
import { createIndexes, loneNode, putAll } from "../../../support/sharding/indexed_cluster.ts";
import { numbersTo } from "../../../support/share.ts";
import { message, textKey } from "../../api/kv_connect/kv_client.ts";
import { type Answered, eventsIn, hasTold, ServedCluster } from "./served_cluster.ts";

const all = ["a/1", "a/2", "b/1", "b/2", "c/1", "c/2", "d/1"];
const partitions = "/v1/admin/partitions?all=true";
const own = ["a/1", "a/2", "c/1", "c/2"];

/** The token `ac` may read `a/` and `c/`, and `b` may read `b/`. The values fall as the keys rise. */
async function serve(cluster: ArchivedCluster, config?: Partial<AppConfig>) {
  const served = new ServedCluster(cluster, config);
  await served.grant("ac", { "a/": "read", "c/": "write" });
  await served.grant("b", { "b/": "read" });
  await putAll(cluster, all.map((key, place) => [key, { n: -place, g: 1 }]));
  const list = (name: string, query: string) => served.send(name, { path: `/v1/kv?${query}` });
  return Object.assign(served, { list });
}

function keysOf({ body }: Answered): string[] {
  return body.entries.map(({ key }: { key: string }) => key);
}

function refusalOf({ status, isCut, body }: Answered): unknown[] {
  return [status, body.code, body.needs, isCut];
}

const refused = [403, "forbidden", "read", false];

Deno.test("cutRange() cuts every form of a list, says so, and refuses where nothing is left", async () => {
  await using served = await serve(await loneNode(2));
  const cut = async (query: string) => {
    const answer = await served.list("ac", query);
    ok(answer.isCut, query);
    return answer;
  };
  deepEqual(keysOf(await cut("")), own);
  deepEqual(keysOf(await cut("reverse&keys_only")), own.toReversed());
  deepEqual(keysOf(await cut("start=b")), ["c/1", "c/2"]);
  deepEqual(keysOf(await cut("order=n&limit=3")), ["c/2", "c/1", "a/2"]);
  equal((await cut("count_only")).body.count, 4);
  equal((await cut("count_only&start=b")).body.count, 2);
  deepEqual((await cut("group=g")).body.groups, [{ value: 1, count: 4 }]);
  deepEqual((await cut("sum=n")).body.sum, { n: -10 });
  deepEqual((await cut("delimiter=/")).body.folders, [{ prefix: "a/" }, { prefix: "c/" }]);
  equal((await cut("delimiter=/&limit=1")).body.next, "c%2F1");
  for (const path of ["/v1/kv", "/v1/kv?where=g=1"]) {
    const headers = { accept: "application/x-ndjson" };
    const { text, isCut } = await served.send("ac", { path, headers });
    deepEqual([isCut, text.match(/\w\/\d/g)], [true, own]);
  }
  equal((await served.list("ac", "prefix=a/")).isCut, false);
  equal((await served.list("root", "")).isCut, false);
  for (const query of ["prefix=b/", "prefix=nothing", "start=b&end=c&count_only"]) {
    deepEqual(refusalOf(await served.list("ac", query)), refused);
  }
});

// Guarantee: SEC-1
Deno.test("each page of a cursor is checked anew, and has the version of the first", async () => {
  await using served = await serve(await loneNode());
  const cursorOf = async (name: string, query: string, change: Partial<CursorToken> = {}) => {
    const { cursor } = (await served.list(name, `${query}&limit=1`)).body;
    return `limit=9&cursor=${encodeCursor({ ...decodeCursor(cursor), ...change })}`;
  };
  const [first, foreign] = [await cursorOf("ac", ""), await cursorOf("root", "")];
  await putAll(served.cluster, [["c/3", {}]]);
  const next = await served.list("ac", first);
  deepEqual([keysOf(next), next.isCut], [["a/2", "c/1", "c/2"], true]);
  deepEqual(keysOf(await served.list("b", foreign)), ["b/1", "b/2"]);
  equal((await served.list("ac", await cursorOf("ac", "prefix=a/"))).isCut, false);
  deepEqual(refusalOf(await served.list("b", await cursorOf("ac", "prefix=a/"))), refused);
  deepEqual(
    refusalOf(await served.list("b", await cursorOf("ac", "start=a/&reverse", { lastKey: "a/2" }))),
    refused,
  );

  const early = await cursorOf("b", "prefix=b/", { lastKey: "a" });
  deepEqual(keysOf(await served.list("b", early)), ["b/1", "b/2"]);
  for (const lastKey of ["c/1", "c/missing"]) {
    const answer = await served.list("b", await cursorOf("b", "prefix=b/&order=n", { lastKey }));
    deepEqual(refusalOf(answer), refused, "the page would tell the value of that key");
  }
});

for (const [layout, open] of Object.entries({ "one shard": loneNode, placed: placedCluster })) {
  // Guarantee: SEC-1
  Deno.test(`a later page of ties has no key from between a token's prefixes: ${layout}`, async () => {
    await using served = new ServedCluster(await open());
    await served.grant("ac", { "a/": "read", "c/": "read" });
    const keysIn = (prefix: string, count: number) =>
      Array.from({ length: count }, (_, at) => `${prefix}${1_000 + at}`);
    const [a, b, c] = [keysIn("a/", 3), keysIn("b/", 3), keysIn("c/", 450)];
    for (const keys of [[...a, ...b], c.slice(0, 225), c.slice(225)]) {
      await putAll(served.cluster, keys.map((key, at) => [key, { state: 1, n: -at }]));
    }
    for (const prefix of ["a/", "c/"]) await createIndexes(served.cluster, prefix, "state,n");
    const first = await served.send("ac", { path: "/v1/kv?order=state&limit=3" });
    const next = await served.send("ac", { path: `/v1/kv?limit=3&cursor=${first.body.cursor}` });
    deepEqual([keysOf(first), keysOf(next)], [a, c.slice(0, 3)]);
  });
}

// Guarantee: SEC-1
Deno.test("a cursor neither ends nor extends the lease of another token", async () => {
  await using served = await serve(await loneNode());
  const { cluster } = served;
  const owners = () =>
    cluster.member().node.database.holders().filter(({ kind }) => kind === "cursor")
      .map(({ owner }) => owner);
  const { cursor } = (await served.list("root", "limit=1")).body;
  await cluster.run(40_000);
  equal((await served.list("b", `limit=9&cursor=${cursor}`)).body.cursor, null);
  deepEqual(owners(), ["root"]);
  ok((await served.list("b", `cursor=${cursor}`)).body.cursor);
  await cluster.run(30_000);
  deepEqual(owners(), ["b"]);
});

// Guarantee: SEC-1
Deno.test("figures, bounds and advice of a query tell nothing of other keys", async () => {
  await using served = await serve(await loneNode(), { queryEntryCountMax: 20 });
  const { cluster } = served;
  await createIndexes(cluster, "", "n", "g");
  await createIndexes(cluster, "c/", "g,n");
  await served.send("root", {
    method: "PUT",
    path: partitions,
    body: { by: "segment" },
  });
  const answers = async () => {
    const { node, scheduler } = cluster.member();
    await scheduler.until(node.analyze(""));
    const bodies = [];
    for (
      const query of ["where=n<1&index=n", "where=g=1&index=g", "order=n", "where=g=1&where=/1=x"]
    ) {
      for (const range of ["", "prefix=b/&"]) {
        const { body } = await served.list("b", `${range}explain&${query}`);
        bodies.push({ ...body, versionstamp: undefined });
      }
    }
    return bodies;
  };
  const before = await answers();
  await putAll(cluster, numbersTo(30).map((number) => [`e${number}/1`, { n: -100, g: 1 }]));
  deepEqual(await answers(), before);
  deepEqual(before.map(({ examined }) => examined), [2, 2, 2, 2, 2, 2, 0, 0]);
  deepEqual(before.slice(1, 4).map(({ plan }) => plan), ["scan", "index g", "index g"]);
  deepEqual(before.filter(({ statistics, partitions }) => statistics ?? partitions), []);
  equal(JSON.stringify(before).includes("g,n"), false);
  const whole = (await served.list("root", "prefix=b/&explain")).body;
  ok(whole.statistics && whole.partitions);
  match((await served.list("b", "prefix=b/&index=g,n")).body.detail, /there is no index over/);
  equal((await served.list("root", "prefix=b/&where=n<1&index=n")).body.code, "query_too_large");
  const { body } = await served.list("ac", "start=b&end=d&explain&order=g,n&index=g,n");
  equal(body.plan, "index g,n", "an index on its own prefix serves a cut range");
});

const layouts = { "two shards": () => loneNode(2), "placed shards": placedCluster };
for (const [layout, open] of Object.entries(layouts)) {
  Deno.test(`a watch tells of no key outside, on ${layout} and through a router`, async () => {
    const cluster = await open();
    await join(cluster, "r", "router");
    await using served = await serve(cluster);
    const order = async (method: string, path: string, body?: object) =>
      (await served.send("root", { method, path, body })).body.versionstamp;
    const from = await order("PUT", partitions, { by: "segment" });
    let last = "";
    const meanwhile = async () => {
      await putAll(cluster, [["b/1", 1], ["c/1", 1]]);
      await order("PUT", "/v1/kv/b/3?ttl=10ms", {});
      await order("DELETE", "/v1/kv?start=a/2&end=b/2");
      await cluster.run(100);
      for (const drop of ["b", "c"]) last = await order("POST", partitions, { drop });
    };
    const watch = async (query: string, given = {}) => {
      const { text, isCut } = await served.send("ac", {
        ...{ path: `/v1/watch?prev&${query}`, node: "r", ...given },
        isEnough: (text) => hasTold(text, last),
      });
      ok(isCut);
      return eventsIn(text).map(({ kind, key, prefix }) => `${kind} ${key ?? prefix}`);
    };
    const changes = ["set c/1", "delete a/2", "drop c/"];
    deepEqual(await watch("initial", { meanwhile }), [
      ...own.map((key) => `set ${key}`),
      ...changes,
    ]);
    deepEqual(await watch(`from=${from}`), changes);
    deepEqual(refusalOf(await served.send("ac", { path: "/v1/watch?prefix=b/" })), refused);
    const { body } = await served.send("ac", { path: "/v1/watch?key=b/1", node: "r" });
    deepEqual([body.status, body.key, body.needs], [403, "b/1", "read"]);
  });
}

Deno.test("the list of conflicts and their events are cut", async () => {
  await using served = await serve(await loneNode());
  const member = served.cluster.member();
  const east = new ConflictingCluster(member.node.database, () => member.soon);
  const linked = all.map((key) => `${key}k`);
  await member.scheduler.until(east.link(undefined, ["a", "b", "c", "d"]));
  const from = versionstampText(await putAll(served.cluster, linked.map((key) => [key, 1])));
  const last = versionstampText(await member.scheduler.until(east.arrive(linked, "lost")));
  const keysIn = (found: { key: string }[]) => found.map(({ key }) => key.slice(0, -1));
  const first = await served.send("ac", { path: "/v1/conflicts?limit=3" });
  const { body } = await served.send("ac", { path: `/v1/conflicts?cursor=${first.body.cursor}` });
  deepEqual([first.isCut, keysIn([...first.body.conflicts, ...body.conflicts])], [true, own]);
  for (const query of ["prefix=b", "key=b/1k"]) {
    deepEqual(refusalOf(await served.send("ac", { path: `/v1/conflicts?${query}` })), refused);
  }
  const path = `/v1/watch?conflicts&from=${from}`;
  const { text } = await served.send("ac", { path, isEnough: (text) => hasTold(text, last) });
  deepEqual(keysIn(eventsIn(text)).sort(), own);
});

Deno.test("Deno KV refuses a key outside, and a range unless all of it may be read", async () => {
  await using served = await serve(await loneNode());
  const [inside, outside] = [textKey("a"), textKey("b")];
  await served.grant("kv", { [`db/d/${inside}`]: "read" });
  const statusOf = async (name: string, body: Uint8Array) => {
    const asked = { method: "POST", path: `/db/d/v2/${name}`, body, isEnough: () => true };
    return (await served.send("kv", asked)).status;
  };
  const read = (start: string, end: string) =>
    statusOf("snapshot_read", message([1, message([1, start], [2, end], [3, 1])]));
  const watch = (key: string) => statusOf("watch", message([1, message([1, key])]));
  for (const [key, status] of [[inside, 200], [outside, 403]] as const) {
    const statuses = [await read(key, `${key}\0`), await read(key, `${key}\xff`), await watch(key)];
    deepEqual(statuses, [status, status, status]);
  }
  equal(await read(inside, `${outside}\xff`), 403);
});

Deno.test("a long stream has each key of a token's prefixes once, in both directions", async () => {
  await using served = await serve(await loneNode(2));
  // Each prefix takes several pieces.
  const large = ["a", "c"].flatMap((prefix) => numbersTo(60).map((at) => `${prefix}/large${at}`));
  for (const key of large) await putAll(served.cluster, [[key, { text: "x".repeat(8_000) }]]);
  const keys = [...own, ...large].sort();
  for (const prefer of ["", "plain-types"]) {
    for (const isReverse of [false, true]) {
      const headers = { accept: "application/x-ndjson", prefer };
      const { text } = await served.send("ac", { path: `/v1/kv?reverse=${isReverse}`, headers });
      const listed = text.trim().split("\n").flatMap((line) => JSON.parse(line).key ?? []);
      deepEqual(listed, isReverse ? keys.toReversed() : keys);
    }
  }
  deepEqual(refusalOf(await served.list("ac", "start=b/1&end=b/3")), refused);
});
