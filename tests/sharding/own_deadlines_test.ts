import { deepEqual, ok } from "node:assert/strict";
import type { Database } from "../../sharding/shard/api/database.ts";
import { TestCluster } from "../support/sharding/test_cluster.ts";

type Request = (database: Database, options: { readonly deadlineMs: number }) => Promise<unknown>;

const value = { bytes: Uint8Array.of(1), contentType: "text/plain" };
const keys = ["a", "b", "c", "d"];
const reads: Record<string, Request> = {
  get: (database, options) => database.get("a", options),
  getMany: (database, options) => database.getMany(keys, options),
  scan: (database, options) => database.scan({}, { ...options, limit: 10 }),
  count: (database, options) => database.count({}, options),
  fresh: async (database, options) => await database.fresh(options),
};
const requests: Record<string, Request> = {
  ...reads,
  reach: (database, options) => database.reach(database.versionNow, options),
  put: (database, options) => database.run({ kind: "put", key: "a", value }, options),
  transaction: (database, options) => {
    const mutations = keys.map((key) => ({ op: "set", key, value } as const));
    return database.run({ kind: "transaction", checks: [], mutations, reads: [] }, options);
  },
};

for (const shardCount of [1, 4, 32]) {
  Deno.test(`without a quorum, each request to ${shardCount} shards fails at its own deadline`, async () => {
    await using cluster = await TestCluster.open({}, shardCount);
    const { clock } = cluster;
    await cluster.put("a", "a", "1");
    await Promise.all([cluster.stop("b"), cluster.stop("c")]);
    await clock.sleep(2_000);
    const startMs = clock.monotonicMs();
    const timeoutsMs = [200, 1_000, 1_001, 1_002, 1_003, 3_000];
    const wrong = await Promise.all(
      Object.entries(requests).flatMap(([name, send]) =>
        timeoutsMs.map(async (timeoutMs) => {
          const deadlineMs = startMs + timeoutMs;
          const code = await send(cluster.database("a"), { deadlineMs })
            .then(() => "success", (error) => error.code);
          const lateMs = clock.monotonicMs() - deadlineMs;
          const isRight = code === "no_leader" && Math.abs(lateMs) <= 100;
          return isRight ? [] : [{ name, timeoutMs, code, lateMs }];
        })
      ),
    );
    deepEqual(wrong.flat(), []);
  });

  Deno.test(`reads of ${shardCount} shards are not delayed by reads whose time is over`, async () => {
    await using cluster = await TestCluster.open({}, shardCount);
    const { clock } = cluster;
    await Promise.all(keys.map((key) => cluster.put("a", key, key)));
    const database = cluster.database((await cluster.followers())[0]);
    for (const [name, read] of Object.entries(reads)) {
      let isDone = false;
      const repeat = async (timeoutMs: number, isWaiting: boolean) => {
        for (; !isDone; await clock.sleep(0.25)) {
          const hasty = read(database, { deadlineMs: clock.monotonicMs() + timeoutMs }).catch(
            () => {},
          );
          if (isWaiting) await hasty;
        }
      };
      const others = [repeat(0, false), repeat(0.3, true), repeat(0.6, true), repeat(1, true)];
      try {
        for (let count = 0; count < 3; count++) {
          await clock.sleep(1);
          const startMs = clock.monotonicMs();
          await read(database, { deadlineMs: startMs + 200 });
          const tookMs = clock.monotonicMs() - startMs;
          ok(tookMs < 25, `${name} took ${tookMs} simulated ms`);
        }
      } finally {
        isDone = true;
        await Promise.all(others);
      }
    }
  });
}
