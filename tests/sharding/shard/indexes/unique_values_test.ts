/**
 * Unique indexes with several fields, on nodes in virtual time.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { createHash } from "node:crypto";
import { shownResult } from "../../../../server/requests/access/gate.ts";
import { restoreFolder } from "../../../../server/backup/restore/restored_folder.ts";
import { claimsIn } from "../../../../sharding/shard/indexes/claims.ts";
import { queriedValueOf } from "../../../../sharding/shard/documents/whole_value.ts";
import { soleText, uniqueTexts } from "../../../../sharding/shard/indexes/unique_values.ts";
import { stampedKey } from "../../../../sharding/shard/model/key_codec.ts";
import { declaredAt } from "../../../../sharding/shard/model/catalog_journal.ts";
import {
  finishSteps,
  SeededRandom,
  silentLogger,
  SystemClock,
} from "../../../../storage/env/mod.ts";
import { hasCompoundUnique, isCompoundUnique } from "../../../../storage/mod.ts";
import { ArchivedCluster, type ArchivedOptions } from "../../../server/backup/archive_fixture.ts";
import { protect } from "../../../server/backup/declared_history.ts";
import { ExactClient } from "../../../support/server/exact_client.ts";
import { createIndex, transaction } from "../../../support/sharding/entry_building.ts";
import { loneNode } from "../../../support/sharding/indexed_cluster.ts";
import { dataDirectory, TestNode } from "../../../support/sharding/test_node.ts";
import {
  builtIndex,
  checkClaims,
  expectAll,
  told,
} from "../../../support/sharding/unique_users.ts";
import { isLongRun, numbersTo } from "../../../support/share.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { run } from "../../resharding/resharded_cluster.ts";
import { commit, placedCluster, restart } from "../../router/placed_cluster.ts";

const createPair = createIndex("u/", "a,b", true);
const long = "é".repeat(200);

function put(name: string, a: unknown, b: unknown) {
  const bytes = new TextEncoder().encode(JSON.stringify({ a, b }));
  return {
    kind: "put",
    key: `u/${name}`,
    value: { bytes, contentType: "application/json" },
  } as const;
}

function together(...puts: readonly ReturnType<typeof put>[]) {
  return transaction({ mutations: puts.map(({ key, value }) => ({ op: "set", key, value })) });
}

async function rebuilt(cluster: ArchivedCluster): Promise<readonly string[] | undefined> {
  const declaration = { action: "drop_index", prefix: "u/", fields: "a,b" } as const;
  await commit(cluster, { kind: "declare", declaration });
  await commit(cluster, createPair);
  return (await builtIndex(cluster)).clash;
}

const layouts = {
  "one shard": (options?: ArchivedOptions) => loneNode(1, options),
  "4 shards": (options?: ArchivedOptions) => loneNode(4, options),
  "placed shards": placedCluster,
};
for (const [layout, open] of Object.entries(layouts)) {
  // Guarantee: QRY-2
  Deno.test(`a unique index keeps combinations of fields apart, on ${layout}`, async () => {
    await using cluster = await open();
    await expectAll(cluster, [[put("a", 1, "x")], [put("b", 1, "y")], [put("c", 1, "x")]]);
    deepEqual((await rebuilt(cluster))?.toSorted(), ["u/a", "u/c"]);
    await commit(cluster, put("c", 2, "x"));
    equal(await rebuilt(cluster), undefined);
    await expectAll(cluster, [
      [put("d", 1, "y"), "u/b"],
      [put("d", "y", 1)],
      [put("e", "1", "y")],
      [together(put("a", 1, "y"), put("b", 1, "x"))],
      [put("f", 1, "x"), "u/b"],
      [{ kind: "delete", key: "u/b" }],
      [put("f", 1, "x")],
      ...[undefined, null, {}, []].flatMap((b) => [[put("g", 1, b)], [put("h", 1, b)]] as const),
      [put("g", 'p" "q', "r")],
      [put("h", "p", 'q" "r')],
      [put("i", [7, 8, 8], ["x", "y"])],
      [put("j", [6, 8], ["y", "z"]), "u/i"],
      [put("j", [6, 8], "z")],
      [put("k", `${long}1`, 1)],
      [put("l", `${long}2`, 1)],
      [put("m", `${long}2`, 1), "u/l"],
    ]);
    equal((await run(cluster, together(put("x", 5, 5), put("y", 5, 5)))).outcome, "not_unique");
    await checkClaims(cluster);
  });

  Deno.test(`too many combinations fail a write or a build, on ${layout}`, {
    ignore: !isLongRun && layout !== "4 shards",
  }, async () => {
    await using cluster = await open({ segmentSizeBytes: 1_048_576 });
    const wide = numbersTo(5_000);
    await commit(cluster, put("wide", wide, wide));
    deepEqual(await rebuilt(cluster), ["u/wide", ""]);
    await commit(cluster, put("wide", numbersTo(1_100), -1));
    equal(await rebuilt(cluster), undefined);
    await expectAll(cluster, [
      [put("a", numbersTo(33), numbersTo(32)), "invalid"],
      [together(put("a", wide, wide), put("b", wide, wide)), "invalid"],
      [put("a", wide, undefined)],
      [put("a", numbersTo(32), numbersTo(32))],
      [put("b", 3, -1), "u/wide"],
    ]);
  });
}

Deno.test("a write with too many combinations fails a running build, and succeeds", async () => {
  for (const shardCount of [1, 3]) {
    await using cluster = await loneNode(shardCount, { indexWork: { buildKeyCount: 1 } });
    await commit(cluster, together(...numbersTo(60).map((n) => put(`${n}`, n, n))));
    await commit(cluster, createPair);
    await commit(cluster, put("0", numbersTo(40), numbersTo(40)));
    deepEqual((await builtIndex(cluster)).clash, ["u/0", ""]);
    match(await new ExactClient(cluster).get("/v1/kv/u/0"), /39/);
  }
});

Deno.test("a duplicate names its fields and values, also when repeated, but not to a token that cannot read them", async () => {
  await using cluster = await loneNode(2);
  await commit(cluster, createIndex("u/", "a,b,/3", true));
  await builtIndex(cluster);
  const client = new ExactClient(cluster);
  await client.put("u/1/s", `{"a":[1,12345678901234567891],"b":["ü","${long}"]}`);
  const refusal = async (json: string, id: string) =>
    JSON.parse((await client.send("PUT /v1/kv/u/2/s", json, { "idempotency-key": id })).text);
  for (const _ of numbersTo(2)) {
    const { key, field, values, detail } = await refusal('{"a":12345678901234567891,"b":"ü"}', "1");
    deepEqual([key, field, values], ["u/1/s", "a,b,/3", ["12345678901234567891", "ü", "s"]]);
    ok(detail.includes('(a,b,/3) = (12345678901234567891,"ü","s")'), detail);
  }
  match((await refusal(`{"a":1,"b":"${long}"}`, "2")).values[1], /^é{63}\.\.\.$/);
  equal(await client.put("u/2/s", '{"a":12345678901234567890,"b":"ü"}'), 200);
  const patch = { "content-type": "application/merge-patch+json" };
  const patched = await client.send("PATCH /v1/kv/u/2/s", '{"a":1}', patch);
  deepEqual([patched.status, JSON.parse(patched.text).values], [409, [1, "ü", "s"]]);

  const rights = { has: () => false } as unknown as Parameters<typeof shownResult>[0];
  const result = { outcome: "not_unique", key: "u/1", field: "a,b", values: "[1,2]" } as const;
  equal(shownResult(rights, result).values, undefined);
});

const triple = {
  ...{ version: 1, prefix: "k", fields: "a,b,c", isUnique: true },
  ...{ arrayFields: 0, wholeVersion: 1, position: "" },
};
const documentOf = (object: object) => ({ object, json: JSON.stringify(object) });

Deno.test("the names of claims never change", () => {
  const claims = claimsIn([triple], "k", documentOf({ a: 1.5, b: "x", c: long }));
  deepEqual([...claims.keys()], ["\xfftcD72wIuYREYGP24WhMF_R"]);
});

Deno.test("no field is longer than a hash in the texts that an array multiplies", () => {
  const digest = (text: string) => `#${createHash("sha256").update(text).digest("base64url")}`;
  const textOf = (b: unknown) =>
    finishSteps(uniqueTexts(triple, "k", documentOf({ a: 1, b, c: 2 })));
  deepEqual(textOf("x".repeat(42)), [`1 tuple 1 "${"x".repeat(42)}" 2`]);
  for (const b of ["x".repeat(43), "\x01".repeat(8), "\x01".repeat(128)]) {
    deepEqual(textOf(b), [`1 tuple 1 ${digest(b)} 2`]);
  }
});

Deno.test("soleText() agrees with uniqueTexts(), and leaves large documents to it", () => {
  const parsed = (json: string) =>
    queriedValueOf(new TextEncoder().encode(json), "application/json");
  const scalars = ["-0", "1.5", "9007199254740993", "true", '"1"', '"\u00c9X"', `"${long}"`];
  const others = ["null", "{}", "[]", "[7]", "[7,7]", "[7,8]", "[{},7]"];
  const variants = [{}, { legacyRules: "doubles" }, { prefix: "ku/", tail: "/" }] as const;
  const key = stampedKey("u/Ada/x", 5);
  for (const fields of ["a", "nocase(a)", "a,b", "b,nocase(a)", "/3,a"]) {
    for (const variant of variants) {
      const index = { ...triple, fields, ...variant };
      for (const a of [...scalars, ...others]) {
        const document = parsed(`{"a":${a},"b":"B"}`);
        const text = soleText(index, key, document);
        if (text === undefined) ok(others.includes(a), a);
        else deepEqual([text], finishSteps(uniqueTexts(index, key, document)));
      }
    }
  }
  const large = "x".repeat(5_000);
  equal(soleText({ ...triple, fields: "a" }, key, documentOf({ a: 1, large })), undefined);
  equal(soleText({ ...triple, fields: "." }, key, parsed(`"${large}"`)), undefined);
});

Deno.test("a restore makes the claims of combinations, and the index survives a restart", async () => {
  await using cluster = await protect(await ArchivedCluster.open(["a"], { shardCount: 2 }));
  await commit(cluster, put("a", 1, [1, 2]));
  equal(await rebuilt(cluster), undefined);
  const to = await commit(cluster, put("b", 1, 3));
  await cluster.run(3_000);
  const disk = new MemoryDisk();
  await restoreFolder({
    ...{ store: cluster.store, folder: `${cluster.state().past}/`, disk, scratchDirectory: "/s" },
    ...{ to, dataDirectory, nodeName: "node1", layout: { shardCount: 3 } },
    ...{ clock: new SystemClock(), random: new SeededRandom(7), logger: silentLogger },
  });
  await using node = await TestNode.openOn(disk, {});
  const results = [2, 3, 4].map(async (b) =>
    told(await node.database.run(put(`x${b}`, 1, b), node.soon))
  );
  deepEqual(await Promise.all(results), ["u/a", "u/b", "committed"]);
  deepEqual((await node.node.checkIndexes()).faults, []);
  await restart(cluster, "a");
  await expectAll(cluster, [[put("c", 1, 2), "u/a"], [put("c", 1, 4)]]);
});

Deno.test("older releases cannot decode the declaration, which they would enforce on one field", () => {
  equal(isCompoundUnique({ isUnique: true, fields: '"a\\",b".c' }), false);
  const declared = declaredAt({
    action: "create_index",
    prefix: "u/",
    fields: "a,b",
    isUnique: true,
  }, 1);
  equal(declared.text.charCodeAt(0) & 0x20, 0x20);
  ok(hasCompoundUnique({ declarations: [declared] }));
});
