import { deepEqual, equal, ok } from "node:assert/strict";
import type { Declaration } from "../../../../sharding/shard/model/declarations.ts";
import {
  catalogOf,
  declaredAt,
  keepingsAt,
  restoredJournal,
  withJournaled,
} from "../../../../sharding/shard/model/catalog_journal.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { type Catalog, emptyCatalog } from "../../../../storage/mod.ts";
import { ArchivedCluster } from "../../../server/backup/archive_fixture.ts";
import { setLinks } from "../../../server/backup/linked_history.ts";
import { commit } from "../../router/placed_cluster.ts";

function draw(random: SeededRandom): Declaration {
  const prefix = ["a", "b"][random.below(2)];
  const fields = ["x", "y"][random.below(2)];
  const choices: Declaration[] = [
    { action: "create_index", prefix, fields, isUnique: random.below(2) === 0 },
    { action: "drop_index", prefix, fields },
    { action: "set_partitions", prefix, unit: "day", keepMicros: random.below(3) },
    { action: "unset_partitions", prefix },
    { action: "drop", prefix },
  ];
  return choices[random.below(choices.length)];
}

Deno.test("withJournaled() keeps all that is needed from the horizon on, and no more", () => {
  const random = new SeededRandom(3);
  const declared = ({ indexes, partitionings }: Catalog) => ({ indexes, partitionings });
  const all = [emptyCatalog];
  for (let version = 1; version <= 400; version++) {
    const horizon = Math.max(0, version - 5);
    all.push(withJournaled(all[version - 1], draw(random), { version, horizon }));
    const { declarations = [] } = all[version];
    ok(declarations.length <= 6 + 5);
    for (let at = horizon; at <= version; at++) {
      const then = catalogOf(declarations.filter((one) => one.version <= at));
      deepEqual(declared(then), declared(all[at]));
      deepEqual(then.drops, []);
    }
  }
});

Deno.test("withJournaled() puts a declaration that is settled late in its place", () => {
  const set = (catalog: Catalog, prefix: string, version: number) =>
    withJournaled(
      catalog,
      { action: "set_partitions", prefix, unit: "day", keepMicros: 0 },
      { version, horizon: 0 },
    );
  const { declarations } = set(set(emptyCatalog, "a", 9), "b", 7);
  deepEqual(declarations?.map(({ version }) => version), [7, 9]);
});

Deno.test("restoredJournal() has rules drop nothing, and still tells what they dropped", () => {
  const rule = { action: "set_partitions", prefix: "a", unit: "day", keepMicros: 5 } as const;
  const journal = [
    declaredAt({ ...rule, keepMicros: 3 }, 1),
    declaredAt(rule, 2),
    declaredAt({ ...rule, prefix: "b" }, 20),
  ];
  const restored = restoredJournal(journal, 10);
  deepEqual(catalogOf(restored).partitionings, [{ prefix: "ka", unit: "day", keepMicros: 0 }]);
  deepEqual(keepingsAt(restored, 10), [rule]);
  equal(keepingsAt(restored, 11).length, 0);
  deepEqual(restoredJournal(restored, 10), restored);
});

Deno.test("A journal lets old settings of links go once the watermark has passed them", async () => {
  await using cluster = await ArchivedCluster.open(["a"], { retentionMs: 5_000 });
  const { node, scheduler } = cluster.member();
  const journal = async () => {
    const { declarations = [] } = await scheduler.until(
      node.database.catalog(cluster.member().soon),
    );
    return declarations.map(({ version }) => version);
  };
  const first = await commit(cluster, setLinks());
  const second = await commit(cluster, setLinks(first));
  deepEqual(await journal(), [first, second]);
  await cluster.run(6_000);
  await cluster.put("a", "1");
  await cluster.run(6_000);
  deepEqual(await journal(), [second]);
});
