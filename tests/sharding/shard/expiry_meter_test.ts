import { deepEqual, equal } from "node:assert/strict";
import { openMembers, type SimMember, simWorld } from "../cluster/sim_members.ts";
import { transaction } from "../entry_building.ts";

async function putExpiring(member: SimMember, prefix: string, count: number): Promise<void> {
  const value = { bytes: new Uint8Array(1), contentType: "text/plain", ttlMicros: 1_000_000 };
  const mutations = Array.from(
    { length: count },
    (_, at) => ({ op: "set", key: prefix + at, value }) as const,
  );
  const running = member.node.database.run(transaction({ mutations }), member.soon);
  equal((await member.scheduler.until(running)).outcome, "committed");
}

Deno.test("ExpiryMeter counts each expired key once on every replica, and no overwritten key", async () => {
  const world = simWorld();
  const members = await openMembers(world, ["a", "b"], 4);
  // More than one step in each shard.
  await putExpiring(members[0], "k", 800);
  await members[0].put("k1", "stays");
  await world.scheduler.run(1_500);
  await putExpiring(members[0], "later", 1);
  await world.scheduler.run(1_500);
  for (const member of members) {
    const { commands, time } = member.node.statistics();
    deepEqual([commands?.expired_key, commands?.expire], [800, 5]);
    deepEqual([time.expiryBacklogCount, time.expiryLagMs], [0, 0]);
    member.kill();
  }
});

Deno.test("ExpiryMeter reports lag and backlog while nothing can commit", async () => {
  const world = simWorld();
  const [a, b] = await openMembers(world, ["a", "b"]);
  await putExpiring(a, "k", 7);
  await a.text("k0");
  b.kill();
  await world.scheduler.run(3_000);
  const { commands, time } = a.node.statistics();
  deepEqual(
    [commands?.expired_key, time.expiryBacklogCount, Math.round(time.expiryLagMs / 1_000)],
    [0, 7, 2],
  );
  a.kill();
});
