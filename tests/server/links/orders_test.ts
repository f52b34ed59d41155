import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { LinkWish } from "../../../server/node/mod.ts";
import { isLongRun } from "../../support/share.ts";
import { LinkedClusters } from "./linked_clusters.ts";

const pair = { east: {}, west: {} };

Deno.test("A link that is refused changes nothing on either side", async () => {
  await using all = await LinkedClusters.open({ ...pair, north: {} });
  const [east, west, north] = all.sites.values();
  const index = { action: "create_index", prefix: "u/", fields: "id", isUnique: true } as const;
  await west.run({ kind: "declare", declaration: index });
  await all.link("west", "north", { prefixes: ["a/"] });
  const refuses = (reason: string, name: string, wish: LinkWish) =>
    rejects(all.link("east", name, { prefixes: ["a/"], ...wish }), { code: "refused", reason });
  await refuses("scope_overlaps", "west", { prefixes: ["a/b/"] });
  await refuses("indexed_unique", "west", { prefixes: ["u/"] });
  await refuses("same_cluster", "south", { url: "https://east" });
  await refuses("name_taken", "south", { url: "https://west" });
  await refuses("name_taken", "west", { as: "north" });
  await rejects(east.links.put("west", { as: "east" }, east.soon), { reason: "url" });
  await rejects(east.links.order("west", "pause", east.soon), { code: "not_found" });
  equal((await east.links.list(east.soon)).name, undefined);
  equal((await west.links.list(west.soon)).links.length, 1);
  await all.link("east", "west", { prefixes: ["a/"] });
  await refuses("one_way_ring", "north", { direction: "out" });
  await rejects(all.link("east", "west", { as: "other" }), { code: "invalid", reason: "as" });
  await rejects(all.link("east", "west", { prefixes: ["b"] }), { reason: "prefixes" });
  equal(await north.view("east"), undefined);
});

Deno.test(
  "A link that both add at once is one, and ends from either side",
  { ignore: !isLongRun },
  async () => {
    await using all = await LinkedClusters.open(pair);
    const [east, west] = all.sites.values();
    await Promise.all([all.link("east", "west"), all.link("west", "east")]);
    await east.put("k", "x");
    await all.settled();
    deepEqual(await west.texts(), { k: "x" });
    all.cut("east", "west");
    await west.links.order("east", "remove", west.soon);
    ok(await east.view("west"));
    all.heal();
    await all.until("east has heard", async () => await east.view("west") === undefined);
    await all.link("east", "west");
    // The called side misses the end, and gets the link anew.
    all.cut("east", "west");
    await east.links.order("west", "remove", east.soon);
    all.heal();
    await all.link("east", "west", { prefixes: ["k"] });
    await west.put("k", "y");
    await all.settled();
    deepEqual([await east.texts(), (await west.view("east"))?.prefixes], [{ k: "y" }, ["k"]]);
    await east.links.order("west", "remove", east.soon);
    equal(await west.view("east"), undefined);
  },
);

Deno.test("A cluster with a new past is silent until it is resumed, and gets back its writes", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open(pair);
  const [east, west] = all.sites.values();
  await all.link("east", "west");
  await all.settled();
  const setBack = await west.copyFolders();
  await west.put("lost", "x");
  await all.settled();
  all.cut("east", "west");
  await setBack();
  await west.start();
  // As a restore declares it.
  const { reads } = west.node.linkData;
  const after = await west.put("own", "x");
  const links = await reads.settings(after, west.soon);
  ok(links !== undefined);
  const last = await reads.lastCommit(links.version + 1, west.soon) ?? 0;
  const settings = JSON.stringify({
    ...links,
    pasts: [...links.pasts, { identity: 7, after: last }],
  });
  const declaration = { action: "set_links", prefix: "", before: links.version, settings } as const;
  await west.run({ kind: "declare", declaration });
  await all.until("restored", async () => (await west.view("east"))?.reason === "restored");
  all.heal();
  await all.until("it shows", async () => (await east.view("west"))?.reason === "peer_restored");
  deepEqual(await east.texts(), { lost: "x" });
  await west.links.order("east", "resume", west.soon);
  await all.settled();
  for (const site of [east, west]) deepEqual(await site.texts(), { lost: "x", own: "x" });
});

Deno.test("A token goes to no new address", async () => {
  await using all = await LinkedClusters.open(pair);
  const [east, west] = all.sites.values();
  await all.link("east", "west", { token: west.token = "secret" });
  const url = "https://west,https://other";
  await rejects(all.link("east", "west", { url }), { code: "invalid", reason: "token" });
  await all.link("east", "west", { url, token: "secret" });
  equal((await all.link("east", "west")).url, "https://west");
  equal((await east.links.list({ ...east.soon, mayBeLate: true })).name, "east");
});
