import { deepEqual, equal, match } from "node:assert/strict";
import { restoreFolder } from "../../../../server/backup/restore/restored_folder.ts";
import { ImportFeed } from "../../../../sharding/backup/import_feed.ts";
import { catalogOf, declaredAt } from "../../../../sharding/shard/model/catalog_journal.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../../storage/env/mod.ts";
import { ArchivedCluster } from "../../../server/backup/archive_fixture.ts";
import { protect } from "../../../server/backup/declared_history.ts";
import { clientOf } from "../../../support/server/cluster_client.ts";
import { createIndex, putJson } from "../../../support/sharding/entry_building.ts";
import {
  built,
  createIndexes,
  loneNode,
  putAll,
} from "../../../support/sharding/indexed_cluster.ts";
import { dataDirectory, TestNode } from "../../../support/sharding/test_node.ts";
import { builtIndex, expectAll, putUser, told } from "../../../support/sharding/unique_users.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { commit, placedCluster } from "../../router/placed_cluster.ts";

const long = "x".repeat(300);
const login = (site: string, name: string): object => ({ site, name });
/** The fields, a stored value, a duplicate of it, and a value that is none. */
const cases: readonly (readonly [string, object, object, object])[] = [
  ["nocase(m)", { m: "ΟΔΟΣ \u212a" }, { m: "οδος k" }, { m: "οδός k" }],
  ["nocase(m)", { m: [`${long}A`, `${long}a`] }, { m: `${long}a`.toUpperCase() }, { m: long }],
  ["t,nocase(m)", { t: "a", m: "b" }, { t: "a", m: "B" }, { t: "A", m: "b" }],
  [
    "l.site,nocase(l.name)",
    { l: [login("s", "Ada"), login("t", "Bob")] },
    { l: [login("t", "BOB")] },
    { l: [login("s", "bob")] },
  ],
];

for (const shardCount of [1, 3]) {
  Deno.test(`a unique index ignores case only in its nocase() fields: ${shardCount} shards`, async () => {
    await using cluster = await loneNode(shardCount);
    const { node, scheduler } = cluster.member();
    for (const [number, [fields, stored, duplicate, other]] of cases.entries()) {
      const put = async (name: string, value: object) =>
        told(
          await scheduler.until(
            node.database.run(putJson(`${number}/${name}`, value), cluster.member().soon),
          ),
        );
      await put("a", stored);
      await commit(cluster, createIndex(`${number}/`, fields, true));
      await built(cluster);
      equal(await put("b", duplicate), `${number}/a`, fields);
      equal(await put("b", other), "committed", fields);
      equal(await put("a", duplicate), "committed", fields);
      equal(await put("c", stored), `${number}/a`, fields);
    }
    deepEqual((await scheduler.until(node.checkIndexes())).faults, []);
  });
}

for (const [layout, open] of Object.entries({ "one shard": loneNode, placed: placedCluster })) {
  Deno.test(`a unique build fails on values that differ only in case: ${layout}`, async () => {
    await using cluster = await open();
    const rebuilt = async (fields: string) => {
      await commit(cluster, createIndex("u/", fields, true));
      const { clash } = await builtIndex(cluster);
      const declaration = { action: "drop_index", prefix: "u/", fields } as const;
      await commit(cluster, { kind: "declare", declaration });
      return clash?.toSorted();
    };
    await commit(cluster, putUser("a", "Åda"));
    await commit(cluster, putUser("b", "åDA"));
    equal(await rebuilt("v"), undefined);
    deepEqual(await rebuilt("nocase(v)"), ["u/a", "u/b"]);
    await commit(cluster, putUser("b", "Ada"));
    await commit(cluster, createIndex("u/", "nocase(v)", true));
    equal((await builtIndex(cluster)).clash, undefined);
    await expectAll(cluster, [..."cdefgh"].map((name) => [putUser(name, "ÅDA"), "u/a"]));
  });
}

Deno.test("a restored directory keeps a unique index that ignores case", async () => {
  await using cluster = await protect(await ArchivedCluster.open(["a"], { shardCount: 2 }));
  await commit(cluster, putUser("a", "Åda"));
  await commit(cluster, createIndex("u/", "nocase(v)", true));
  await built(cluster);
  const to = await commit(cluster, putUser("b", "Bob"));
  await cluster.run(3_000);
  const disk = new MemoryDisk();
  await restoreFolder({
    ...{ store: cluster.store, folder: `${cluster.state().past}/`, disk, scratchDirectory: "/s" },
    ...{ to, dataDirectory, nodeName: "node1", layout: { shardCount: 3 } },
    ...{ clock: new SystemClock(), random: new SeededRandom(7), logger: silentLogger },
  });
  await using node = await TestNode.openOn(disk, {});
  const results = ["åDA", "BOB", "Ada"].map(async (value, at) =>
    told(await node.database.run(putUser(`x${at}`, value), node.soon))
  );
  deepEqual(await Promise.all(results), ["u/a", "u/b", "committed"]);
  deepEqual((await node.node.checkIndexes()).faults, []);
});

Deno.test("an index that ignores case serves only the conditions and orders that do", async () => {
  await using cluster = await loneNode();
  const send = clientOf(cluster);
  const get = async (query: string) => (await send("GET", `/v1/kv?prefix=k/&${query}`)).body;
  const rows = Array.from(
    { length: 1_500 },
    (_, n) => [`k/${n}`, { s: `${"aA"[n % 2]}${n >> 1}` }] as const,
  );
  for (let at = 0; at < rows.length; at += 250) await putAll(cluster, rows.slice(at, at + 250));
  match((await get("where=nocase(s)=A7&explain")).advice, /index create k\/ 'nocase\(s\)'$/);
  await createIndexes(cluster, "k/", "nocase(s)");
  const figures = async (query: string) => {
    const { plan, examined } = await get(`${query}&explain`);
    return [plan, examined];
  };
  deepEqual(await figures("where=nocase(s)=A7"), ["index nocase(s)", 2]);
  deepEqual(await figures("order=-nocase(s)&limit=3"), ["index nocase(s)", 4]);
  deepEqual(await figures("where=s=A7"), ["scan", 1_500]);
  const { groups } = await get("where=nocase(s)=A7&group=s&index=nocase(s)");
  deepEqual(groups, [{ value: "A7", count: 1 }, { value: "a7", count: 1 }]);
});

Deno.test("a cluster at version 19 neither creates nor imports an index that ignores case", async () => {
  await using cluster = await loneNode(1, { protocolVersion: 19 });
  const { body } = await clientOf(cluster)("PUT", "/v1/admin/indexes?prefix=k/&fields=nocase(s)");
  equal(body.code, "upgrading");

  const mark = { version: 19 };
  const importedAt: number[] = [];
  const feed = new ImportFeed({
    mark,
    leader: {
      runStep: () => {
        importedAt.push(mark.version);
        return Promise.resolve({ outcome: "committed", version: 2 } as never);
      },
    },
    clock: cluster.member().clock,
    importSizeBytes: 1_000,
    worker: 1,
    signal: new AbortController().signal,
    onAttempt: () => mark.version = 20,
  });
  const index = {
    action: "create_index",
    prefix: "",
    fields: "a,nocase(s)",
    isUnique: false,
  } as const;
  await cluster.world.scheduler.until(feed.end("none", catalogOf([declaredAt(index, 1)])));
  deepEqual(importedAt, [20]);
});
