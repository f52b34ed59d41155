import { deepEqual, equal } from "node:assert/strict";
import { TestCluster } from "../../support/sharding/test_cluster.ts";
import { keyOf, largestTable, openFilled, rot } from "./filled_members.ts";

Deno.test("A watch on any node hears of a key that expires while nobody writes", async () => {
  await using cluster = await TestCluster.open();
  const [follower] = await cluster.followers();
  const value = { bytes: new Uint8Array(1), contentType: "", ttlMicros: 50_000 };
  const watches = ["a", "b", "c"].map((name) =>
    cluster.database(name).watch({ range: {}, withPrevious: false, owner: "test" })
  );
  const put = { kind: "put", key: "key", value } as const;
  const written = await cluster.database(follower).run(put, cluster.soon);
  const { version } = written as Extract<typeof written, { outcome: "committed" }>;
  for (const watch of watches) {
    const heard: string[] = [];
    while (heard.length < 2) {
      const batch = await watch.next();
      if (batch?.kind !== "events") continue;
      heard.push(...batch.events.map((event) => `${event.version} ${event.kind}`));
    }
    deepEqual(heard, [`${version} set`, `${version + 50_000} expire`]);
    watch.close();
  }
  for (const name of ["a", "b", "c"]) equal(await cluster.text(name, "key"), undefined);
});

Deno.test("A watch on a follower hears of time that passes while nobody writes", async () => {
  await using cluster = await TestCluster.open({ retentionMs: 0, upkeepMs: 50 });
  const [follower] = await cluster.followers();
  const version = await cluster.put(follower, "key", "value");
  const watch = cluster.database(follower).watch({
    range: {},
    withPrevious: false,
    progressMs: 20,
    owner: "test",
  });
  // A window reaches 200 ms behind the last write: more than that has to be asked for.
  for (let told = version; told <= version + 1_000_000;) {
    const batch = await watch.next();
    if (batch?.kind === "progress") told = batch.version;
  }
  watch.close();
});

Deno.test("The leader compares replicas by itself", async () => {
  await using cluster = await TestCluster.open({ compareEveryMs: 50, comparePauseMs: 0 });
  await cluster.put("a", "key", "value");
  const leader = cluster.node(await cluster.leader());
  while (leader.statistics().cluster.comparison.comparedCount < 2) await cluster.clock.sleep(10);
  equal(leader.statistics().cluster.comparison.differenceCount, 0);
});

for (const what of ["a rotten block", "a table that the disk cannot read"]) {
  Deno.test(`Of several shards the one with ${what} is repaired, while reads wait`, async () => {
    const { scheduler, members, follower } = await openFilled(4);
    const { path } = largestTable(follower.disk.image, 4);
    if (what === "a rotten block") rot(follower.disk.image, 0.3, 4);
    else follower.disk.faults.add({ kinds: ["read"], path: new RegExp(path), times: Infinity });
    for (let at = 0; at < 200; at++) equal((await follower.text(keyOf(at)))?.length, 1_000);
    await scheduler.run(10_000);
    const { damageCount, repairedCount } = follower.node.statistics().damage;
    deepEqual([damageCount, repairedCount, follower.node.cluster.damage], [1, 1, undefined]);
    const told = follower.node.cluster.events({ limit: 100 })
      .filter(({ kind }) => kind === "damage").map(({ reason }) => reason.split(":")[0]);
    deepEqual(told, ["shard 3", "shard 3"]);
    for (const member of members) member.kill();
  });
}

Deno.test("Several shards that nobody uses write nothing, once all have closed what was written last", async () => {
  const { scheduler, members } = await openFilled(4);
  const idle = members.map(({ node }) => node);
  const indexes = () => idle.map((node) => node.statistics().progress.appliedIndex);
  // What was written last is seen by reads that ask nobody.
  await members[0].put("last", "value");
  await scheduler.run(150_000);
  const before = indexes();
  for (const { database } of idle) {
    const options = { deadlineMs: Infinity, freshness: { kind: "eventual" } } as const;
    equal((await scheduler.until(database.count({}, options))).count, 201);
  }
  await scheduler.run(200_000);
  deepEqual(indexes(), before);
  for (const node of idle) await scheduler.until(node.close());
});
