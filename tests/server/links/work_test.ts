import { deepEqual, equal, ok } from "node:assert/strict";
import { changedPolicies } from "../../../server/links/policies.ts";
import { isSweep, withShare } from "../../support/share.ts";
import { LinkedClusters, type Site } from "./linked_clusters.ts";

async function settingsOf({ node: { linkData: { reads } }, soon }: Site) {
  const links = await reads.settings(await reads.present(soon), soon);
  ok(links !== undefined);
  return links;
}

Deno.test("A clock that is an hour off decides nothing, and policies follow a chain", async () => {
  await using all = await LinkedClusters.open({ a: { aheadMs: 3_600_000 }, b: {}, c: {} });
  const [a, b, c] = all.sites.values();
  await all.link("b", "a");
  await all.link("b", "c");
  all.cut("a", "b");
  await a.put("k", "early");
  await all.clock.sleep(1_100);
  await b.put("k", "late");
  all.heal();
  const links = await settingsOf(a);
  const context = { versionNow: a.database.versionNow, clusters: [] };
  const changed = changedPolicies(links, { prefix: "p", kind: "both" }, context);
  const settings = JSON.stringify({ ...links, ...changed });
  const declaration = { action: "set_links", prefix: "", before: links.version, settings } as const;
  await a.run({ kind: "declare", declaration });
  await all.until("the policy", async () => (await settingsOf(c)).policies.length === 1);
  await all.settled();
  for (const site of [a, b, c]) deepEqual(await site.texts(), { k: "late" });
  ok(a.events("clock_skew").length > 0);
  deepEqual((await c.links.list(c.soon)).clusters.map(({ name }) => name), ["c", "b", "a"]);
});

Deno.test("A link that runs keeps its hold, however short a peer may be away", async () => {
  await using all = await LinkedClusters.open({ a: { limits: { awayMs: 1_000 } }, b: {} });
  const a = all.site("a");
  const isLetGo = () => a.events("link").some((text) => text.includes("no longer retained"));
  await all.link("a", "b");
  await all.clock.sleep(4_000);
  equal(isLetGo(), false);
  all.cut("a", "b");
  await all.until("it is let go", isLetGo);
});

Deno.test(
  "A delete is forgotten once all have met it, and not before",
  { ignore: !isSweep },
  withShare(1, async (share) => {
    for (const direction of share.of(["both", "out"] as const)) {
      await using all = await LinkedClusters.open({ a: {}, b: {}, c: {} });
      const a = all.site("a");
      const recordCount = async () => {
        const { reads } = a.node.linkData;
        const question = {
          ranges: [{}],
          at: await reads.present(a.soon),
          links: await settingsOf(a),
        };
        const bounds = { keyCountMax: 9, sizeBytesMax: 999 };
        return (await reads.records({ ...question, ...bounds }, a.soon)).keys.length;
      };
      await all.link("a", "b", { direction });
      await all.link("b", "c", { direction });
      await a.put("k", "x");
      await all.settled();
      all.cut("b", "c");
      await a.delete("k");
      await all.clock.sleep(80_000);
      equal(await recordCount(), 1);
      all.heal();
      await all.until("it is forgotten", async () => await recordCount() === 0);
    }
  }),
);
