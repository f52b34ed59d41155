import { deepEqual, equal } from "node:assert/strict";
import {
  planReconciliation,
  referenceOf,
  type ShardDefinitions,
} from "../../../server/node/reconciliation_plan.ts";
import {
  catalogOf,
  shortened,
  withJournaled,
} from "../../../sharding/shard/model/catalog_journal.ts";
import { type Declaration, visibleIndexes } from "../../../sharding/shard/model/declarations.ts";
import { emptyCatalog, mergeCatalogChanges } from "../../../storage/mod.ts";

const history: readonly Declaration[] = [
  { action: "create_index", prefix: "a/", fields: "x", isUnique: true, legacyRules: "doubles" },
  { action: "create_index", prefix: "b/", fields: "x", isUnique: false, legacyRules: "doubles" },
  { action: "set_partitions", prefix: "b/", unit: "day", keepMicros: 0 },
  { action: "drop", prefix: "b/1" },
  { action: "create_index", prefix: "c/", fields: "x", isUnique: true },
  { action: "drop_index", prefix: "c/", fields: "x" },
  { action: "create_index", prefix: "c/", fields: "x", isUnique: false },
  { action: "unset_partitions", prefix: "b/" },
  { action: "upgrade_index", prefix: "a/", fields: "x", isUnique: true, indexVersion: 1 },
  { action: "retire_index", prefix: "a/", fields: "x", indexVersion: 9 },
  { action: "upgrade_index", prefix: "b/", fields: "x", isUnique: false, indexVersion: 2 },
  { action: "retire_index", prefix: "b/", fields: "x", indexVersion: 11 },
  { action: "create_index", prefix: "c/", tail: "user/", fields: "x", isUnique: true },
  { action: "create_index", prefix: "c/", tail: "", fields: "x", isUnique: false },
  { action: "drop_index", prefix: "c/", tail: "", fields: "x" },
];

function applied(shard: ShardDefinitions, declarations: readonly Declaration[], base: number) {
  const catalog = declarations.reduce(
    (before, one, place) => withJournaled(before, one, { version: base + place + 1, horizon: 0 }),
    shard.catalog,
  );
  return { ...shard, catalog };
}

function shardAt(groupId: number, count: number): ShardDefinitions {
  return applied(
    { groupId, catalog: emptyCatalog, rules: [], userVersion: 0 },
    history.slice(0, count),
    0,
  );
}

Deno.test("planReconciliation() makes any two copies equal, wherever it is interrupted", () => {
  const essence = ({ catalog, catalog: { partitionings, drops } }: ShardDefinitions) => ({
    indexes: visibleIndexes(catalog).map(({ prefix, tail, isUnique }) =>
      `${prefix} ${tail} ${isUnique}`
    ).sort(),
    partitionings,
    drops: drops.filter(({ prefix }) => prefix.endsWith("b/1")),
  });
  for (let newer = 1; newer <= history.length; newer++) {
    for (let older = 0; older < newer; older++) {
      for (let doneCount = 0; doneCount < 5; doneCount++) {
        let shards = [shardAt(2, older), shardAt(3, newer)];
        const stale = [{ groupId: 2, lastVersion: older }, { groupId: 3, lastVersion: newer }];
        const basis = { referenceId: referenceOf(shards, stale), version: 100, stale };
        const plan = () => planReconciliation(shards, basis).map((step) => step.declaration);
        shards = shards.map((shard) => applied(shard, plan().slice(0, doneCount), 100));
        shards = shards.map((shard) => applied(shard, plan(), 200));
        deepEqual(plan(), []);
        for (const shard of shards) deepEqual(essence(shard), essence(shardAt(3, newer)));
        const [{ catalog }, { catalog: other }] = shards;
        deepEqual(catalog.indexes, other.indexes);
        equal(catalog.indexes.some(({ isUnique, version }) => isUnique && version < 100), false);
        // An archive joins the journals, of which one may be shortened already.
        const short = { declarations: shortened(catalog.declarations ?? [], 300) };
        deepEqual(
          catalogOf(mergeCatalogChanges([short, other])?.declarations ?? []).indexes,
          other.indexes,
        );
      }
    }
  }
});

Deno.test("planReconciliation() rebuilds a plain index only if a shard has missed it or a drop under it", () => {
  const rebuilt = (lastVersion: number) =>
    planReconciliation([shardAt(2, lastVersion), shardAt(3, 4)], {
      referenceId: 3,
      version: 100,
      stale: [{ groupId: 2, lastVersion }],
    })
      .map(({ declaration: { action, prefix } }) => `${action} ${prefix}`);
  deepEqual(rebuilt(4), ["rebuild_index a/"]);
  deepEqual(rebuilt(3), ["rebuild_index a/", "rebuild_index b/", "replay_drop b/1"]);
});

Deno.test("planReconciliation() rebuilds an index with the rules that it had", () => {
  const index = { action: "create_index", fields: "x.0", isUnique: true } as const;
  const reference = applied(shardAt(3, 0), [
    { ...index, prefix: "a/", legacyRules: "doubles" },
    { ...index, prefix: "b/", legacyRules: "names" },
    { ...index, prefix: "c/" },
  ], 0);
  const stale = shardAt(2, 0);
  const basis = { referenceId: 3, version: 100, stale: [{ groupId: 2, lastVersion: 0 }] };
  const plan = planReconciliation([stale, reference], basis).map((step) => step.declaration);
  deepEqual(
    applied(stale, plan, 100).catalog.indexes.map((one) => one.legacyRules),
    ["doubles", "names", undefined],
  );
});
