import { ok } from "node:assert/strict";
import { fewOf } from "../../support/share.ts";
import { DistantCluster, read, write } from "./distant_cluster.ts";

// Two of three writes are forwarded. With six spread shards, two of three leaders also ask the oracle, and without a lease the
// third asks a quorum. That makes 1.67, 2.33 and 2.67 round trips, plus the wait for a batch.
const cases = [
  { roundTripMs: 40, shardCount: 6, writeMax: 2, readMax: 0.9 },
  { roundTripMs: 40, shardCount: 6, writeMax: 2.6, readMax: 0.9, leaderLayout: "spread" as const },
  {
    roundTripMs: 150,
    shardCount: 6,
    writeMax: 2.85,
    readMax: 1.1,
    leaderLayout: "spread" as const,
  },
  { roundTripMs: 40, shardCount: 1, writeMax: 1.9, readMax: 0.9 },
  { roundTripMs: 150, shardCount: 1, writeMax: 1.9, readMax: 1.1 },
];

for (const { roundTripMs, writeMax, readMax, ...layout } of fewOf(2, cases)) {
  const about = `${layout.shardCount} shards, ${roundTripMs} ms apart, layout ${
    layout.leaderLayout ?? "auto"
  }`;
  Deno.test(`requests take few round trips with ${about}`, async () => {
    using cluster = new DistantCluster(roundTripMs, layout);
    await cluster.start();
    const writing = await cluster.roundTrips(write);
    ok(writing <= writeMax, `a write takes ${writing}`);
    const reading = await cluster.roundTrips(read, { requestCount: 6 });
    ok(reading <= readMax, `a read takes ${reading}`);
  });
}

Deno.test("lease reads save a sharded write the oracle's round trip", async () => {
  const roundTripsOf = async (isLeaseOn: boolean) => {
    using cluster = new DistantCluster(40, { options: { raft: { isLeaseOn } } });
    await cluster.start();
    return await cluster.roundTrips(write);
  };
  const [without, withLease] = [await roundTripsOf(false), await roundTripsOf(true)];
  ok(without <= 2.85 && withLease <= 1.9, `a write takes ${without}, or ${withLease} with a lease`);
});
