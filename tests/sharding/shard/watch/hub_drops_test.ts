import { deepEqual } from "node:assert/strict";
import type { KeyRange, Watch } from "../../../../server/node/mod.ts";
import { prefixRange } from "../../../../sharding/shard/model/key_codec.ts";
import type { ArchivedCluster } from "../../../server/backup/archive_fixture.ts";
import { createIndex } from "../../../support/sharding/entry_building.ts";
import { reshard } from "../../resharding/resharded_cluster.ts";
import {
  drop,
  inEachLayout,
  loneCluster,
  putAll,
} from "../../../support/sharding/partitioned_cluster.ts";
import { commit, eventsThrough, keysIn, watchAt } from "../../router/placed_cluster.ts";

async function told(cluster: ArchivedCluster, watch: Watch, version: number): Promise<string[]> {
  const events = await eventsThrough(cluster, watch, version);
  watch.close();
  return events.map(({ kind, key, previous }) => `${kind} ${key}${previous ? " was" : ""}`);
}

const only = (key: string) => ({ start: key, end: `${key}\0` });

Deno.test(
  "a watch hears of a drop once, live and from the past, if it has a key under the prefix",
  inEachLayout(async (cluster) => {
    const elsewhere = keysIn(cluster, 1).at(0) ?? "key00";
    const all = ["set p/1/a", "set p/1/", "drop p/1/", "set p/1/a", "drop key", "set z"];
    const wanted: [KeyRange, string[]][] = [
      [{}, all],
      [prefixRange("p/"), all.slice(0, 4)],
      [prefixRange("p/1/x"), ["drop p/1/"]],
      [prefixRange("p/2"), []],
      [only("p/1/none"), ["drop p/1/"]],
      [only("p/1"), []],
      [only(elsewhere), ["drop key"]],
      [{ start: "p/1/x", end: "q" }, ["drop p/1/"]],
      [{ start: "o", end: "p/1/" }, []],
      [{ start: "p/10", end: "q" }, []],
    ];
    const from = await putAll(cluster, ["first"]);
    const open = async () => {
      const watches = [];
      for (const [range] of wanted) {
        const request = { range, from, withPrevious: true, progressMs: 100 };
        watches.push(await watchAt(cluster, "a", request));
      }
      return watches;
    };
    const early = await open();
    // Each has caught up, and waits.
    for (const watch of early) await cluster.world.scheduler.until(watch.next());
    await putAll(cluster, ["p/1/a", "p/1/"]);
    await commit(cluster, drop("p/1/"));
    await putAll(cluster, ["p/1/a"]);
    await commit(cluster, createIndex("p/", "x"));
    const declaration = { action: "drop_index", prefix: "p/", fields: "x" } as const;
    await commit(cluster, { kind: "declare", declaration });
    await commit(cluster, drop("key"));
    const last = await putAll(cluster, ["z"]);
    for (const watches of [early, await open()]) {
      for (const [at, [range, events]] of wanted.entries()) {
        deepEqual(await told(cluster, watches[at], last), events, JSON.stringify(range));
      }
    }
  }),
);

Deno.test(
  "a watch hears of no expiry of a value that was dropped",
  inEachLayout(async (cluster) => {
    const from = await putAll(cluster, ["p/1/old", "p/1/again", "p/2/other"], 1_500_000);
    const early = await watchAt(cluster, "a", { from, progressMs: 100 });
    await cluster.world.scheduler.until(early.next());
    await commit(cluster, drop("p/1/"));
    await putAll(cluster, ["p/1/again"], 1_500_000);
    await cluster.run(1_600);
    const last = await commit(cluster, drop("p/"));
    const events = [
      "drop p/1/",
      "set p/1/again",
      "expire p/2/other",
      "expire p/1/again",
      "drop p/",
    ];
    deepEqual(await told(cluster, early, last), events);
    deepEqual(await told(cluster, await watchAt(cluster, "a", { from }), last), events);
  }),
);

Deno.test("a watch hears once of a drop from before a split and a merge", async () => {
  await using cluster = await loneCluster();
  const from = await putAll(cluster, ["p/1/a"]);
  await commit(cluster, drop("p/1/"));
  await reshard(cluster, { kind: "split", shard: 1 });
  let last = await commit(cluster, drop("p/2/"));
  const events = ["drop p/1/", "drop p/2/"];
  deepEqual(await told(cluster, await watchAt(cluster, "a", { from }), last), events);
  await reshard(cluster, { kind: "merge", shards: [2, 3] });
  last = await putAll(cluster, ["z"]);
  deepEqual(await told(cluster, await watchAt(cluster, "a", { from }), last), [...events, "set z"]);
});
