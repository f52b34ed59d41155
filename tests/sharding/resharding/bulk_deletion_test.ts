import { deepEqual, equal, ok } from "node:assert/strict";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { setLinks } from "../../server/backup/linked_history.ts";
import { keysOf, LinkedClusters } from "../../server/links/linked_clusters.ts";
import * as pair from "../../server/backup/switchover/continuity_fixture.ts";
import { Sites } from "../../sim/switchover/sites.ts";
import { transaction } from "../../support/sharding/entry_building.ts";
import { isSweep } from "../../support/share.ts";
import { commit, eventsThrough, settle, watchAt } from "../router/placed_cluster.ts";
import { servingAt, text } from "./resharded_cluster.ts";

const keys = keysOf("l/", 13_000).sort();
const deletion = {
  kind: "delete_range",
  range: { start: "l/", end: "l0" },
  keyCountMax: 20_000,
} as const;

function* putsOf(all: readonly string[]) {
  for (let at = 0; at < all.length; at += 1_000) {
    const mutations = all.slice(at, at + 1_000).map((key) => ({
      op: "set" as const,
      key,
      value: text("v"),
    }));
    yield transaction({ mutations });
  }
}

Deno.test(
  "shards merge and split after a bulk deletion of long linked keys",
  { ignore: !isSweep },
  async () => {
    await using cluster = ArchivedCluster.closed(["a"], {
      shardCount: 2,
      segmentSizeBytes: 2 ** 26,
    });
    await cluster.start([["a", undefined]], { isArchiving: false });
    await cluster.run(1_500);
    const long = keys.map((key) => key.padEnd(1_700));
    for (const put of putsOf(long)) await commit(cluster, put);
    await commit(cluster, setLinks());
    const version = await commit(cluster, deletion);
    await settle(cluster, { kind: "merge", shards: [1, 2] });
    deepEqual(servingAt(cluster), [3]);
    await settle(cluster, { kind: "split", shard: 3 });
    deepEqual(servingAt(cluster), [4, 5]);
    const watch = await watchAt(cluster, "a", { from: version - 1 });
    const events = await eventsThrough(cluster, watch, version);
    watch.close();
    deepEqual(events.map(({ key }) => key.trim()).sort(), keys);
  },
);

Deno.test("a bulk deletion reaches a linked cluster", { ignore: !isSweep }, async () => {
  await using all = await LinkedClusters.open({ a: { shardCount: 2 }, b: {} });
  const [a, b] = all.sites.values();
  await all.link("a", "b");
  for (const put of putsOf([...keys, "other"])) await a.run(put);
  await all.settled();
  ok((await b.database.get(keys[0], b.soon)).value);
  await a.run(deletion);
  await all.settled();
  deepEqual(await b.texts(), { other: "v" });
});

Deno.test("a bulk deletion reaches a standby as one commit", { ignore: !isSweep }, async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    const { east, west } = await pair.openPair(sites, { east: { shardCount: 2 } });
    for (const put of putsOf(keys)) await pair.commit(east, put);
    const version = await pair.commit(east, deletion);
    await pair.switchOver(sites, east, west);
    const events = await pair.eventsOf(west, version - 1, version);
    deepEqual(events.map((event) => event.split(" ")[2]), keys);
    equal(
      (await west.insist(({ database }, options) => database.get(keys[0], options))).value,
      undefined,
    );
  });
});
