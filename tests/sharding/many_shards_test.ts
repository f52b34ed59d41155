import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { ConsensusError } from "../../consensus/mod.ts";
import { retry } from "../../sharding/shard/rpc/retry.ts";
import { Scheduler } from "../sim/time/scheduler.ts";
import { SimClock } from "../sim/time/sim_clock.ts";
import { TestCluster } from "../support/sharding/test_cluster.ts";

const shardCount = 65;
const keys = Array.from({ length: 100 }, (_, place) => `k${100 + place}`);

function callCount(cluster: TestCluster): number {
  return cluster.nodes.values()
    .reduce((sum, node) => sum + node.statistics().cluster.peers.callCount, 0);
}

function awakeCount(cluster: TestCluster): number {
  return Math.max(...cluster.nodes.values().map((node) => node.statistics().host.awakeCount));
}

Deno.test("calls, timers and open files do not grow with the number of idle shards", async () => {
  await using cluster = await TestCluster.open({}, shardCount);
  const database = cluster.database("b");
  const list = async (): Promise<void> => {
    const { entries } = await database.scan({}, { ...cluster.soon, limit: 1_000 });
    deepEqual(entries.map(({ key }) => key), keys);
  };
  const get = async (key: string): Promise<void> =>
    ok((await database.get(key, cluster.soon)).value);
  const expectCheap = async (work: () => Promise<unknown>): Promise<void> => {
    const before = callCount(cluster);
    await work();
    const counts = [callCount(cluster) - before, awakeCount(cluster)];
    ok(counts[0] <= 20 && counts[1] <= 2, `${counts} calls and awake groups for ${work}`);
  };
  await Promise.all(keys.map((key) => cluster.put("a", key, key)));
  for (const stopped of [undefined, "c"]) {
    if (stopped !== undefined) await cluster.stop(stopped);
    // Leaders gather, and the first read has each new one commit an entry.
    await cluster.clock.sleep(stopped === undefined ? 12_000 : 4_000);
    await list();
    await cluster.clock.sleep(4_000);
    await expectCheap(() => cluster.clock.sleep(1_000));
    await expectCheap(list);
    await expectCheap(() => Promise.all(keys.map(get)));
  }
  ok(cluster.disk("a").openFileCount < 10);
});

Deno.test("reads of 1,024 leaderless shards back off together", async () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const error = new ConsensusError("not_leader", "No leader");
  let attemptCount = 0;
  const attempt = (): Promise<void> => {
    attemptCount++;
    return Promise.reject(error);
  };
  const deadlineMs = clock.monotonicMs() + 1_000;
  const read = (): Promise<void> =>
    rejects(retry(attempt, { effect: "read", deadlineMs, clock, isClosing: () => false }), {
      code: "no_leader",
    });
  await scheduler.until(Promise.all(Array.from({ length: 1_024 }, read)));
  ok(attemptCount < 12 * 1_024, `${attemptCount}`);
});

// Guarantee: CON-1
Deno.test("batched reads see each acknowledged write, and fail without a quorum", async () => {
  await using cluster = await TestCluster.open({}, 4);
  const some = keys.slice(0, 12);
  await Promise.all(some.map(async (key) => {
    for (const name of ["a", "b", "c"]) {
      const version = await cluster.put(name, key, name);
      const reads = cluster.nodes.values().map(({ database }) => database.get(key, cluster.soon));
      for (const { value } of await Promise.all(reads)) equal(value?.version, version);
    }
  }));
  await cluster.clock.sleep(8_000);
  cluster.hub.isolate("a:4513");
  await cluster.clock.sleep(100);
  const options = { deadlineMs: cluster.clock.monotonicMs() + 1_000 };
  await Promise.all(some.map((key) => rejects(cluster.database("a").get(key, options))));
  cluster.hub.heal();
});
