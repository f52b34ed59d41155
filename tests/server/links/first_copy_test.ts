import { deepEqual, equal } from "node:assert/strict";
import { application } from "../../support/server/application.ts";
import { harness } from "../../support/server/harness.ts";
import { keysOf, LinkedClusters, type Site } from "./linked_clusters.ts";

const slowly = { rateBytes: 1_000 };

/** Returns the statuses with which the nodes of a site respond. */
async function statusesOf(all: LinkedClusters, site: Site, path: string, init?: RequestInit) {
  const statuses = new Set<number>();
  for (const { database } of site.nodes.values()) {
    const { app } = application({ ...harness().server.context, database, clock: all.clock });
    const response = await app.fetch(new Request(`http://127.0.0.1${path}`, init));
    await response.text();
    statuses.add(response.status);
  }
  return [...statuses];
}

function isReady(site: Site): boolean {
  return [...site.nodes.values()].every(({ database }) => !database.site?.firstCopyFrom);
}

async function fill(site: Site): Promise<void> {
  await site.putAll(keysOf("k", 100), "x".repeat(100));
}

// Guarantee: REP-6
Deno.test("an empty site serves no data until its first copy is complete, also after a restart", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: { nodeCount: 3, shardCount: 2 } });
  const [east, west] = all.sites.values();
  await fill(east);
  await all.link("east", "west", slowly);
  const paths = ["/v1/kv/k000099", "/v1/kv?prefix=k", "/readyz", "/primary"];
  for (const _ of ["linked", "restarted"]) {
    for (const path of paths) deepEqual(await statusesOf(all, west, path), [503], path);
    deepEqual(await statusesOf(all, west, paths[0], { method: "PUT", body: "1" }), [503]);
    deepEqual(await statusesOf(all, west, "/readyz/replicas"), [200]);
    deepEqual(await statusesOf(all, east, "/readyz"), [200]);
    equal((await west.view("east"))?.isFirstCopy, true);
    deepEqual(await west.links.firstCopyFrom(west.soon), ["east"]);
    await west.stop();
    await west.start();
  }
  deepEqual((await east.links.barrier("west", {}, east.soon)).lagging, []);
  for (const path of paths) deepEqual(await statusesOf(all, west, path), [200], path);
  deepEqual(await west.texts(), await east.texts());
});

Deno.test("a site stays ready if it has data, if its peer has none, or if it only sends", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {}, c: {}, d: {}, e: {} });
  const [a, b, c, d, e] = all.sites.values();
  await fill(a);
  await b.put("unlinked", "x");
  await all.link("a", "b", { ...slowly, prefixes: ["k"] });
  await all.link("c", "d");
  await all.link("e", "b", { direction: "out", prefixes: ["k"] });
  deepEqual([a, b, c, d, e].map(isReady), [true, true, true, true, true]);
});

Deno.test("empty sites that await each other become ready", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {}, c: {} });
  const pairs = [["a", "b"], ["b", "c"], ["c", "a"]];
  for (const [from, to] of pairs) all.cut(from, to);
  for (const [from, to] of pairs) await all.link(from, to);
  const sites = [...all.sites.values()];
  deepEqual(sites.map(isReady), [false, false, false]);
  all.heal();
  await all.until("all are ready", () => sites.every(isReady));
});

// Guarantee: REP-6
Deno.test("a site that copies from an incomplete one waits for the data of their source", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {}, c: {}, d: {} });
  const [a, , , d] = all.sites.values();
  await fill(a);
  await all.link("a", "b", slowly);
  await all.link("c", "b");
  await all.link("c", "d");
  await all.until("the last site is ready", () => isReady(d));
  deepEqual(await d.texts(), await a.texts());
});

Deno.test("removing the link ends a first copy", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await fill(east);
  await all.link("east", "west", slowly);
  all.cut("east", "west");
  equal(isReady(west), false);
  await west.links.order("east", "remove", west.soon);
  equal(isReady(west), true);
});
