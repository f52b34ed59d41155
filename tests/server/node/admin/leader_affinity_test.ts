import { deepEqual } from "node:assert/strict";
import { openMembers, simWorld } from "../../../sharding/cluster/sim_members.ts";

Deno.test("a new cluster with one shard elects the same node for both groups", async () => {
  for (let round = 0; round < 5; round++) {
    const world = simWorld();
    const members = await openMembers(world, ["a", "b", "c"].map((name) => name + round));
    const leaders = (role: "isMetaLeader" | "isDataLeader") =>
      members.map(({ node }) => node.cluster[role]);
    const isLed = () =>
      leaders("isMetaLeader").includes(true) && leaders("isDataLeader").includes(true);
    for (let step = 0; step < 500 && !isLed(); step++) await world.scheduler.run(10);
    deepEqual([isLed(), leaders("isMetaLeader")], [true, leaders("isDataLeader")]);
  }
});
