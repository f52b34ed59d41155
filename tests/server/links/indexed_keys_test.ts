import { deepEqual, equal, ok } from "node:assert/strict";
import { parseCondition } from "../../../server/node/mod.ts";
import { createIndex, putJson, transaction } from "../../support/sharding/entry_building.ts";
import { LinkedClusters } from "./linked_clusters.ts";

Deno.test("An index on an array position follows the writes that arrive over a link", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {} });
  const [source, target] = [all.site("a"), all.site("b")];
  await target.run(createIndex("k/", "tags.0"));
  await source.run(putJson("k/copied", { tags: ["x", "y"] }));
  await source.run(putJson("k/moved", { tags: ["x", "y"] }));
  await all.link("a", "b");
  await all.settled();
  await source.run(putJson("k/moved", { tags: ["y", "x"] }));
  await source.run(putJson("k/sent", { tags: ["x"] }));
  await all.settled();
  const { entries, plans } = await target.database.query(
    { start: "k/", end: "k0" },
    {
      query: { where: [parseCondition("tags.0=x")], order: [] },
      ...{ index: "tags.0", limit: 10, sizeBytesMax: 1e6, examinedCountMax: 100, ...target.soon },
    },
  );
  deepEqual(entries.map(({ key }) => key), ["k/copied", "k/sent"]);
  ok(plans[0].index !== undefined);
  deepEqual((await target.node.checkIndexes()).faults, []);
});

Deno.test("An index and a condition on whole values work over a link", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {} });
  const [source, target] = [all.site("a"), all.site("b")];
  await target.run(createIndex("k/", "."));
  for (const key of ["k/copied", "k/moved", "k/removed"]) await source.run(putJson(key, 7));
  await all.link("a", "b");
  await all.settled();
  await source.run(putJson("k/moved", 1));
  await source.run(putJson("k/sent", 9));
  for (const [key, outcome] of [["k/removed", "committed"], ["k/sent", "check_failed"]]) {
    const command = transaction({
      checks: [{ key, where: [".=7"] }],
      mutations: [{ op: "delete", key }],
    });
    equal((await source.database.run(command, source.soon)).outcome, outcome);
  }
  await all.settled();
  const { entries, plans } = await target.database.query(
    { start: "k/", end: "k0" },
    {
      query: { where: [parseCondition(".>5")], order: [] },
      ...{ index: ".", limit: 10, sizeBytesMax: 1e6, examinedCountMax: 100, ...target.soon },
    },
  );
  deepEqual(entries.map(({ key }) => key), ["k/copied", "k/sent"]);
  ok(plans[0].index !== undefined);
  deepEqual((await target.node.checkIndexes()).faults, []);
});
