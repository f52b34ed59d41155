import { deepEqual } from "node:assert/strict";
import { harness, idleNode } from "../../../../support/server/harness.ts";
import { settled } from "../../../../support/server/held_calls.ts";

Deno.test("requests for statistics take turns, and one that is too late does no work", async () => {
  const node = idleNode();
  const { promise, resolve } = Promise.withResolvers<void>();
  let callCount = 0;
  const h = harness(
    {},
    {
      ...node,
      async prefixStatistics(...given) {
        callCount++;
        await promise;
        return node.prefixStatistics(...given);
      },
    },
  );
  const sent = ["1m", "1s", "1m"].map((timeout) =>
    h.send("GET", "/v1/admin/statistics", { headers: { "ankylo-timeout": timeout } })
  );
  await settled();
  const concurrentCount = callCount;
  h.clock.advance(2_000);
  resolve();
  const statuses = (await Promise.all(sent)).map(({ status }) => status);
  deepEqual([concurrentCount, callCount, statuses], [1, 2, [200, 504, 200]]);
});
