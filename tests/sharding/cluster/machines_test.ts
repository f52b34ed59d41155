import { deepEqual, equal, rejects } from "node:assert/strict";
import { all, servingAt, setAll, textsAt } from "../node/resharded_cluster.ts";
import { eventsThrough, watchAt } from "../router/placed_cluster.ts";
import { kill, start, threadedCluster } from "./threaded_cluster.ts";

for (const shardCount of [1, 2]) {
  Deno.test(`A further thread answers for ${shardCount} shards that are not placed`, async () => {
    await using cluster = await threadedCluster({ a: 2 }, { shardCount });
    await setAll(cluster, "none");
    const watch = await watchAt(cluster, "a.2");
    await cluster.run(1_000);
    await cluster.member("a.2").put("key00", "first");
    equal(await cluster.member("a").text("key00"), "first");
    const version = await setAll(cluster, "second");
    deepEqual(await textsAt(cluster, "a.2"), all("second"));
    equal((await eventsThrough(cluster, watch, version))[0].key, "key00");
    watch.close();
    deepEqual(servingAt(cluster, "a.2"), []);
    await start(cluster, kill(cluster, "a"));
    equal(await cluster.member("a.2").text("key01"), "second");
  });
}

Deno.test("Further threads do not vote in the meta group", async () => {
  await using cluster = await threadedCluster({ a: 4, b: 1, c: 1 });
  await cluster.run(2_000);
  deepEqual((await cluster.member().states()).filter((one) => !one.endsWith(" voter")), []);
  kill(cluster, "a");
  await cluster.run(3_000);
  equal((await cluster.member("b").run({ kind: "set", settings: {} })).isDone, true);
  await cluster.member("b").put("key", "text");
});

Deno.test("No thread joins beside an older member, and no older node beside a thread", async () => {
  await using cluster = await threadedCluster({ a: 1 });
  await start(cluster, [["b"]], { join: "a", protocolVersion: 12 });
  await cluster.run(1_000);
  await rejects(start(cluster, [["a.2"]]), /b runs an older version/);
});
