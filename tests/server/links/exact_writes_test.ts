import { deepEqual, equal, match } from "node:assert/strict";
import { isLongRun, isSweep } from "../../support/share.ts";
import { LinkedClusters, type Site } from "./linked_clusters.ts";

const older = { nodeCount: 2, protocol: 13 };

function add(site: Site, keys: readonly string[], operand: number): Promise<number> {
  const mutations = keys.map((key) => ({ op: "add", key, operand } as const));
  return site.run({ kind: "transaction", checks: [], reads: [], mutations });
}

async function upgrade(site: Site): Promise<void> {
  await site.stop();
  site.protocol = undefined;
  await site.start();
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

Deno.test("Linked counters become exact once the most distant cluster is upgraded", {
  ignore: !isSweep,
}, async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {}, c: older });
  await all.link("a", "b");
  await all.link("b", "c");
  const merge = async (key: string) => {
    await all.settled();
    await all.clock.sleep(10_000);
    await Promise.all([add(all.site("a"), [key], 0.1), add(all.site("c"), [key], 0.2)]);
    await all.settled();
  };
  await merge("before");
  await upgrade(all.site("c"));
  await merge("after");
  for (const site of all.sites.values()) {
    deepEqual(await site.texts(), { before: "0.30000000000000004", after: "0.3" });
  }
});

Deno.test("A cluster with older members rejects exact writes until it is upgraded", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {}, c: older });
  const late = all.site("c");
  await all.link("a", "b");
  await all.clock.sleep(5_000);
  await add(all.site("a"), ["k"], 0.1);
  await all.link("c", "a");
  await all.until("the link is down", async () => (await late.view("a"))?.state === "down");
  match((await late.view("a"))?.detail ?? "", /peer protocol 14/);
  deepEqual(await late.texts(), {});
  await add(late, ["k"], 0.2);
  await upgrade(late);
  await all.settled();
  for (const site of all.sites.values()) equal((await site.texts()).k, "0.3");
});
