import { deepEqual, equal, ok } from "node:assert/strict";
import { openMembers, SimMember, simWorld } from "../../cluster/sim_members.ts";
import { transaction } from "../../../support/sharding/entry_building.ts";

async function putExpiring(
  member: SimMember,
  prefix: string,
  count: number,
  sizeBytes = 1,
): Promise<void> {
  const value = {
    bytes: new Uint8Array(sizeBytes),
    contentType: "text/plain",
    ttlMicros: 1_000_000,
  };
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

Deno.test("ExpiryMeter reads only a few large values in one step", async () => {
  const world = simWorld();
  const a = await world.scheduler.until(
    SimMember.open(world, "a", undefined, { segmentSizeBytes: 1_048_576 }),
  );
  await putExpiring(a, "k", 12, 65_536);
  await world.scheduler.run(900);
  let counted = 0;
  for (let at = 0; at < 200 && counted < 12; at++) {
    await world.scheduler.run(5);
    const count = a.node.statistics().commands?.expired_key ?? 0;
    ok(count - counted <= 4, `${count - counted} values in one step`);
    counted = count;
  }
  equal(counted, 12);
  a.kill();
});
