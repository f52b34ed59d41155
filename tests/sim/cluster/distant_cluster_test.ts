import { ok } from "node:assert/strict";
import { DistantCluster, write } from "./distant_cluster.ts";

// Two of three requests are forwarded. With six shards, two of three leaders also ask the oracle, and without a lease
// the third asks a quorum. That makes 1.67, 2.33 and 2.67 round trips, plus the wait for a batch.
for (const [roundTripMs, shardCount, most] of [[40, 1, 1.9], [40, 6, 2.6], [150, 6, 2.85]]) {
  Deno.test(`a write to ${shardCount} shards takes at most ${most} round trips of ${roundTripMs} ms`, async () => {
    using cluster = new DistantCluster(roundTripMs, { shardCount });
    await cluster.start();
    const roundTrips = await cluster.roundTrips(write);
    ok(roundTrips <= most, `${roundTrips}`);
  });
}
