import { deepEqual, equal } from "node:assert/strict";
import { memoryPlan } from "../../../../server/config/memory_plan.ts";
import { IdleConnections } from "../../../../server/transport/http_listener/idle_connections.ts";

const plan = memoryPlan(512 * 1_048_576);

/** A process with descriptors that a closing frees, and others that it does not. */
function processWith(isTls: boolean) {
  const state = { residentBytes: 0, idleCount: 0, keptCount: 0, closedCounts: [] as number[] };
  const connections = new IdleConnections({
    guard: { plan, residentBytes: () => state.residentBytes },
    isTls,
    unusedCount: () => state.idleCount + state.keptCount,
    closeIdle() {
      state.closedCounts.push(state.idleCount);
      state.idleCount = 0;
      return Promise.resolve();
    },
  });
  let nowMs = 0;
  const run = async (change: Partial<typeof state>): Promise<void> => {
    Object.assign(state, change);
    for (let count = 0; count < 30; count++) await connections.check(nowMs += 100);
  };
  return { state, connections, run };
}

Deno.test("idle connections are closed only if there are many near the memory limit", async () => {
  const { state, run } = processWith(false);
  await run({ residentBytes: plan.resident.displace, idleCount: 100 });
  await run({ residentBytes: plan.resident.open, idleCount: 10_000, keptCount: 3_000 });
  deepEqual(state.closedCounts, []);
  await run({ residentBytes: plan.resident.displace });
  // The open files are not taken for connections again.
  await run({ idleCount: 100 });
  deepEqual(state.closedCounts, [10_000]);
  await run({ idleCount: 1_000 });
  deepEqual(state.closedCounts, [10_000, 1_000]);
});

Deno.test("a TLS port stays closed while connections that cannot be closed exhaust the memory", async () => {
  for (const isTls of [true, false]) {
    const { connections, run } = processWith(isTls);
    await run({ residentBytes: plan.resident.stop, keptCount: 10_000 });
    equal(connections.isFull, false);
    await run({ keptCount: 11_000 });
    equal(connections.isFull, isTls);
    await run({ keptCount: 5_000 });
    equal(connections.isFull, false);
  }
});
