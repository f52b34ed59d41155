/**
 * The path `.` in every use of a field path.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { memory } from "../../../../../client/memory.ts";
import { connect } from "../../../../../client/mod.ts";
import { meetsCheck } from "../../../../../client/documents/mutations.ts";
import { v8OfJson } from "../../../../../sharding/shard/documents/v8_values.ts";
import { namesWholeValue } from "../../../../../storage/mod.ts";
import { placedCluster, restart } from "../../../../sharding/router/placed_cluster.ts";
import { ExactClient } from "../../../../support/server/exact_client.ts";
import { built, loneNode, putAll } from "../../../../support/sharding/indexed_cluster.ts";
import { ArchivedCluster } from "../../../backup/archive_fixture.ts";
import { withNode } from "../../../cli/harness.ts";
import { restoreFolder } from "../../../../../server/backup/restore/restored_folder.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../../../storage/env/mod.ts";
import { reshard } from "../../../../sharding/resharding/resharded_cluster.ts";
import { dataDirectory, TestNode } from "../../../../support/sharding/test_node.ts";
import { MemoryDisk } from "../../../../support/storage/memory_disk.ts";

const values: readonly (readonly [key: string, body: BodyInit, type?: string])[] = [
  ["a", "5"],
  ["b", " 50\n"],
  ["c", "9007199254740993"],
  ["d", "9007199254740992"],
  ["e", '[1,[7],{"n":3}]'],
  ["f", '{"n":3,".":8}'],
  ["g", "null"],
  ["h", "8", "text/plain"],
  ["i", "8", "application/octet-stream"],
  ["j", "8,9"],
  ["k", Uint8Array.of(9, 0, 0, 0, 0, 0, 0, 0), "application/x-deno-u64"],
  ["l", new Uint8Array(v8OfJson(-2.5)), "application/x-deno-v8"],
  ["m", "true"],
  ["n", JSON.stringify("x".repeat(300))],
];
const matches: Readonly<Record<string, string>> = {
  ".>6": "bcdek",
  ".=9007199254740993": "c",
  '.:"8",true,-2.5': "hlm",
  ".^=xx": "n",
  ".": "abcdefhklmn",
  "n=3": "f",
  '"."=8': "f",
};

async function filled(cluster: ArchivedCluster): Promise<ExactClient> {
  const client = new ExactClient(cluster);
  for (const [key, body, type] of values) equal(await client.put(`s/${key}`, body, type), 200);
  return client;
}

function guardedAdd(key: string, where: readonly string[]): string {
  const mutations = [{ op: "add", key: "count", field: ".", value: 1 }];
  return JSON.stringify({ checks: [{ key, where }], mutations });
}

async function checkIndexes(cluster: ArchivedCluster): Promise<void> {
  for (const { node, scheduler } of cluster.members.values()) {
    deepEqual((await scheduler.until(node.checkIndexes())).faults, []);
  }
}

const setups = {
  "one shard": loneNode,
  "four shards": () => loneNode(4),
  "placed shards": placedCluster,
};
for (const [name, open] of Object.entries(setups)) {
  Deno.test(`whole values are filtered, ranked and totalled alike with an index, on ${name}`, async () => {
    await using cluster = await open();
    const client = await filled(cluster);
    await client.calculate("add", "s/a", "100");
    for (const fields of ["n", "."]) {
      ok((await client.send(`PUT /v1/admin/indexes?prefix=s/&fields=${fields}`)).status < 300);
      await built(cluster);
    }
    await client.calculate("add", "s/a", "-100");
    for (const index of ["none", "."]) {
      const range = `prefix=s/&index=${index}`;
      const keys = async (query: string): Promise<string> =>
        (await client.keys(`${range}&${query}`)).join("").replaceAll("s/", "");
      const get = (query: string): Promise<string> => client.get(`/v1/kv?${range}&${query}`);
      for (const [where, expected] of Object.entries(matches)) {
        equal(await keys(`where=${where}`), expected, where);
      }
      equal(await keys("where=!."), "gij");
      equal(await keys("order=-."), "nhcdbkealmfgij");
      equal(await keys("order=.&where=.<10"), "leak");
      match(await get("sum=.,n"), /"sum":\{"\.":18014398509482054\.5,"n":3\}/);
      match(await get("group=.&where=.=50"), /"groups":\[\{"value":50,"count":1\}\]/);
      match(await get("select=.&where=.=5"), /"value":5,/);
      match(await get("select=n&where=.=7"), /"value":\{\},/);
    }
    await checkIndexes(cluster);
  });
}

Deno.test("a check reads the whole value as a query does, on the server and in the client", async () => {
  await using cluster = await loneNode(2);
  const client = await filled(cluster);
  const { entries } = JSON.parse(await client.get("/v1/kv?prefix=s/"));
  entries[2].value = 9007199254740993n;
  const all = { ...matches, "!.": "g", ".>6 value<60": "b", ".>6 n!=1": "" };
  for (const [text, expected] of Object.entries(all)) {
    for (const entry of entries) {
      const [{ key }, where] = [entry, text.split(" ")];
      const holds = expected.includes(key[2]);
      const { status } = await client.send("POST /v1/txn", guardedAdd(key, where));
      deepEqual([key, where, status], [key, where, holds ? 200 : 409]);
      equal(meetsCheck(entry, { key, where }), holds, `${key} ${where}`);
    }
  }
  equal(await client.get("/v1/kv/count"), `${Object.values(all).join("").length}`);
});

Deno.test("a unique index on the path . survives a restart", async () => {
  await using cluster = ArchivedCluster.closed(["a", "b", "c"], { shardCount: 2 });
  await cluster.start(cluster.names.map((one) => [one, undefined]), { isArchiving: false });
  const client = new ExactClient(cluster);
  await client.put("s/a", "5");
  const uses = [
    () => client.send("GET /v1/kv?prefix=s/&order=-."),
    () => client.send("POST /v1/txn", guardedAdd("s/a", [".>1"])),
    () => client.send("PUT /v1/admin/indexes?prefix=s/&fields=/1,.", '{"unique":true}'),
  ];
  for (const use of uses) ok((await use()).status < 300);
  await built(cluster);
  await restart(cluster, "b");
  await cluster.run(3_000);
  await client.put("s/b", "4");
  match((await client.calculate("add", "s/b", "1")).text, /"not_unique"/);
  await client.calculate("add", "s/a", "1");
  equal((await client.calculate("add", "s/b", "1")).status, 200);
  await checkIndexes(cluster);
});

Deno.test("a unique index on whole values survives a restore and a split", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { shardCount: 2 });
  await cluster.shipping();
  const client = await filled(cluster);
  await client.send("PUT /v1/admin/indexes?prefix=s/&fields=.", '{"unique":true}');
  await built(cluster);
  const to = await putAll(cluster, [["s/z", 51]]);
  await cluster.run(4_000);
  const disk = new MemoryDisk();
  await restoreFolder({
    store: cluster.store,
    folder: `${cluster.state().past}/`,
    disk,
    to,
    dataDirectory,
    clock: new SystemClock(),
    nodeName: "node1",
    random: new SeededRandom(7),
    logger: silentLogger,
  });
  await using restored = await TestNode.openOn(disk, {});
  const { indexes } = await restored.database.catalog(restored.soon);
  deepEqual(
    indexes.map((one) => [one.fields, one.legacyRules === undefined, one.wholeVersion > 0]),
    [[
      ".",
      true,
      true,
    ]],
  );
  deepEqual((await restored.node.checkIndexes()).faults, []);

  await reshard(cluster, { kind: "split", shard: 1 });
  equal(await client.put("s/y", "51"), 409);
  deepEqual(await client.keys("prefix=s/&where=.=51&index=."), ["s/z"]);
});

Deno.test("an index with dots in its names keeps the format of earlier releases", () => {
  for (const fields of ['"."', '"a b"."c d"', '"a,.,b"', "a.b"]) ok(!namesWholeValue({ fields }));
  for (const fields of [".", '"a,b",.']) ok(namesWholeValue({ fields }));
});

Deno.test("the client and the CLI rank and guard counters", async () => {
  await withNode(async (run, { url }) => {
    const [db, range] = [connect(url), { prefix: "s/" }];
    for (const one of [db, connect(url, { fetch: memory() })]) {
      await one.add("s/a", 5, { field: "." });
      equal(await one.add("s/a", 45, { where: [[".", "=", 5]] }), 50);
      await rejects(one.add("s/a", 1, { where: [[".", "<", 50]] }), { code: "conflict" });
    }
    await Promise.all(Array.from({ length: 200 }, (_, at) => db.add(`s/z${at}`, -at)));
    await db.createIndex({ ...range, fields: ["."] });
    ok((await db.explain(range, { order: ["-."], limit: 2 })).examined < 50);
    const ranked = await db.transaction((tx) =>
      tx.add("s/b", 9).add("s/c", 60).list(range, { where: [".>6"], order: ["-."] }).toArray()
    );
    deepEqual(ranked.map(({ value }) => value), [60, 50, 9]);
    await db.set("large", Array.from({ length: 20_000 }, () => 2));
    deepEqual((await db.totals({ prefix: "large" }, { where: [".=2"], sum: ["."] })).sum, {
      ".": 40_000,
    });
    match((await run(["list", "s/", "--order=-.", "--limit", "2"])).stdout, /s\/c[^]*s\/a/);
    match((await run(["list", "s/", "--where", ".>6", "--sum", "."])).stdout, /119/);
    match((await run(["export", "s/", "--format", "csv", "--columns", "."])).stdout, /"s\/a",50/);
  });
});
