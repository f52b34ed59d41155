import { equal, ok } from "node:assert/strict";
import { settledTimeline, stop } from "../../../sim/switchover/offline_tools.ts";
import { promote } from "../fencing/failover.ts";
import { scenario, write } from "../switchover/pair.ts";

for (const [nodeCount, shardCount] of [[1, 1], [1, 2], [3, 2]]) {
  for (const takeover of ["promotion", "switchover"]) {
    const shape = `nodes: ${nodeCount}, shards: ${shardCount}`;
    scenario(`keys expire on time after the ${takeover} of a standby with slow clocks (${shape})`, {
      east: { nodeCount: 1 },
      west: { nodeCount, shardCount, clockAheadMs: -600_000 },
      isLong: nodeCount > 1 || shardCount === 1,
    }, async (pair) => {
      const { sites, east, west } = pair;
      await settledTimeline(sites, east);
      await sites.until(() => west.hasReplayed());
      if (takeover === "switchover") await pair.switchOver();
      else {
        stop(east);
        await promote(west, { force: true });
      }
      const value = { bytes: Uint8Array.of(1), contentType: "", ttlMicros: 5_000_000 };
      equal(await write(west, { kind: "put", key: "brief", value }), "committed");
      await sites.clock.sleep(4_000);
      ok((await west.contents()).has("brief"));
      await sites.clock.sleep(2_000);
      const contents = await west.contents();
      equal(contents.has("brief"), false);
      equal(contents.get("k"), "1");
    });
  }
}
