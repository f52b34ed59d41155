import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { restoreFolder } from "../../../../server/backup/restore/restored_folder.ts";
import { parseCondition, prefixRange } from "../../../../server/node/mod.ts";
import { catalogOf, shortened } from "../../../../sharding/shard/model/catalog_journal.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../../storage/env/mod.ts";
import type { Catalog } from "../../../../storage/mod.ts";
import { ArchivedCluster } from "../../../server/backup/archive_fixture.ts";
import { ExactClient } from "../../../support/server/exact_client.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { built, loneNode, putAll } from "../../../support/sharding/indexed_cluster.ts";
import { reshard, run } from "../../resharding/resharded_cluster.ts";
import { commit, placedCluster, restart } from "../../router/placed_cluster.ts";
import { dataDirectory, TestNode } from "../../../support/sharding/test_node.ts";
import { packBody } from "../../../../sharding/shard/rpc/group_calls.ts";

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
    indexes.map(({ version, isExact, clash }) => [version, isExact, clash]);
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
  await commit(cluster, { kind: "declare", declaration: { ...unique, isExact: false } });
  await until(cluster, ({ indexes }) => indexes[1]?.clash);
  return client;
}

Deno.test("exact numbers wait for the last member, and a unique index holds throughout its upgrade", async () => {
  await using cluster = ArchivedCluster.closed(["a", "b", "c"], {
    shardCount: 2,
    indexWork: { buildKeyCount: 1 },
  });
  await cluster.start(cluster.names.map((one) => [one, undefined]), {
    isArchiving: false,
    protocolVersion: 13,
  });
  for (const one of ["a", "b"]) await restart(cluster, one);
  await cluster.run(3_000);
  const client = new ExactClient(cluster);
  await client.put("n", id);
  await client.put("u/1", `{"id":${id}}`);
  await commit(cluster, { kind: "declare", declaration: unique });
  await built(cluster);
  equal(await client.put("u/2", `{"id":${neighbor}}`), 409);
  deepEqual(await client.keys(`prefix=u/&where=id=${id}&index=id`), ["u/1"]);
  match((await client.calculate("add", "n", "1")).text, /"upgrading"/);
  const operations = ["n", "small"].map((key) => ({ op: "add", key, value: 1 }));
  match(
    (await client.send("POST /v1/batch", JSON.stringify({ operations }))).text,
    /"upgrading".*"value":1,/,
  );

  const image = cluster.kill("c");
  await cluster.run(4_000);
  match(await client.get("/v1/admin/indexes"), /"upgrade":\{"state":"waiting"/);
  await cluster.start([["c", image]], { isArchiving: false });
  let hasOverlapped = false;
  await until(cluster, async ({ indexes }) => {
    hasOverlapped ||= indexes.length === 2;
    equal(await client.put("u/2", `{"id":${id}}`), 409);
    deepEqual(await client.keys(`prefix=u/&where=id=${id}`), ["u/1"]);
    return indexes[0].isExact;
  });
  ok(hasOverlapped);
  equal(await client.put("u/2", `{"id":${neighbor}}`), 200);
  equal(await client.put("u/3", `\ufeff{"id":${neighbor}.0}`), 409);
  equal(await client.put("u/3", `{"id":${id}}`, "application/ld+json"), 409);
  match((await client.calculate("add", "n", "1")).text, /\[1234567890123456790\]/);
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
  await until(cluster, ({ indexes }) => indexes[0].isExact);
  const upgradedAt = await putAll(cluster, [["mark", 2]]);
  await cluster.run(4_000);

  for (
    const [to, states] of [[blockedAt, [[undefined, true], [true, false]]], [upgradedAt, [[
      true,
      true,
    ]]]] as const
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
    deepEqual(indexes.map((one) => [one.isExact, one.wholeVersion > 0]), states);
    deepEqual((await restored.node.checkIndexes()).faults, []);
  }
});

Deno.test("a query too large for a scan uses the legacy index, and still compares exactly", async () => {
  await using cluster = await loneNode();
  await blockUpgrade(cluster);
  await putAll(cluster, Array.from({ length: 40 }, (_, id) => [`u/small${id}`, { id }]));
  const { node, scheduler, soon } = cluster.member();
  for (
    const [condition, count] of [[`id=${id}`, 1], [`id=${neighbor}`, 0], [`id>${neighbor}`, 1], [
      `id>${id}`,
      0,
    ]] as const
  ) {
    const query = { where: [parseCondition(condition)], order: [] };
    const found = await scheduler.until(
      node.database.query(prefixRange("u/"), {
        ...soon,
        query,
        limit: 0,
        sizeBytesMax: 1e6,
        examinedCountMax: 10,
      }),
    );
    deepEqual([found.matchedCount, found.stoppedBy, found.plans[0].index?.fields], [
      count,
      undefined,
      "id",
    ]);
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

Deno.test("an older node cannot join after exact arithmetic or an exact index", async () => {
  for (const isIndex of [false, true]) {
    await using cluster = await placedCluster({ protocolVersion: 14 });
    if (isIndex) await commit(cluster, { kind: "declare", declaration: unique });
    else await new ExactClient(cluster).calculate("add", "n", "1");
    await cluster.run(500);
    const { node, scheduler, soon } = cluster.member("b");
    const who = {
      name: "d",
      role: "data",
      zone: "",
      peerAddress: "d",
      apiUrl: "",
      nonce: "d".repeat(32),
    };
    const join = (protocolVersion: number) =>
      scheduler.until(node.peers.ask("a", "join", packBody({ ...who, protocolVersion }), soon));
    await rejects(join(13), { code: "refused", message: /exact numbers/ });
    await join(14);
  }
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
    return indexes.every(({ isExact }) => isExact);
  });
  equal(await client.put("u/2", `{"id":${neighbor}}`), 409);
  const { node, scheduler } = cluster.member();
  deepEqual((await scheduler.until(node.checkIndexes())).faults, []);
});

Deno.test("an index is upgraded at the limit on the number of indexes", async () => {
  await using cluster = await loneNode();
  for (let count = 1; count <= 64; count++) {
    const declaration = { ...unique, fields: `f${count}`, isUnique: false, isExact: count < 64 };
    await commit(cluster, { kind: "declare", declaration });
  }
  await until(cluster, ({ indexes }) => indexes.every(({ isExact }) => isExact));
});

Deno.test("a query that omits values because of a legacy index carries a warning", async () => {
  await using cluster = await loneNode();
  const client = await blockUpgrade(cluster);
  for (let part = 0; part < 9; part++) {
    await putAll(cluster, Array.from({ length: 500 }, (_, at) => [`u/${part}-${at}`, 0]));
  }
  for (const [index, count] of [["", 1], ["&index=none", 2]] as const) {
    const { text, headers } = await client.send(
      `GET /v1/kv?prefix=u/&where=id=${id}&group=id${index}`,
    );
    deepEqual([JSON.parse(text).groups[0].count, headers.has("ankylo-warning")], [
      count,
      count < 2,
    ]);
  }
});

Deno.test("array positions wait for the last member, and older indexes are then rebuilt", async () => {
  await using cluster = ArchivedCluster.closed(["a", "b", "c"], { shardCount: 2 });
  await cluster.start(cluster.names.map((one) => [one, undefined]), {
    isArchiving: false,
    protocolVersion: 15,
  });
  for (const one of ["a", "b"]) await restart(cluster, one);
  await cluster.run(3_000);
  const client = new ExactClient(cluster);
  const check = async (where: string) => {
    const body = {
      checks: [{ key: "u/1", where: [where] }],
      mutations: [{ op: "delete", key: "x" }],
    };
    return (await client.send("POST /v1/txn", JSON.stringify(body))).text;
  };
  const query = (index: string) => {
    const { node, scheduler, soon } = cluster.member();
    return scheduler.until(node.database.query(prefixRange("u/"), {
      ...{ ...soon, query: { where: [parseCondition("l.1.id=42")], order: [] }, index },
      ...{ limit: 9, sizeBytesMax: 1e6, examinedCountMax: Infinity },
    }));
  };
  await client.put("u/1", '{"l":[{"p":1,"id":17},{"p":2,"id":42}],"years":{"2024":1}}');
  for (const [fields, isUnique] of [["l.p,l.id", true], ["l.1.id", false]] as const) {
    await commit(cluster, { kind: "declare", declaration: { ...unique, fields, isUnique } });
  }
  await built(cluster);
  const crossed = '{"l":[{"p":1,"id":42}]}';
  equal(await client.put("u/2", crossed), 409);
  match(await check("l.0.id!=17"), /"upgrading"/);
  match(await check("years.2024=1"), /"ok":true/);
  ok((await query("l.1.id")).ignoresPositions);
  match(await client.get("/v1/admin/indexes"), /"upgrade":\{"state":"waiting"/);

  await restart(cluster, "c");
  await cluster.run(300);
  let hasOverlapped = false;
  await until(cluster, async ({ indexes }) => {
    hasOverlapped ||= indexes.length === 3;
    equal(await client.put("u/2", '{"l":{"p":2,"id":42}}'), 409);
    const { matchedCount, ignoresPositions } = await query("l.1.id");
    equal(matchedCount, ignoresPositions ? 0 : 1);
    return indexes.every(({ hasArrayPaths }) => hasArrayPaths);
  });
  ok(hasOverlapped);
  const { matchedCount, plans } = await query("l.1.id");
  deepEqual([matchedCount, plans[0].index?.hasArrayPaths], [1, true]);
  equal(await client.put("u/2", crossed), 200);
  match(await check("l.0.id!=17"), /"check_failed"/);
  await restart(cluster, "b");
  await cluster.run(3_000);
  ok((await catalogIn(cluster)).indexes.every(({ hasArrayPaths }) => hasArrayPaths));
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
    declaration: { ...unique, fields: "t.0", isExact: false },
  });
  await until(cluster, ({ indexes }) => indexes[1]?.clash);
  match(await client.get("/v1/admin/indexes"), /"upgrade":\{"state":"blocked"/);
  deepEqual(await client.keys("prefix=u/&where=t.0=x&index=t.0"), ["u/1", "u/2"]);
  await client.put("u/2", '{"t":["y","x"]}');
  await until(cluster, ({ indexes }) => indexes[0].hasArrayPaths);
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
  deepEqual(indexes.map((one) => [one.hasArrayPaths, one.wholeVersion > 0]), [[true, true]]);
  deepEqual((await restored.node.checkIndexes()).faults, []);

  await reshard(cluster, { kind: "split", shard: 1 });
  equal(await client.put("u/3", '{"t":["x"]}'), 409);
  deepEqual(await client.keys("prefix=u/&where=t.0=x&index=t.0"), ["u/1"]);
});

Deno.test("an index on numeric names serves large queries until it is upgraded", async () => {
  await using cluster = await loneNode();
  const fields = "years.2024,t.0";
  const value = (at: number) => ({ years: { 2024: at }, t: [at] });
  await putAll(cluster, Array.from({ length: 300 }, (_, at) => [`u/${at}`, value(at)]));
  // These duplicates exist only under the newer rules, so they block the upgrade.
  await putAll(cluster, ["u/a", "u/b"].map((key) => [key, { years: { 2024: -1 }, t: [0] }]));
  const declaration = { ...unique, fields, isExact: true, hasArrayPaths: false };
  await commit(cluster, { kind: "declare", declaration });
  await until(cluster, ({ indexes }) => indexes[1]?.clash);
  await cluster.run(5_000);
  const count = async (where: string[], examinedCountMax: number, index?: string) => {
    const { node, scheduler, soon } = cluster.member();
    const found = await scheduler.until(node.database.query(prefixRange("u/"), {
      ...{ ...soon, query: { where: where.map(parseCondition), order: [] }, index },
      ...{ limit: 0, sizeBytesMax: 1e6, examinedCountMax },
    }));
    return [found.stoppedBy ?? found.matchedCount, found.ignoresPositions];
  };
  deepEqual(await count(["years.2024=7"], 100), [1, true]);
  deepEqual(await count(["years.2024=7"], 100, fields), [1, true]);
  deepEqual(await count(["years.2024=7"], 100, ""), ["examined", undefined]);
  deepEqual(await count(["years.2024=7"], 1_000), [1, undefined]);
  // The sample shows that the older rules would give a wrong result here.
  deepEqual(await count(["years.2024=7", "t.0=7"], 100), ["examined", undefined]);
});

Deno.test("a retry gets its first result although an older member now prevents its condition", async () => {
  await using cluster = ArchivedCluster.closed(["a", "b", "c"], { shardCount: 2 });
  await cluster.start(cluster.names.map((one) => [one, undefined]), {
    isArchiving: false,
    protocolVersion: 15,
  });
  await cluster.run(3_000);
  const client = new ExactClient(cluster);
  await client.put("k", '{"open":true}');
  const body = JSON.stringify({
    checks: [{ key: "k", where: ["open=true", "!tags.0"] }],
    mutations: [{ op: "merge", key: "k", value: { tags: ["first"] } }],
  });
  const send = (id: string) => client.send("POST /v1/txn", body, { "idempotency-key": id });
  const first = await send("one");
  equal(first.status, 200, first.text);
  match((await send("two")).text, /"upgrading"/);
  equal((await send("one")).text, first.text);
  for (const one of cluster.names) await restart(cluster, one);
  await cluster.run(3_000);
  const upgraded = new ExactClient(cluster);
  const retry = await upgraded.send("POST /v1/txn", body, { "idempotency-key": "one" });
  equal(retry.text, first.text);
  match((await upgraded.send("POST /v1/txn", body)).text, /"check_failed"/);
});
