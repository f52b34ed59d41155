import { deepEqual, equal } from "node:assert/strict";
import { isLongRun } from "../../support/share.ts";
import { LinkedClusters } from "./linked_clusters.ts";

Deno.test("Links join the keys of two clusters, and carry their changes both ways", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: { shardCount: 2 } });
  const [east, west] = all.sites.values();
  await east.put("a", "east");
  await west.put("b", "west");
  await all.link("east", "west");
  await all.settled();
  for (const site of [east, west]) deepEqual(await site.texts(), { a: "east", b: "west" });
  await west.delete("a");
  await east.put("b", "again");
  await all.settled();
  for (const site of [east, west]) deepEqual(await site.texts(), { b: "again" });
  equal((await west.view("east"))?.url, undefined);
  const sound = { keyCount: 1, differingCount: 0, differing: [], valuesCompared: true };
  deepEqual(await east.links.check("west", east.soon), sound);
  deepEqual(await west.links.check("east", west.soon), sound);
});

Deno.test("Links go on when the node that works for them stops, on either side", {
  ignore: !isLongRun,
}, async () => {
  const shape = { nodeCount: 3 };
  await using all = await LinkedClusters.open({ east: shape, west: shape });
  await all.link("east", "west");
  const texts: Record<string, string> = {};
  for (const site of all.sites.values()) {
    const { shards: [{ leader }] } = await site.node.cluster.view(site.soon);
    await site.stop([leader ?? ""]);
    for (const writer of all.sites.values()) {
      await writer.put(`${site.name} ${writer.name}`, texts[`${site.name} ${writer.name}`] = "x");
    }
    await all.settled();
  }
  for (const site of all.sites.values()) deepEqual(await site.texts(), texts);
});

Deno.test("A node that knows of no link needs no leader for its metrics", async () => {
  await using all = await LinkedClusters.open({ east: { nodeCount: 3 } });
  const east = all.site("east");
  await east.stop([...east.nodes.keys()].slice(0, 2));
  deepEqual((await east.links.list({ ...east.soon, mayBeLate: true })).links, []);
});
