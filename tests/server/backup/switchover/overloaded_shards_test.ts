import { equal, ok } from "node:assert/strict";
import { simulation } from "../../../../storage/env/buggify.ts";
import { assertFollow, scenario, write } from "./pair.ts";

scenario("a switchover and the rejoin succeed although some shard is always overloaded", {
  east: { shardCount: 4 },
  west: { shardCount: 4 },
}, async (pair) => {
  const { sites, east, west } = pair;
  const rule = { kind: "versions", versionCount: 2 } as const;
  equal(await write(east, { kind: "retention", prefix: "k", rule }), "committed");
  await assertFollow(sites, [east, west]);

  // No four proposals in a row are admitted, so starting over in all shards would never succeed.
  let proposalCount = 0;
  simulation.takesRareWay = (point) => point === "proposal_refused" && ++proposalCount % 3 === 0;
  using _faults = { [Symbol.dispose]: () => delete simulation.takesRareWay };
  ok((await pair.switchOver()).hasRejoined);
  await assertFollow(sites, [west, east]);
  ok(proposalCount > 12);
});
