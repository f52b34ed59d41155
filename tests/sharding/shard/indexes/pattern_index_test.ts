import { deepEqual, equal, rejects } from "node:assert/strict";
import { restoreFolder } from "../../../../server/backup/restore/restored_folder.ts";
import { ImportFeed } from "../../../../sharding/backup/import_feed.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import {
  catalogOf,
  declaredAt,
  shortened,
} from "../../../../sharding/shard/model/catalog_journal.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../../storage/env/mod.ts";
import { ArchivedCluster } from "../../../server/backup/archive_fixture.ts";
import { protect } from "../../../server/backup/declared_history.ts";
import { LinkedClusters } from "../../../server/links/linked_clusters.ts";
import { clientOf } from "../../../support/server/cluster_client.ts";
import { createIndex, indexScope, putJson } from "../../../support/sharding/entry_building.ts";
import { built, loneNode, putAll } from "../../../support/sharding/indexed_cluster.ts";
import { dataDirectory, TestNode } from "../../../support/sharding/test_node.ts";
import {
  builtIndex,
  checkClaims,
  expectAll,
  told,
} from "../../../support/sharding/unique_users.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { reshard } from "../../resharding/resharded_cluster.ts";
import { commit, placedCluster } from "../../router/placed_cluster.ts";

const pattern = "t/*/user/";
const createUnique = createIndex(pattern, "v", true);
const put = (key: string, v: unknown): Command => putJson(key, { v });
const drop = (prefix: string): Command => (
  { kind: "declare", declaration: { action: "drop", prefix } }
);
/** Keys under the head that are in no instance. */
const outside = ["t/", "t//user/1", "t/a", "t/a/", "t/a/job/1", "t/a/user", "t/a/zone/1"];

const layouts = { "one shard": () => loneNode(), placed: placedCluster };
for (const [layout, open] of Object.entries(layouts)) {
  // Guarantee: QRY-2
  Deno.test(`an index on a pattern is unique within each tenant: ${layout}`, async () => {
    await using cluster = await open();
    const long = "x".repeat(64);
    const tenants = ["a", "a-b", "ab", "*", "\0", "a\0", long, `${long}1`, `${long}2`];
    const keys = [...outside, ...tenants.map((tenant) => `t/${tenant}/user/1`)];
    await putAll(cluster, keys.map((key) => [key, { v: [1, 2] }]));
    await commit(cluster, createUnique);
    equal((await builtIndex(cluster)).clash, undefined);
    await expectAll(cluster, [
      ...tenants.map((one) => [put(`t/${one}/user/2`, 2), `t/${one}/user/1`] as const),
      ...outside.map((key) => [put(key, 1)] as const),
      [putJson("t/a/job/2", '{"v":1}')],
      [putJson("t/a/user/2", '{"v":1}'), "refused"],
      [put("t/new/user/1", 1)],
      [drop("t/a/")],
      [put("t/a/user/2", 1)],
      [put("t/ab/user/2", 1), "t/ab/user/1"],
    ]);
    await checkClaims(cluster);
  });
}

Deno.test("an index on a pattern has entries only for the keys of its instances", async () => {
  await using cluster = await loneNode();
  const { node, scheduler } = cluster.member();
  const jobs = Array.from({ length: 9_000 }, (_, at) => `t/${at % 3}/job/${at}`);
  for (let at = 0; at < jobs.length; at += 500) {
    await putAll(cluster, jobs.slice(at, at + 500).map((key) => [key, 0]));
  }
  await putAll(cluster, [...outside, "t/a/user/1"].map((key) => [key, { v: 1 }]));
  await commit(cluster, createIndex(pattern, "v"));
  await built(cluster);
  await putAll(cluster, [...outside, "t/b/user/1"].map((key) => [key, { v: 2 }]));
  const { keyCount, entryCount, faults } = await scheduler.until(node.checkIndexes());
  deepEqual([keyCount, entryCount, faults], [2, 2, []]);
  equal(node.statistics().commands?.build, 1, "the build skips the other keys");
});

Deno.test("a unique build on a pattern fails only on a duplicate within a tenant", async () => {
  await using cluster = await loneNode(2);
  await putAll(cluster, ["a/user/1", "b/user/1", "b/user/2"].map((key) => [`t/${key}`, { v: 1 }]));
  await commit(cluster, createUnique);
  deepEqual((await builtIndex(cluster)).clash?.toSorted(), ["t/b/user/1", "t/b/user/2"]);
});

Deno.test("an index on a pattern takes compound, paired and case-insensitive fields", async () => {
  await using cluster = await loneNode();
  const cases = [
    ["nocase(m)", { m: "Åda" }, { m: "åDA" }],
    ["s,nocase(m)", { s: 1, m: "a" }, { s: 1, m: "A" }],
    ["l.s,l.m", { l: [{ s: 1, m: 2 }, { s: 3, m: 4 }] }, { l: [{ s: 3, m: 4 }] }],
  ] as const;
  for (const [head, [fields, stored, duplicate]] of cases.entries()) {
    await commit(cluster, createIndex(`${head}/*/`, fields, true));
    await built(cluster);
    await expectAll(cluster, [
      [putJson(`${head}/a/1`, stored)],
      [putJson(`${head}/b/1`, duplicate)],
      [putJson(`${head}/a/2`, duplicate), `${head}/a/1`],
    ]);
  }
  await checkClaims(cluster);
});

Deno.test("an index on a pattern survives a split, a merge and a restart", async () => {
  await using cluster = await loneNode();
  await commit(cluster, createUnique);
  await built(cluster);
  const tenants = [..."abcdef"];
  await putAll(cluster, tenants.map((one) => [`t/${one}/user/1`, { v: [1, 2] }]));
  const check = async (): Promise<void> => {
    await expectAll(cluster, tenants.map((one) => [put(`t/${one}/user/2`, 1), `t/${one}/user/1`]));
    await expectAll(cluster, tenants.map((one) => [put(`t/${one}/user/2`, 3)]));
    await checkClaims(cluster);
  };
  await reshard(cluster, { kind: "split", shard: 1 });
  await check();
  await reshard(cluster, { kind: "merge", shards: [2, 3] });
  await check();
  await cluster.start([["a", cluster.kill("a")]], { isArchiving: false });
  await check();
});

Deno.test("a restore of all keys or of one tenant rebuilds an index on a pattern", async () => {
  await using cluster = await protect(await ArchivedCluster.open(["a"], { shardCount: 2 }));
  await commit(cluster, createUnique);
  await built(cluster);
  const keys = [...outside, "t/a/user/1", "t/b/user/1"];
  const to = await putAll(cluster, keys.map((key) => [key, { v: [1, 2] }]));
  await cluster.run(3_000);
  for (const [prefix, holder] of [[undefined, "t/b/user/1"], ["t/a/", "committed"]]) {
    const disk = new MemoryDisk();
    await restoreFolder({
      ...{ store: cluster.store, folder: `${cluster.state().past}/`, disk, scratchDirectory: "/s" },
      ...{ to, prefix, dataDirectory, nodeName: "node1", layout: { shardCount: 3 } },
      ...{ clock: new SystemClock(), random: new SeededRandom(7), logger: silentLogger },
    });
    await using node = await TestNode.openOn(disk, {});
    const results = [..."abc"].map(async (tenant) =>
      told(await node.database.run(put(`t/${tenant}/user/2`, 2), node.soon))
    );
    deepEqual(await Promise.all(results), ["t/a/user/1", holder, "committed"]);
    deepEqual((await node.node.checkIndexes()).faults, []);
  }
});

Deno.test("an index on a pattern follows a link, and a unique one excludes only its instances", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {} });
  const [source, target] = [all.site("a"), all.site("b")];
  await target.run(createUnique);
  await target.run(createIndex("t/*/job/", "v"));
  for (const prefix of ["t", "t/a", "t/a/", "t/a/user/1"]) {
    await rejects(all.link("a", "b", { prefixes: [prefix] }), { reason: "indexed_unique" });
  }
  await all.link("a", "b", { prefixes: ["t/a/job/"] });
  await source.run(put("t/a/job/1", 1));
  await all.settled();
  const { entryCount, faults } = await target.node.checkIndexes();
  deepEqual([entryCount, faults], [1, []]);
  await source.run(createUnique);
  const refused = await source.database.run(createIndex("t/*/job/", "v", true), source.soon);
  equal(refused.outcome, "refused");
});

Deno.test("the journal tells patterns from each other, from their head and from a literal *", () => {
  const scopes = [{ prefix: "t/" }, { prefix: "t/*/" }, indexScope("t/*/"), indexScope(pattern)];
  const created = scopes.map((scope, at) =>
    declaredAt({ action: "create_index", ...scope, fields: "v", isUnique: false }, at + 1)
  );
  for (const [at, scope] of scopes.entries()) {
    const journal = [...created, declaredAt({ action: "drop_index", ...scope, fields: "v" }, 9)];
    const { indexes } = catalogOf(shortened(journal, 9));
    deepEqual(indexes.map(({ version }) => version), [1, 2, 3, 4].toSpliced(at, 1));
  }
});

Deno.test("a cluster at version 19 neither creates nor imports an index on a pattern", async () => {
  await using cluster = await loneNode(1, { protocolVersion: 19 });
  const { body } = await clientOf(cluster)("PUT", `/v1/admin/indexes?prefix=${pattern}&fields=v`);
  equal(body.code, "upgrading");

  const mark = { version: 19 };
  const importedAt: number[] = [];
  const runStep = () => {
    importedAt.push(mark.version);
    return Promise.resolve({ outcome: "committed", version: 2 } as never);
  };
  const feed = new ImportFeed({
    ...{ mark, leader: { runStep }, clock: cluster.member().clock, importSizeBytes: 1_000 },
    ...{ worker: 1, signal: new AbortController().signal, onAttempt: () => mark.version = 20 },
  });
  const index = { ...indexScope(pattern), fields: "v", isUnique: false };
  const catalog = catalogOf([declaredAt({ action: "create_index", ...index }, 1)]);
  await cluster.world.scheduler.until(feed.end("none", catalog));
  deepEqual(importedAt, [20]);
});
