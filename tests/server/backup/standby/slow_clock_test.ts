import { deepEqual, equal, ok } from "node:assert/strict";
import { shardProgress } from "../../../support/server/node_inspection.ts";
import { settledTimeline, stop } from "../../../sim/switchover/offline_tools.ts";
import { promote } from "../fencing/failover.ts";
import { assertFollow, scenario, write } from "../switchover/pair.ts";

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

// With one replica per shard, no node is a follower, which would take the time from its leader's entries.
for (const clockAheadMs of [0, 600_000]) {
  scenario(
    `keys expire on time in unreplicated shards after following clocks ${clockAheadMs} ms ahead`,
    {
      east: { nodeCount: 3, shardCount: 3, replicaCount: 1 },
      west: { clockAheadMs },
      isLong: true,
    },
    async (pair) => {
      const { sites, east, west } = pair;
      const nodes = () => [...east.members.values()].map(({ node }) => node);
      await sites.until(() => nodes().every((node) => shardProgress(node).length === 1));
      await pair.switchOver();
      await west.backedUp();
      await assertFollow(sites, [west, east]);
      await pair.switchOver(west.peer, east.peer);
      await sites.clock.sleep(3_000);
      const keys = [..."abcdef"];
      const value = { bytes: Uint8Array.of(1), contentType: "", ttlMicros: 5_000_000 };
      for (const key of keys) equal(await write(east, { kind: "put", key, value }), "committed");
      // A list would draw a version, which expires the keys whatever the time of their nodes is.
      const liveKeys = async () => {
        const results = await Promise.all(
          keys.map((key) =>
            east.insist(async ({ database }, given) => await database.get(key, given))
          ),
        );
        return keys.filter((_, at) => results[at].value !== undefined);
      };
      await sites.clock.sleep(4_500);
      deepEqual(await liveKeys(), keys);
      await sites.clock.sleep(1_000);
      deepEqual(await liveKeys(), []);
      // Tokens expire by this time.
      const times = nodes().map(({ cluster }) => cluster.nowMicros());
      ok(Math.max(...times) - Math.min(...times) < 1_000_000, `${times}`);
    },
  );
}
