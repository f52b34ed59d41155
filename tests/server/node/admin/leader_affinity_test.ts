import { ok } from "node:assert/strict";
import { openMembers, simWorld } from "../../../sharding/cluster/sim_members.ts";

Deno.test("a new cluster with one shard usually elects the same node for both groups", async () => {
  const isSame = [];
  for (let round = 0; round < 16; round++) {
    // It seeds the election timeouts.
    const world = { ...simWorld(), startCount: 10 * round };
    const members = await openMembers(world);
    const leaderOf = (role: "isMetaLeader" | "isDataLeader") =>
      members.find(({ node }) => node.cluster[role]);
    const isLed = () => leaderOf("isMetaLeader") && leaderOf("isDataLeader");
    for (let step = 0; step < 500 && !isLed(); step++) await world.scheduler.run(10);
    ok(isLed());
    isSame.push(leaderOf("isMetaLeader") === leaderOf("isDataLeader"));
  }
  // Elections that overlap stay independent.
  ok(isSame.filter(Boolean).length >= 12, `${isSame}`);
});
