import { deepEqual, ok } from "node:assert/strict";
import { parseCondition } from "../../../server/node/mod.ts";
import { createIndex, putJson } from "../../support/sharding/entry_building.ts";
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
  const { entries, plans } = await target.database.query({ start: "k/", end: "k0" }, {
    query: { where: [parseCondition("tags.0=x")], order: [] },
    ...{ index: "tags.0", limit: 10, sizeBytesMax: 1e6, examinedCountMax: 100, ...target.soon },
  });
  deepEqual(entries.map(({ key }) => key), ["k/copied", "k/sent"]);
  ok(plans[0].index !== undefined);
  deepEqual((await target.node.checkIndexes()).faults, []);
});
