import { deepEqual } from "node:assert/strict";
import type { Database } from "../../../server/node/mod.ts";
import { Sites } from "../../sim/switchover/sites.ts";
import { putJson, transaction } from "../../support/sharding/entry_building.ts";
import { commit, openPair, switchOver } from "../backup/switchover/continuity_fixture.ts";
import { LinkedClusters } from "./linked_clusters.ts";

const encode = (text: string) => new TextEncoder().encode(text);
const ttlMicros = 3_600_000_000;
const keys = ["merged", "patched", "unchanged"];
const patches = transaction({
  mutations: [
    { op: "merge", key: "merged", patch: encode('{"n":2}'), ttlMicros },
    { op: "patch", key: "patched", patch: encode('[{"op":"remove","path":"/n"}]'), ttlMicros },
    { op: "merge", key: "unchanged", patch: encode("{}"), ttlMicros },
  ],
});

async function expiriesOf(database: Pick<Database, "getMany">, options: { deadlineMs: number }) {
  return (await database.getMany(keys, options)).values.map((value) => value?.expiresAt);
}

Deno.test("the TTL of a patch reaches a linked cluster", async () => {
  await using all = await LinkedClusters.open({ a: { shardCount: 2 }, b: {} });
  const [a, b] = all.sites.values();
  await all.link("a", "b");
  for (const key of keys) await a.run(putJson(key, { n: 1 }));
  await all.settled();
  const version = await a.run(patches);
  await all.settled();
  for (const { database, soon } of [a, b]) {
    deepEqual(await expiriesOf(database, soon), keys.map(() => version + ttlMicros));
  }
});

Deno.test("the TTL of a patch survives a switchover", async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    const { east, west } = await openPair(sites);
    for (const key of keys) await commit(east, putJson(key, { n: 1 }));
    const version = await commit(east, patches);
    await switchOver(sites, east, west);
    deepEqual(
      await west.insist(({ database }, options) => expiriesOf(database, options)),
      keys.map(() => version + ttlMicros),
    );
  });
});
