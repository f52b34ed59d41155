import { deepEqual, equal, ok } from "node:assert/strict";
import type { Mutation } from "../../../server/node/mod.ts";
import { LinkedClusters, type Site } from "./linked_clusters.ts";

const hourMicros = 3_600_000_000;
const key = "k";

function commit(site: Site, mutation: Mutation): Promise<number> {
  return site.run({ kind: "transaction", checks: [], mutations: [mutation], reads: [] });
}

async function expiryAt(site: Site): Promise<number | undefined> {
  return (await site.database.get(key, site.soon)).value?.expiresAt;
}

for (const [from, to] of [["west", "old"], ["old", "west"]]) {
  Deno.test(`A site shows a merged TTL that arrives as its upgrade is finalized [${from} calls]`, async () => {
    await using all = await LinkedClusters.open({ east: {}, west: {}, old: { peerProtocol: 19 } });
    const [east, west, old] = all.sites.values();
    const bytes = new TextEncoder().encode('{"n":1}');
    await all.link("east", "west");
    const value = { bytes, contentType: "application/json", ttlMicros: hourMicros };
    await commit(east, { op: "set", key, value });
    await all.settled();
    all.cut("east", "west");
    const touchedAt = await commit(east, { op: "touch", key, ttlMicros: 2 * hourMicros });
    await commit(west, { op: "merge", key, patch: bytes });
    all.heal();
    await all.settled();
    await all.link(from, to);
    await all.until("it halts", async () => (await west.view("old"))?.reason === "peer_outdated");
    await old.stop();
    old.peerProtocol = undefined;
    await old.start();
    equal(old.node.parts.mark.version, 19);
    ok((await old.node.upgrade.finalize(old.soon)).isDone);
    // A barrier exchanges heads at once, before the next upkeep.
    await old.links.barrier("west", { isTwoWay: true }, old.soon);
    await all.settled();
    const expiry = touchedAt + 2 * hourMicros;
    deepEqual([await expiryAt(west), await expiryAt(old)], [expiry, expiry]);
  });
}
