import { deepEqual, equal } from "node:assert/strict";
import { ChangeFeed } from "../../../sharding/router/change_feed.ts";
import { ChangeKind } from "../../../sharding/shard/model/change_record.ts";
import type { AppliedChange } from "../../../sharding/shard/commands/commit.ts";
import type { HubEntry } from "../../../sharding/shard/watch/hub.ts";
import { FlowingClock } from "../../sim/time/flowing_clock.ts";
import { eventsThrough, keysIn, unplacedCluster } from "./placed_cluster.ts";

/** Two shards, and what the watches are told. */
function open(clock: FlowingClock, { isWatched = true } = {}) {
  const closed = [0, 0];
  const told: number[][] = [];
  const toldKeys: string[] = [];
  const missed: number[] = [];
  let reachCount = 0;
  const replica = {
    get closedVersion() {
      return Math.min(...closed);
    },
  };
  const gate = {
    reach: (version: number) => {
      reachCount++;
      for (const shard of [0, 1]) closed[shard] = Math.max(closed[shard], version);
      return Promise.resolve();
    },
  };
  const feed = new ChangeFeed({ replica, newestVersion: 0, clock });
  const hub = {
    isWatched,
    applied: ({ changes }: HubEntry) => {
      told.push(changes.map(({ version }) => version));
      toldKeys.push(...changes.map(({ key }) => key));
    },
    missed: (version: number) => void missed.push(version),
    stalled() {},
  };
  feed.start(hub, gate);
  const apply = (shard: number, version: number, sizeBytes = 1) => {
    closed[shard] = version;
    const envelope = new Uint8Array(sizeBytes);
    const change: AppliedChange = { key: `of ${shard}`, kind: ChangeKind.set, version, envelope };
    feed.applied({ changes: [change], earliestDue: Infinity }, { shard, lastVersion: version });
  };
  return { feed, told, toldKeys, missed, apply, reaches: () => reachCount, hub };
}

Deno.test("ChangeFeed tells the changes of all shards in the order of versions", async () => {
  await using clock = new FlowingClock();
  const { feed, told, apply } = open(clock);
  apply(0, 10);
  apply(0, 30);
  apply(1, 20);
  await clock.sleep(100);
  deepEqual(told.flat(), [10, 20, 30]);
  equal(feed.position, 30);
  await feed.stop();
});

Deno.test("ChangeFeed tells the parts of a transaction in the order of the shards, whichever comes first", async () => {
  await using clock = new FlowingClock();
  const { feed, toldKeys, apply } = open(clock);
  for (const shard of [1, 0]) apply(shard, 10);
  await clock.sleep(100);
  deepEqual(toldKeys, ["of 0", "of 1"]);
  await feed.stop();
});

Deno.test("ChangeFeed has nobody close versions while there is no watch", async () => {
  await using clock = new FlowingClock();
  const { told, apply, reaches } = open(clock, { isWatched: false });
  apply(0, 10);
  await clock.sleep(100);
  deepEqual([told.flat(), reaches()], [[], 0]);
  apply(1, 20);
  deepEqual(told.flat(), [10]);
});

Deno.test("ChangeFeed has the watches read the trees once too much waits", async () => {
  await using clock = new FlowingClock();
  const { feed, told, missed, apply } = open(clock);
  for (let version = 1; version < 20; version++) apply(0, version, 1_048_576);
  await clock.sleep(100);
  // The first one is told before the others have come. Those from the 18th on have room again.
  deepEqual([told.flat(), missed], [[1, 18, 19], [2]]);
  await feed.stop();
});

Deno.test("ChangeFeed has the watches read the trees for what came while there was none", async () => {
  await using clock = new FlowingClock();
  const { feed, missed, apply, hub } = open(clock, { isWatched: false });
  apply(0, 10);
  hub.isWatched = true;
  feed.wake();
  await clock.sleep(100);
  deepEqual([missed, feed.position], [[1], 10]);
  await feed.stop();
});

Deno.test("A watch that begins ahead of other shards hears of all that follows", async () => {
  await using cluster = await unplacedCluster();
  const { node: { database }, soon, scheduler } = cluster.member();
  const [key] = keysIn(cluster, 0);
  const range = { start: key, end: `${key}\0` };
  await cluster.put(key, "1");
  await cluster.run(50);
  const from = await scheduler.until(Promise.resolve(database.fresh({ ...soon, range })));
  const watch = database.watch({ range, from, withPrevious: false, owner: "test" });
  await cluster.run(50);
  const version = Number((await cluster.put(key, "2")).split("@")[1]);
  deepEqual((await eventsThrough(cluster, watch, version)).map((one) => one.version), [version]);
  watch.close();
});
