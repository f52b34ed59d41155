import { deepEqual, equal, ok } from "node:assert/strict";
import { idleMs } from "../../../server/links/giver.ts";
import { decodeMessage } from "../../../server/links/message.ts";
import { linksOf, unnamedLinks } from "../../../server/node/mod.ts";
import { isLongRun, isSweep, withShare } from "../../support/share.ts";
import { keysOf, LinkedClusters } from "./linked_clusters.ts";

const pair = { east: {}, west: {} };

Deno.test("A giver sends the keys of its link once, with its name, and none back", async () => {
  await using all = await LinkedClusters.open(pair);
  const [east, west] = all.sites.values();
  await all.link("east", "west", { prefixes: ["a/", "c/"] });
  await all.settled();
  await east.putAll(["a/1", "b/1", "c/1"], "x");
  await all.settled();
  deepEqual(await west.texts(), { "a/1": "x", "c/1": "x" });
  const { counts } = await east.view("west") ?? {};
  deepEqual([counts?.sentKeys, counts?.takenKeys], [2, 0]);
  const history = await west.database.history("a/1", { limit: 1, ...west.soon });
  ok(JSON.stringify(history).includes('"cluster":"east"'));
});

Deno.test(
  "A giver sends at most 3 keys for each write of a mesh",
  { ignore: !isLongRun },
  async () => {
    await using all = await LinkedClusters.open({ a: {}, b: {}, c: {} });
    for (const [from, to] of ["ab", "bc", "ca"]) await all.link(from, to);
    await all.settled();
    for (const key of keysOf("k", 5)) {
      await all.site("a").put(key, "x");
      await all.settled();
    }
    let sentCount = 0;
    for (const site of all.sites.values()) {
      equal(Object.keys(await site.texts()).length, 5);
      for (const { counts } of (await site.links.list(site.soon)).links) {
        sentCount += counts.sentKeys;
      }
    }
    ok(sentCount <= 15, `${sentCount} keys`);
  },
);

Deno.test(
  "A giver sends few keys twice in a mesh in which all write all the time",
  { ignore: !isSweep },
  async () => {
    await using all = await LinkedClusters.open({ a: {}, b: {}, c: {} });
    for (const [from, to] of ["ab", "bc", "ca"]) await all.link(from, to);
    await all.settled();
    // Each of two near clusters has the other's writes before the far one does.
    all.delayMs = ({ from, to }) => from === "c" || to === "c" ? 40 : 3;
    for (const key of keysOf("k", 200)) {
      for (const [name, site] of all.sites) await site.put(key + name, "x");
      await all.clock.sleep(15);
    }
    await all.settled();
    let sentCount = 0;
    for (const site of all.sites.values()) {
      equal(Object.keys(await site.texts()).length, 600);
      for (const { counts } of (await site.links.list(site.soon)).links) {
        sentCount += counts.sentKeys;
      }
    }
    // At least 2 for each write. Givers that wait for nobody send 2.9.
    ok(sentCount <= 2.6 * 600, `${sentCount} keys`);
  },
);

Deno.test(
  "A giver cuts only a commit that no command of the taker holds, and keeps to its rate",
  { ignore: !isLongRun },
  withShare(1, async (share) => {
    for (const _ of share.of([1])) {
      const options = { raft: { proposalSizeBytesMax: 65_536 } };
      await using all = await LinkedClusters.open({ east: {}, west: { options } });
      const [east, west] = all.sites.values();
      await all.link("east", "west", { rateBytes: 20_000 });
      await all.settled();
      const pages: { count: number; atMs: number }[] = [];
      all.onTheWay = ({ bytes }) => {
        const count = decodeMessage(bytes).keys?.length ?? 0;
        if (count > 0) pages.push({ count, atMs: all.clock.monotonicMs() });
        return bytes;
      };
      await east.putAll(keysOf("a", 40), "x".repeat(1_000));
      await east.putAll(keysOf("b", 120), "x".repeat(1_000));
      await all.settled();
      deepEqual(await west.texts(), await east.texts());
      deepEqual([pages[0].count, pages.length], [40, 4]);
      ok(pages[3].atMs - pages[0].atMs > 6_000, "In virtual time");
    }
  }),
);

Deno.test("Policies from before a link follow its copy at once", async () => {
  await using all = await LinkedClusters.open(pair);
  const [east, west] = all.sites.values();
  const policy = { prefix: "a/", kind: "both", keepMicros: 4e9, rank: 1, identity: 1 };
  const settings = JSON.stringify({ ...unnamedLinks, policies: [policy] });
  const declaration = { action: "set_links", prefix: "", before: 0, settings } as const;
  await west.run({ kind: "declare", declaration });
  equal((await west.links.list(west.soon)).name, undefined);
  await all.link("east", "west");
  await all.clock.sleep(idleMs / 2);
  deepEqual(linksOf(await east.database.catalog(east.soon))?.policies, [policy]);
});

Deno.test("A giver whose log is gone takes the version of its own copy for no setback", async () => {
  const east = { options: { retentionMs: 500, upkeepMs: 500 }, limits: { awayMs: 1_000 } };
  await using all = await LinkedClusters.open({ east, west: {} });
  const [giver, taker] = all.sites.values();
  // The copy is the last thing that passes.
  all.onTheWay = ({ bytes, from }) =>
    from === "west" && decodeMessage(bytes).head?.position ? undefined : bytes;
  await giver.put("k", "x");
  await all.link("east", "west", { direction: "out" });
  await all.until("the copy", async () => "k" in await taker.texts());
  all.cut("east", "west");
  await all.until("no hold", () => giver.events("link").join().includes("no longer retained"));
  await giver.put("k", "y");
  await all.clock.sleep(2_000);
  await giver.node.vacuum();
  all.onTheWay = ({ bytes }) => bytes;
  all.heal();
  await all.settled();
  deepEqual(await taker.texts(), { k: "y" });
});
