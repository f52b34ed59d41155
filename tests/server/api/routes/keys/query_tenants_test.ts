import { deepEqual, equal, match, ok } from "node:assert/strict";
import { versionstampText } from "../../../../../server/formats/times.ts";
import { commit, placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { createIndex } from "../../../../support/sharding/entry_building.ts";
import {
  built,
  createIndexes,
  loneNode,
  putAll,
} from "../../../../support/sharding/indexed_cluster.ts";
import type { ArchivedCluster } from "../../../backup/archive_fixture.ts";
import { ServedCluster } from "../../../requests/access/served_cluster.ts";

const indexes = "/v1/admin/indexes";
const queries = [
  "order=-at&limit=20",
  "where=at>=100&order=at&limit=20",
  "where=at>=100&where=at<110&count_only",
  "where=state=1&order=-at&limit=5",
  "where=state=1&order=state&limit=5",
  "where=at<50&sum=at",
  "group=state",
];

/** The token `north` has the keys under `t/north/`. */
class Tenants extends ServedCluster {
  static async open(cluster: ArchivedCluster): Promise<Tenants> {
    const tenants = new Tenants(cluster);
    await tenants.grant("north", { "t/north/": "write" });
    await tenants.fill("north");
    return tenants;
  }

  async fill(tenant: string, valueOf = (at: number): object => ({ at, state: at % 2 })) {
    for (let first = 0; first < 600; first += 40) {
      const numbers = Array.from({ length: 40 }, (_, at) => first + at);
      await putAll(this.cluster, numbers.map((at) => [`t/${tenant}/user/${at}`, valueOf(at)]));
    }
  }

  async list(token: string, query: string, prefix = "t/north/user/") {
    return (await this.send(token, { path: `/v1/kv?prefix=${prefix}&${query}` })).body;
  }

  /** Returns the explanations of all queries, without their versions. */
  async explanations(token: string, condition = "") {
    const all = [];
    for (const query of queries) {
      const found = await this.list(token, `${condition}${query}&explain`);
      all.push({ ...found, versionstamp: undefined });
    }
    return all;
  }
}

function workOf(explanations: readonly { plan: string; examined: number }[]): string[] {
  return explanations.map(({ plan, examined }) => `${plan}: ${examined}`);
}

const layouts = { "one shard": () => loneNode(), placed: placedCluster };
for (const [layout, open] of Object.entries(layouts)) {
  Deno.test(`a tenant queries through a pattern as root does, whatever its neighbors store: ${layout}`, async () => {
    await using tenants = await Tenants.open(await open());
    await createIndexes(tenants.cluster, "t/*/user/", "at", "state,at");
    const alone = await tenants.explanations("north");
    deepEqual(alone.filter(({ plan }) => !plan.startsWith("index")), []);
    ok(alone[0].examined < 100 && alone[1].examined < 100, `${workOf(alone)}`);
    deepEqual(workOf(await tenants.explanations("root")), workOf(alone));

    await tenants.fill("north-east", (at) => ({ at: [at, -at], state: [0, 1] }));
    await tenants.fill("northern", (at) => ({ at, state: "x".repeat(300) }));
    deepEqual(await tenants.explanations("north"), alone);
    const { after } = await tenants.list("north", "order=-at&limit=300");
    const next = `order=-at&limit=1&after=${encodeURIComponent(after)}`;
    equal((await tenants.list("north", next)).entries[0].value.at, 299);
    ok((await tenants.list("north", `${next}&explain`)).examined < 50);
    equal((await tenants.list("root", "where=at=7&count_only", "t/")).count, 3);
  });
}

Deno.test("an application and a large tenant examine as few entries as root", async () => {
  await using tenants = await Tenants.open(await loneNode());
  const { cluster } = tenants;
  await tenants.grant("application", { "t/": "write" });
  await createIndexes(cluster, "t/*/post/", "at", "era");
  for (let first = 0; first < 5_000; first += 100) {
    const numbers = Array.from({ length: 100 }, (_, at) => first + at);
    const postOf = (at: number) => ({ at, era: Math.floor(at / 500) });
    await putAll(cluster, numbers.map((at) => [`t/north/post/${10_000 + at}`, postOf(at)]));
  }
  const { node, scheduler } = cluster.member();
  await scheduler.until(node.analyze(""));
  for (const [era, wanted] of [[9, "index at: 21"], [0, "index era and sort: 500"]]) {
    const query = `where=era=${era}&order=-at&limit=20&explain`;
    const all = [];
    for (const token of ["root", "application", "north"]) {
      all.push(await tenants.list(token, query, "t/north/post/"));
    }
    deepEqual(workOf(all), [wanted, wanted, wanted]);
    deepEqual(all[1].rivals, all[0].rivals);
  }
});

Deno.test("a tenant's own arrays count from their write on, also at an old version", async () => {
  await using tenants = await Tenants.open(await loneNode());
  await createIndexes(tenants.cluster, "t/*/user/", "at");
  const version = await putAll(tenants.cluster, [["t/north/user/x", { at: [-1, 1_000] }]]);
  const query = "where=at>900&where=at<0&count_only&index=at";
  equal((await tenants.list("north", query)).count, 1);
  await putAll(tenants.cluster, [["t/north/user/x", { at: 1 }]]);
  equal((await tenants.list("north", query)).count, 0);
  equal((await tenants.list("north", `${query}&at=${versionstampText(version)}`)).count, 1);
});

Deno.test("a token for part of an instance reads no entries of the rest", async () => {
  await using tenants = await Tenants.open(await loneNode());
  await tenants.grant("part", { "t/north/user/59": "read" });
  await createIndexes(tenants.cluster, "t/*/user/", "at");
  const { plan, examined, rivals } = await tenants.list("part", "order=at&limit=3&explain");
  deepEqual([plan, examined, rivals], ["scan and sort", 11, []]);
});

Deno.test("a tenant uses a shared index whose key segment its query fixes", async () => {
  await using tenants = await Tenants.open(await loneNode());
  await createIndexes(tenants.cluster, "t/", "/2,at", "/2,state,at");
  const own = "where=/2=north&";
  const alone = await tenants.explanations("north", own);
  deepEqual(workOf(alone).slice(0, 2), ["index /2,at: 21", "index /2,at: 21"]);
  deepEqual(workOf(await tenants.explanations("root", own)), workOf(alone));
  await tenants.fill("south");
  await tenants.fill("northern", (at) => ({ at, state: "x".repeat(300) }));
  await tenants.fill("west", (at) => ({ at: [at, -at], state: [0, 1] }));
  // This key has the same second segment, but is not the tenant's.
  await putAll(tenants.cluster, [["t/north", { at: [105, 1_000], state: 1 }]]);
  deepEqual(await tenants.explanations("north", own), alone);

  const planOf = async (where: string) =>
    (await tenants.list("north", `where=${where}&order=at&limit=1&index=/2,at&explain`)).plan;
  for (const where of ["/2:north,south", "/2^=north", "/2>=north", "/2!=south", "/2=south"]) {
    match(await planOf(where), /^scan/, where);
  }
  await putAll(tenants.cluster, [["t/north/user/x", { at: [-1, 1_000] }]]);
  const both = `${own}where=at>900&where=at<0&count_only&index=/2,at`;
  equal((await tenants.list("north", both)).count, 1);
  const { entries } = await tenants.list("north", `${own}where=at>=100&order=at&limit=1`);
  equal(entries[0].key, "t/north/user/x");
});

Deno.test("a shared index gives a tenant a scan's pages while arrays come and go, also at old versions", async () => {
  await using tenants = await Tenants.open(await loneNode(2));
  const { cluster } = tenants;
  await createIndexes(cluster, "t/", "/2,at");
  await putAll(cluster, [["t/north", { at: [101, 103] }]]);
  const query = "where=/2=north&where=at>=100&where=at<120&order=at&limit=3";
  const pageOf = async (rest: string) => {
    const own = await tenants.list("north", `${query}&index=/2,at${rest}`);
    deepEqual(own.entries, (await tenants.list("root", `${query}&index=none${rest}`)).entries);
    return own;
  };
  const versions = [];
  let after = "";
  for (const at of [104, [0, 1_000], [104, 107], 105]) {
    versions.push(await putAll(cluster, [["t/north/user/x", { at }]]));
    after = `&after=${encodeURIComponent((await pageOf(after)).after)}`;
  }
  const firstKeys = [];
  for (const version of versions) {
    firstKeys.push((await pageOf(`&at=${versionstampText(version)}`)).entries[0].key);
  }
  deepEqual(firstKeys, ["100", "x", "100", "100"].map((name) => `t/north/user/${name}`));
});

Deno.test("advice names a pattern under partitions by segment, and beside another pattern", async () => {
  await using tenants = await Tenants.open(await loneNode());
  await tenants.fill("north/user/more");
  const advice = async (token: string) => {
    const { advice, advisedIndex } = await tenants.list(token, "where=at=7&explain");
    return [advice.split("create ")[1], advisedIndex.prefix];
  };
  deepEqual(await advice("root"), ["t/north/user/ at", "t/north/user/"]);
  const rule = { prefix: "t/", unit: "segment", keepMicros: 0 } as const;
  const declare = (action: "set_partitions" | "unset_partitions") =>
    commit(tenants.cluster, { kind: "declare", declaration: { action, ...rule } });
  await declare("set_partitions");
  const expected = ["'t/*/user/' at", "t/*/user/"];
  deepEqual([await advice("root"), await advice("north")], [expected, expected]);
  equal((await tenants.list("north", "where=at=7&explain")).partitions, null);
  await declare("unset_partitions");
  await createIndexes(tenants.cluster, "t/*/job/", "due");
  deepEqual(await advice("north"), expected);
});

Deno.test("the index routes take a pattern, and keep an old index with a literal *", async () => {
  await using tenants = await Tenants.open(await loneNode());
  const { cluster } = tenants;
  const send = async (method: string, query: string, body?: object) =>
    (await tenants.send("root", { method, path: `${indexes}?${query}`, body })).body;
  const listed = async () =>
    (await send("GET", "")).indexes.map((one: Record<string, unknown>) =>
      [one.prefix, one.pattern, one.fields].join(" ")
    );
  const old = { action: "create_index", prefix: "t/*/", fields: "old", isUnique: false } as const;
  await commit(cluster, { kind: "declare", declaration: old });
  await built(cluster);
  await send("PUT", "prefix=t/*/&fields=old");
  await send("PUT", "prefix=t/*/user/&fields=at", { unique: true });
  await send("PUT", "prefix=t/north/user/&fields=at");
  await built(cluster);
  deepEqual(await listed(), ["t/*/  old", "t/*/user/ true at", "t/north/user/  at"]);

  await putAll(cluster, [["t/south/user/1", { at: -1 }]]);
  const put = async (at: number) =>
    await tenants.send("north", { method: "PUT", path: "/v1/kv/t/north/user/x", body: { at } });
  equal((await put(-1)).status, 200);
  const { code, key } = (await put(1)).body;
  deepEqual([code, key], ["not_unique", "t/north/user/1"]);
  equal((await tenants.list("root", "order=at&index=at", "t/")).parameter, "index");

  const twice = await send("PUT", "prefix=t/*/user/*/&fields=at");
  deepEqual([twice.code, twice.parameter], ["invalid_request", "prefix"]);
  for (const name of ["prefix=t/*/&fields=old", "prefix=t/*/user/&fields=at"]) {
    equal((await send("DELETE", name)).deleted, true);
  }
  deepEqual(await listed(), ["t/north/user/  at"]);

  for (let count = 1; count < 64; count++) await commit(cluster, createIndex(`t/${count}/`, "at"));
  match((await send("PUT", "prefix=t/64/&fields=at")).detail, /64 already.*pattern/);
});

Deno.test("estimates and statistics tell nothing about the dropped tenant of the same name", async () => {
  await using tenants = await Tenants.open(await loneNode());
  const { cluster } = tenants;
  const member = cluster.member();
  const { node, scheduler } = member;
  await createIndexes(cluster, "t/*/user/", "at");
  await scheduler.until(node.analyze(""));
  const estimates = async (token: string) => {
    const query = "where=at>=0&where=at<400&count_only&explain&index=";
    return [await tenants.list(token, `${query}at`), await tenants.list(token, `${query}none`)]
      .map(({ estimated }) => estimated);
  };
  const sampledCount = async () =>
    (await scheduler.until(node.prefixStatistics("t/north/", member.soon))).sampledCount;
  ok((await estimates("north")).every((count) => count > 300));
  ok(await sampledCount() > 0);
  await commit(cluster, { kind: "declare", declaration: { action: "drop", prefix: "t/north/" } });
  await putAll(cluster, [["t/north/user/7", { at: 7 }]]);
  const sampled = await sampledCount();
  await tenants.grant("next", { "t/north/": "write" });
  deepEqual([await estimates("next"), sampled], [[1, 1], 1]);
});
