import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { restoreFolder } from "../../../../server/backup/restore/restored_folder.ts";
import { parseCondition, prefixRange } from "../../../../server/node/mod.ts";
import { catalogOf, shortened } from "../../../../sharding/shard/model/catalog_journal.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../../storage/env/mod.ts";
import type { Catalog } from "../../../../storage/mod.ts";
import { ArchivedCluster } from "../../../server/backup/archive_fixture.ts";
import { ExactClient } from "../../../support/server/exact_client.ts";
import { harness } from "../../../support/server/harness.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { built, loneNode, putAll } from "../../../support/sharding/indexed_cluster.ts";
import { reshard, run } from "../../resharding/resharded_cluster.ts";
import { commit, placedCluster, restart } from "../../router/placed_cluster.ts";
import { dataDirectory, TestNode } from "../../../support/sharding/test_node.ts";

const name = { prefix: "u/", fields: "id" };
const unique = { action: "create_index", ...name, isUnique: true } as const;
const [id, neighbor] = ["1234567890123456789", "1234567890123456788"];

function catalogIn(cluster: ArchivedCluster): Promise<Catalog> {
  const { node, scheduler, soon } = cluster.member();
  return scheduler.until(node.database.catalog(soon));
}

/** Waits for a state of the catalog. At each step, the shortened journal must define the same indexes. */
async function until(
  cluster: ArchivedCluster,
  isDone: (catalog: Catalog) => unknown,
): Promise<void> {
  const definitions = ({ indexes }: Catalog) =>
    indexes.map(({ version, legacyRules, clash }) => [version, legacyRules, clash]);
  for (let count = 0; count < 500; count++) {
    const catalog = await catalogIn(cluster);
    deepEqual(
      definitions(catalogOf(shortened(catalog.declarations ?? [], Infinity))),
      definitions(catalog),
    );
    if (await isDone(catalog)) return;
    await cluster.run(70);
  }
  throw new Error(`The catalog never satisfies ${isDone}`);
}

/** Leaves an upgrade that has failed at `u/1` and `u/bom`. */
async function blockUpgrade(cluster: ArchivedCluster): Promise<ExactClient> {
  const client = new ExactClient(cluster);
  await client.put("u/1", `{"id":${id}}`);
  await client.put("u/bom", `\ufeff{"id":${id}}`);
  await commit(cluster, { kind: "declare", declaration: { ...unique, legacyRules: "doubles" } });
  await until(cluster, ({ indexes }) => indexes[1]?.clash);
  return client;
}

/** Returns the result of a query as its keys, or as its error. */
async function outcomeOf(client: ExactClient, query: string): Promise<string> {
  const { text, headers } = await client.send(`GET /v1/kv?prefix=u/&${query}`);
  equal(headers.get("ankylo-warning"), null);
  const { entries, code, detail } = JSON.parse(text);
  return entries?.map(({ key }: { key: string }) => key).join() ?? `${code}: ${detail}`;
}

/** Stores more keys than a query may examine. */
async function exceedQueryLimit(cluster: ArchivedCluster): Promise<ExactClient> {
  await putAll(cluster, Array.from({ length: 40 }, (_, at) => [`u/filler${at}`, {}]));
  const config = { ...harness().server.context.config, queryEntryCountMax: 20 };
  return new ExactClient(cluster, { config });
}

Deno.test("a unique index holds throughout its upgrade to exact numbers", async () => {
  await using cluster = ArchivedCluster.closed(["a", "b", "c"], {
    shardCount: 2,
    indexWork: { buildKeyCount: 1 },
  });
  await cluster.start(cluster.names.map((one) => [one, undefined]), { isArchiving: false });
  const client = new ExactClient(cluster);
  await client.put("u/1", `{"id":${id}}`);
  await commit(cluster, { kind: "declare", declaration: { ...unique, legacyRules: "doubles" } });
  await built(cluster);
  equal(await client.put("u/2", `{"id":${neighbor}}`), 409);
  match(await client.get("/v1/admin/indexes"), /"upgrade":\{"state":"waiting"/);
  let hasOverlapped = false;
  await until(cluster, async ({ indexes }) => {
    hasOverlapped ||= indexes.length === 2;
    equal(await client.put("u/2", `{"id":${id}}`), 409);
    deepEqual(await client.keys(`prefix=u/&where=id=${id}`), ["u/1"]);
    return !indexes[0].legacyRules;
  });
  ok(hasOverlapped);
  equal(await client.put("u/2", `{"id":${neighbor}}`), 200);
  equal(await client.put("u/3", `\ufeff{"id":${neighbor}.0}`), 409);
  equal(await client.put("u/3", `{"id":${id}}`, "application/ld+json"), 409);
  for (const { node, scheduler } of cluster.members.values()) {
    deepEqual((await scheduler.until(node.checkIndexes())).faults, []);
  }
});

Deno.test("duplicates block an index upgrade until they are resolved, and a restore keeps each state", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { shardCount: 2 });
  await cluster.shipping();
  const client = await blockUpgrade(cluster);
  const before = await catalogIn(cluster);
  await cluster.run(2_500);
  deepEqual((await catalogIn(cluster)).indexes, before.indexes);
  const { indexes: [listed, ...others] } = JSON.parse(await client.get("/v1/admin/indexes"));
  deepEqual([listed.state, listed.upgrade.state, others], ["ready", "blocked", []]);
  deepEqual(new Set(listed.upgrade.holders), new Set([{ key: "u/1" }, { key: "u/bom" }]));
  deepEqual(await client.keys(`prefix=u/&where=id=${id}`), ["u/1", "u/bom"]);
  equal(await client.put("u/2", `{"id":${id}}`), 409);
  const blockedAt = await putAll(cluster, [["mark", 1]]);
  await client.put("u/bom", `\ufeff{"id":${neighbor}}`);
  await until(cluster, ({ indexes }) => !indexes[0].legacyRules);
  const upgradedAt = await putAll(cluster, [["mark", 2]]);
  await cluster.run(4_000);

  for (
    const [to, states] of [
      [blockedAt, [["doubles", true], [undefined, false]]],
      [upgradedAt, [[
        undefined,
        true,
      ]]],
    ] as const
  ) {
    const disk = new MemoryDisk();
    await restoreFolder({
      store: cluster.store,
      folder: `${cluster.state().past}/`,
      disk,
      clock: new SystemClock(),
      to,
      dataDirectory,
      nodeName: "node1",
      random: new SeededRandom(7),
      logger: silentLogger,
    });
    await using restored = await TestNode.openOn(disk, {});
    const { indexes } = await restored.database.catalog(restored.soon);
    deepEqual(indexes.map((one) => [one.legacyRules, one.wholeVersion > 0]), states);
    deepEqual((await restored.node.checkIndexes()).faults, []);
  }
});

Deno.test("stale steps of an index upgrade are rejected, and a drop removes the successor", async () => {
  await using cluster = await loneNode(2);
  await blockUpgrade(cluster);
  const [legacy, failed] = (await catalogIn(cluster)).indexes;
  for (
    const [declaration, outcome] of [
      [{ action: "retire_index", ...name, indexVersion: failed.version }, "condition_failed"],
      [{ action: "drop_index", ...name }, "committed"],
      [{ ...unique, action: "upgrade_index", indexVersion: legacy.version }, "condition_failed"],
    ] as const
  ) equal((await run(cluster, { kind: "declare", declaration })).outcome, outcome);
  await until(cluster, ({ indexes }) => indexes.length === 0);
});

Deno.test("numbers stay exact on a node that restarts while another member is down", async () => {
  await using cluster = ArchivedCluster.closed(["a", "b", "c"], {});
  await cluster.start(cluster.names.map((one) => [one, undefined]), { isArchiving: false });
  await cluster.run(1_000);
  let client = new ExactClient(cluster);
  await client.calculate("add", "n", id);
  await client.calculate("add", "f", "0.1");
  cluster.kill("c");
  await restart(cluster, "a");
  await cluster.run(3_000);
  client = new ExactClient(cluster);
  match((await client.calculate("add", "f", "0.2")).text, /\[0\.3\]/);
  match((await client.calculate("add", "n", "1")).text, /\[1234567890123456790\]/);
});

Deno.test("indexes keep their order, creation time and uniqueness when a shard splits during their upgrade", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { indexWork: { buildKeyCount: 1 } });
  const client = await blockUpgrade(cluster);
  await commit(cluster, { kind: "declare", declaration: { ...unique, fields: "a" } });
  const listed = async () =>
    (await client.get("/v1/admin/indexes")).match(/"(fields|createdAt)":"[^"]+"/g);
  const before = await listed();
  await reshard(cluster, { kind: "split", shard: 1 });
  await client.put("u/bom", `\ufeff{"id":${neighbor}}`);
  await until(cluster, async ({ indexes }) => {
    equal(await client.put("u/2", `{"id":${id}}`), 409);
    deepEqual(await listed(), before);
    return indexes.every(({ legacyRules }) => !legacyRules);
  });
  equal(await client.put("u/2", `{"id":${neighbor}}`), 409);
  const { node, scheduler } = cluster.member();
  deepEqual((await scheduler.until(node.checkIndexes())).faults, []);
});

Deno.test("an index is upgraded at the limit on the number of indexes", async () => {
  await using cluster = await loneNode();
  for (let count = 1; count <= 64; count++) {
    const legacyRules = count < 64 ? undefined : "doubles";
    const declaration = { ...unique, fields: `f${count}`, isUnique: false, legacyRules } as const;
    await commit(cluster, { kind: "declare", declaration });
  }
  await until(cluster, ({ indexes }) => indexes.every(({ legacyRules }) => !legacyRules));
});

for (const isPlaced of [false, true]) {
  const shards = isPlaced ? "placed" : "local";
  Deno.test(`queries on ${shards} shards scan until a rebuild ends, or fail and say why`, async () => {
    await using cluster = await (isPlaced ? placedCluster() : loneNode());
    const unlimited = await blockUpgrade(cluster);
    const client = await exceedQueryLimit(cluster);
    const where = `where=id=${id}&order=id`;
    // The old index has no value for the second key.
    equal(await outcomeOf(unlimited, where), "u/1,u/bom");
    equal(await outcomeOf(unlimited, `where=id=${neighbor}`), "");
    for (const query of [where, "group=id", `where=id=${id}&where=a&count_only`]) {
      match(await outcomeOf(client, query), /^query_too_large: .* the index id is being rebuilt/);
    }
    doesNotMatch(await outcomeOf(client, "order=a"), /rebuilt/);
    match(await outcomeOf(unlimited, `${where}&index=id`), /^invalid_request: .* is being rebuilt/);
    await client.put("u/bom", `\ufeff{"id":${neighbor}}`);
    await until(cluster, ({ indexes }) => !indexes[0].legacyRules);
    equal(await outcomeOf(client, where), "u/1");
    equal(await outcomeOf(client, `where=id=${neighbor}&index=id`), "u/bom");
  });
}

Deno.test("indexes without array paths are rebuilt, and queries read positions meanwhile", async () => {
  await using cluster = ArchivedCluster.closed(["a", "b", "c"], { shardCount: 2 });
  await cluster.start(cluster.names.map((one) => [one, undefined]), { isArchiving: false });
  const client = new ExactClient(cluster);
  const query = () => {
    const { node, scheduler, soon } = cluster.member();
    return scheduler.until(node.database.query(prefixRange("u/"), {
      ...{ ...soon, query: { where: [parseCondition("l.1.id=42")], order: [] }, index: "l.1.id" },
      ...{ limit: 9, sizeBytesMax: 1e6, examinedCountMax: Infinity },
    }));
  };
  await client.put("u/1", '{"l":[{"p":1,"id":17},{"p":2,"id":42}]}');
  for (const [fields, isUnique] of [["l.p,l.id", true], ["l.1.id", false]] as const) {
    const declaration = { ...unique, fields, isUnique, legacyRules: "names" } as const;
    await commit(cluster, { kind: "declare", declaration });
  }
  await built(cluster);
  const crossed = '{"l":[{"p":1,"id":42}]}';
  equal(await client.put("u/2", crossed), 409);
  let hasOverlapped = false;
  await until(cluster, async ({ indexes }) => {
    hasOverlapped ||= indexes.length === 3;
    equal(await client.put("u/2", '{"l":{"p":2,"id":42}}'), 409);
    equal((await query()).matchedCount, 1);
    return indexes.every(({ legacyRules }) => !legacyRules);
  });
  ok(hasOverlapped);
  const { matchedCount, plans } = await query();
  deepEqual([matchedCount, plans[0].index?.fields], [1, "l.1.id"]);
  equal(await client.put("u/2", crossed), 200);
  await restart(cluster, "b");
  await cluster.run(3_000);
  ok((await catalogIn(cluster)).indexes.every(({ legacyRules }) => !legacyRules));
  for (const { node, scheduler } of cluster.members.values()) {
    deepEqual((await scheduler.until(node.checkIndexes())).faults, []);
  }
});

Deno.test("a legacy index on a position is upgraded twice, and survives a restore and a split", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { shardCount: 2 });
  await cluster.shipping();
  const client = new ExactClient(cluster);
  for (const key of ["u/1", "u/2"]) await client.put(key, '{"t":["x"]}');
  await commit(cluster, {
    kind: "declare",
    declaration: { ...unique, fields: "t.0", legacyRules: "doubles" },
  });
  await until(cluster, ({ indexes }) => indexes[1]?.clash);
  match(await client.get("/v1/admin/indexes"), /"upgrade":\{"state":"blocked"/);
  deepEqual(await client.keys("prefix=u/&where=t.0=x"), ["u/1", "u/2"]);
  const limited = await exceedQueryLimit(cluster);
  match(await outcomeOf(limited, "order=t.0"), /^query_too_large: .* t\.0 is being rebuilt/);
  match(await outcomeOf(client, "where=t.0=x&index=t.0"), /^invalid_request: .* is being rebuilt/);
  await client.put("u/2", '{"t":["y","x"]}');
  await until(cluster, ({ indexes }) => !indexes[0].legacyRules);
  equal(await client.put("u/3", '{"t":["y"]}'), 409);
  const to = await putAll(cluster, [["mark", 1]]);
  await cluster.run(4_000);
  const disk = new MemoryDisk();
  await restoreFolder({
    ...{ store: cluster.store, folder: `${cluster.state().past}/`, disk, to, dataDirectory },
    ...{ clock: new SystemClock(), nodeName: "node1", random: new SeededRandom(7) },
    logger: silentLogger,
  });
  await using restored = await TestNode.openOn(disk, {});
  const { indexes } = await restored.database.catalog(restored.soon);
  deepEqual(indexes.map((one) => [one.legacyRules, one.wholeVersion > 0]), [[undefined, true]]);
  deepEqual((await restored.node.checkIndexes()).faults, []);

  await reshard(cluster, { kind: "split", shard: 1 });
  equal(await client.put("u/3", '{"t":["x"]}'), 409);
  deepEqual(await client.keys("prefix=u/&where=t.0=x&index=t.0"), ["u/1"]);
});
