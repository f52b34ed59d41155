import { deepEqual, equal, ok } from "node:assert/strict";
import { LinkedClusters } from "./linked_clusters.ts";

Deno.test("Pause and rate count for both ends, and a paused link shows what waits", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await all.link("east", "west");
  await all.settled();
  await west.links.order("east", "pause", west.soon);
  await west.links.put("east", { rateBytes: 5_000 }, west.soon);
  await all.until("the rate", async () => (await east.view("west"))?.rateBytes === 5_000);
  await east.putAll(["a", "b"], "east");
  await all.clock.sleep(10);
  await west.put("a", "west");
  await all.clock.sleep(500);
  const view = await east.view("west");
  deepEqual([view?.state, view?.reason, view?.waitingKeyCount], ["paused", "operator", 2]);
  ok(Number(view?.lagMicros) > 0);
  deepEqual(await west.texts(), { a: "west" });
  await east.links.order("west", "resume", east.soon);
  await all.settled();
  deepEqual(await east.texts(), { a: "west", b: "east" });
  equal((await west.view("east"))?.conflictCount, 1);
});

Deno.test("A one-way link takes nothing back", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await all.link("east", "west", { direction: "in" });
  await east.put("e", "x");
  await west.put("w", "x");
  await all.settled();
  deepEqual([await east.texts(), await west.texts()], [{ e: "x", w: "x" }, { w: "x" }]);
  equal((await west.view("east"))?.direction, "out");
});
