import { deepEqual, fail } from "node:assert/strict";
import { linksOf } from "../../../sharding/shard/conflicts/settings.ts";
import { LinkedClusters, type Site } from "./linked_clusters.ts";

function add(site: Site, keys: readonly string[], operand: number): Promise<number> {
  const mutations = keys.map((key) => ({ op: "add", key, operand } as const));
  return site.run({ kind: "transaction", checks: [], reads: [], mutations });
}

Deno.test("A new link merges counters exactly from its first write, across shards", async () => {
  await using all = await LinkedClusters.open({ a: { shardCount: 2 }, b: {} });
  await all.clock.sleep(1_000);
  await all.link("a", "b");
  all.cut("a", "b");
  const keys = ["k", "l", "m", "n"];
  for (const site of all.sites.values()) {
    for (const operand of [2 ** 53, 0.1]) await add(site, keys, operand);
  }
  all.heal();
  await all.settled();
  for (const site of all.sites.values()) {
    deepEqual(Object.values(await site.texts()), keys.map(() => "18014398509481984.2"));
  }
});

Deno.test("A link is exact before its peer has ever responded", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {} });
  all.cut("a", "b");
  await all.link("a", "b");
  for (const operand of [0.1, 0.2]) await add(all.site("a"), ["k"], operand);
  all.heal();
  await all.settled();
  for (const site of all.sites.values()) deepEqual(await site.texts(), { k: "0.3" });
});

for (const isExact of [undefined, false]) {
  Deno.test(`Link settings that were stored with isExact: ${isExact} become exact`, async () => {
    await using all = await LinkedClusters.open({ a: {}, b: {} });
    const a = all.site("a");
    await all.link("a", "b");
    await all.settled();
    const stored = async () => linksOf(await a.database.catalog(a.soon)) ?? fail();
    const { version: before, isRestored: _, ...current } = await stored();
    const settings = JSON.stringify({ ...current, isExact });
    const declaration = { action: "set_links", prefix: "", before, settings } as const;
    await a.run({ kind: "declare", declaration });
    await all.until("they are exact", async () => (await stored()).isExact === true);
    for (const operand of [0.1, 0.2]) await add(a, ["k"], operand);
    await all.settled();
    for (const site of all.sites.values()) deepEqual(await site.texts(), { k: "0.3" });
  });
}
