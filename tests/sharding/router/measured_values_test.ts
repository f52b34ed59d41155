import { equal, ok } from "node:assert/strict";
import { sizesCall } from "../../../sharding/shard/reads/sizes.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { commit, keysIn, placedCluster } from "./placed_cluster.ts";

Deno.test("Database.measure() with shards on other nodes", async (test) => {
  await using cluster = await placedCluster();
  const { node: { database }, clock, scheduler } = cluster.member();
  const keys = [0, 1].flatMap((shard) => keysIn(cluster, shard).slice(0, 3));
  for (const key of keys) await commit(cluster, putText(key, "x".repeat(100)));
  const { answer } = sizesCall;
  const measure = async (replaced = answer): Promise<number> => {
    sizesCall.answer = replaced;
    const options = { deadlineMs: clock.monotonicMs() + 20_000, sizeBytesMax: 1e8 };
    try {
      return await scheduler.until(database.measure(keys, options), 30_000);
    } finally {
      sizesCall.answer = answer;
    }
  };

  await test.step("sends one call to each shard", async () => {
    let callCount = 0;
    equal(await measure((...call) => (callCount++, answer(...call))), 600);
    equal(callCount, 2);
  });
  await test.step("waits for a slow replica", async () => {
    const slow: typeof answer = (request, context) =>
      request.limitMs === undefined
        ? context.clock.sleep(3_000).then(() => answer(request, context))
        : null;
    equal(await measure(slow), 600);
  });
  await test.step("counts nothing for a silent shard, and leaves time for the others", async () => {
    cluster.world.hub.isolate("c");
    for (const _state of ["just silent", "known to be lost"]) {
      const startMs = clock.monotonicMs();
      equal(await measure(), 300);
      ok(clock.monotonicMs() - startMs < 2_000);
      await cluster.run(10_000);
    }
  });
});
