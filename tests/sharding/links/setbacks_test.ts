import { deepEqual, equal } from "node:assert/strict";
import { isLongRun } from "../../share.ts";
import { LinkedClusters } from "./linked_clusters.ts";

Deno.test("A cluster of a mesh that was set back is found out, and loses nothing", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {}, c: {} });
  const [a, b, c] = all.sites.values();
  for (const [from, to] of ["ab", "bc", "ca"]) await all.link(from, to);
  await a.put("old", "x");
  await all.settled();
  const setBack = await a.copyFolders();
  for (const other of "ab") all.cut(other, "c");
  await a.put("lost", "x");
  await all.until("b has it", async () => "lost" in await b.texts());
  await setBack();
  // The peer that knows of nothing speaks first.
  all.heal();
  for (const other of "ac") all.cut(other, "b");
  await a.start();
  await a.put("new", "x");
  await all.clock.sleep(2_000);
  equal("new" in await c.texts(), false);
  all.heal();
  await a.links.put("b", {}, a.soon);
  for (const [site, name] of [[a, "b"], [b, "a"], [c, "a"]] as const) {
    await all.until("it stops", async () => (await site.view(name))?.reason === "peer_rolled_back");
  }
  await a.links.order("b", "resume", a.soon);
  await all.settled();
  for (const site of [a, b, c]) {
    deepEqual(await site.texts(), { lost: "x", new: "x", old: "x" });
    equal((await site.links.list(site.soon)).links[0].conflictCount, 0);
  }
  await a.delete("lost");
  await all.settled();
  equal("lost" in await b.texts(), false);
});
