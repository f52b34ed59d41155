import { deepEqual, equal, match, ok } from "node:assert/strict";
import { Applier } from "../../../../sharding/shard/commands/apply.ts";
import { refusalOf } from "../../../../sharding/shard/commands/command.ts";
import { declaredCountMax, dropCountMax } from "../../../../sharding/shard/model/declarations.ts";
import { emptyCatalog, noHorizons } from "../../../../storage/mod.ts";
import {
  buildEntry,
  createIndex,
  putJson,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import { IndexedShard } from "../../../support/sharding/indexed_shard.ts";
import { ModelStore } from "../../../support/sharding/model_store.ts";
import { TestNode } from "../../../support/sharding/test_node.ts";

Deno.test("A declaration says if it has changed the catalog, and has a limit", () => {
  const shard = new IndexedShard();
  const changes = [1, 2].map(() => shard.run(createIndex("c/", "a"))[0])
    .map((result) => result.outcome === "committed" && result.deletedCount);
  deepEqual(changes, [1, 0]);
  for (let count = 1; count < declaredCountMax; count++) shard.run(createIndex("c/", `f${count}`));
  deepEqual(shard.run(createIndex("d/", "a")), [{ outcome: "too_many_rules", limit: 64 }]);
  equal(shard.replica.catalog.indexes.length, 64);
  // Only the home of a declaration counts.
  equal(shard.prepare("t", createIndex("d/", "a")).outcome, "prepared");
});

Deno.test("An index that no replica could keep is refused in front of the log", () => {
  for (
    const [command, reason] of [
      [createIndex("c/", "a,b,c,d,e"), /1 to 4/],
      [createIndex("c/", "a,a"), /different/],
      [createIndex("c/", "-a"), /without a sign/],
      [createIndex("c/", ""), /not a list of fields/],
      [createIndex("c/", "\xff"), /UTF-8/],
      [createIndex("c".repeat(257), "a"), /256 bytes/],
    ] as const
  ) {
    const refusal = refusalOf(command, 0);
    ok(refusal?.outcome === "invalid");
    match(refusal.reason, reason);
  }
});

Deno.test("A prepared declaration holds the keys of its prefix and the closed version, also after a restart", () => {
  const shard = new IndexedShard();
  shard.prepare("t", createIndex("c/", "a"));
  const prepared = shard.replica.lastVersion;
  const version = shard.elsewhere();
  shard.replica.locks.reload(shard.engine);
  const commands = [putJson("c/1", {}), transaction({ reads: ["c/1"] }), putJson("d", {})];
  deepEqual(commands.map((one) => shard.step(one).outcome), ["blocked", "blocked", "committed"]);
  deepEqual(["c/1", "d"].map((key) => shard.replica.locks.writtenAbove(key)), [prepared, Infinity]);
  equal(shard.replica.closedVersion, prepared - 1);
  equal(shard.replica.catalog.indexes.length, 0);
  shard.settle("t", version);
  equal(shard.declared.version, version);
  equal(shard.step(putJson("c/1", {})).outcome, "committed");
  equal(shard.entries().length, 1);
});

Deno.test("A declaration that is given up leaves nothing", () => {
  const shard = new IndexedShard();
  shard.prepare("t", createIndex("c/", "a"));
  shard.settle("t", 0);
  equal(shard.replica.horizons.catalog, undefined);
  equal(shard.step(putJson("c/1", {})).outcome, "committed");
});

Deno.test("All shards take a declaration at one version, and orders that race keep the limit", async () => {
  await using node = await TestNode.open({}, { shardCount: 3 });
  const version = await node.commit(createIndex("c/", "a"));
  const racing = Array.from({ length: 70 }, (_, at) => node.run(createIndex(`p${at}/`, "a")));
  const outcomes = (await Promise.all(racing)).map(({ outcome }) => outcome);
  equal(outcomes.filter((outcome) => outcome === "committed").length, 63);
  const { indexes } = await node.database.catalog(node.soon);
  deepEqual([indexes.length, indexes[0].version], [64, version]);
});

function dropOf(prefix: string) {
  return { kind: "declare", declaration: { action: "drop", prefix } } as const;
}

Deno.test("The commands behind a drop in one entry see it", () => {
  const shard = new IndexedShard();
  shard.run(putJson("c/1", {}));
  const [, result] = shard.run(dropOf("c/"), { kind: "delete", key: "c/1" });
  equal(result.outcome === "committed" && result.deletedCount, 0);
});

Deno.test("Drops have a limit until the horizons have passed them, and a long prefix counts as several", () => {
  const applier = new Applier(new ModelStore());
  const prefix = "k".repeat(64 * 32);
  const drops = Array.from({ length: dropCountMax / 32 }, (_, at) => ({ prefix, version: at + 1 }));
  const resultAt = (userVersion: number) => {
    const horizons = { ...noHorizons, userVersion, catalog: { ...emptyCatalog, drops } };
    const payload = buildEntry({ base: 1_000 }, [{ command: dropOf("c/") }]);
    return applier.apply(payload, { base: 1_000, horizons }).results[0];
  };
  deepEqual(resultAt(0), { outcome: "too_many_rules", limit: 4_096 });
  equal(resultAt(1).outcome, "committed");
});
