import { deepEqual, equal, ok } from "node:assert/strict";
import { LinkedClusters, type Site } from "./linked_clusters.ts";

const shape = { limits: { awayMs: 5_000 } };
/** A delete is first examined after a minute. */
const examinedMs = 70_000;

async function recordedKeys({ node: { linkData: { reads } }, soon }: Site): Promise<string[]> {
  const at = await reads.present(soon);
  const links = await reads.settings(at, soon);
  ok(links !== undefined);
  const question = { ranges: [{}], at, links, keyCountMax: 9, sizeBytesMax: 9_999 };
  return (await reads.records(question, soon)).keys.map(({ key }) => key);
}

for (const direction of ["both", "out"] as const) {
  Deno.test(`Deletes are forgotten, also if a linked site can never receive them [${direction}]`, async () => {
    await using all = await LinkedClusters.open({ east: shape, west: shape, hub: shape });
    const sites = [...all.sites.values()];
    for (const name of ["east", "west"]) await all.link(name, "hub", { direction });
    await all.settled();
    for (const site of sites) await site.put(site.name, "x");
    await all.settled();
    for (const site of sites) await site.delete(site.name);
    await all.clock.sleep(examinedMs);
    deepEqual(await Promise.all(sites.map(recordedKeys)), [[], [], []]);
  });
}

// Guarantee: REP-2
Deno.test("Behind one-way links, a delete outlasts the absence of a site that sends", async () => {
  await using all = await LinkedClusters.open({ a: shape, b: shape, c: shape });
  const [a, , c] = all.sites.values();
  await all.link("a", "b", { direction: "out" });
  await all.link("b", "c", { direction: "out" });
  await a.put("k", "first");
  await all.settled();
  all.cut("a", "b");
  await a.put("k", "older");
  await all.clock.sleep(2_000);
  await c.delete("k");
  await all.clock.sleep(examinedMs);
  all.heal();
  await all.settled();
  deepEqual(await c.texts(), {});
  const question = { range: {}, limit: 9, sizeBytesMax: 9_999 };
  equal((await c.database.read("conflicts", question, c.soon)).conflicts.length, 1);
  await c.put("later", "x");
  await c.delete("later");
  await all.clock.sleep(examinedMs);
  deepEqual(await recordedKeys(c), ["k"]);
});

Deno.test("Behind one-way links, a delete outlasts the absence of a site that receives", async () => {
  await using all = await LinkedClusters.open({ east: shape, west: shape, hub: shape });
  const east = all.site("east");
  for (const name of ["east", "west"]) await all.link(name, "hub", { direction: "out" });
  await east.put("k", "x");
  await all.settled();
  all.cut("east", "hub");
  await east.delete("k");
  await all.clock.sleep(examinedMs);
  deepEqual(await recordedKeys(east), ["k"]);
  all.heal();
  await all.clock.sleep(examinedMs);
  deepEqual(await recordedKeys(east), []);
});
