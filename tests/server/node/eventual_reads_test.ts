import { deepEqual, equal, ok } from "node:assert/strict";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import type { DiskImage } from "../../sim/disk/disk_image.ts";
import { keysIn, placedCluster } from "../../sharding/router/placed_cluster.ts";
import {
  foundersOf,
  openMembers,
  SimMember,
  type SimWorld,
  simWorld,
} from "../../sharding/cluster/sim_members.ts";

const founders = foundersOf(["a", "b", "c"]);

/** Returns what an eventual get and an eventual count of a key's range find, or their error codes. */
async function read(member: SimMember, key: string): Promise<(boolean | string)[]> {
  const { node: { database }, clock, scheduler } = member;
  const options = {
    deadlineMs: clock.monotonicMs() + 300,
    freshness: { kind: "eventual" },
  } as const;
  const reads = [
    database.get(key, options).then(({ value }) => value !== undefined),
    database.count({ start: key, end: `${key}~` }, options).then(({ count }) => count > 0),
  ];
  return await scheduler.until(
    Promise.all(
      reads.map((reading) =>
        reading.catch((error) => error instanceof ShardError ? error.code : Promise.reject(error))
      ),
    ),
  );
}

function restart(world: SimWorld, name: string, image: DiskImage): Promise<SimMember> {
  return world.scheduler.until(SimMember.open(world, name, image, { founders }));
}

for (const shardCount of [1, 4]) {
  Deno.test(`A node that restarts alone after a crash serves its old writes, with ${shardCount} shards`, async () => {
    const world = simWorld();
    const members = await openMembers(world, undefined, shardCount);
    for (const key of ["k1", "k2", "k3"]) await members[0].put(key, "1");
    await world.scheduler.run(2_000);
    const [image] = members.map((member) => member.kill());
    const alone = await restart(world, "a", image);
    for (const key of ["k1", "k2", "k3"]) {
      const [got, counted] = await read(alone, key);
      equal(got, true);
      // Only a leader can close one version in all shards.
      equal(counted, shardCount === 1 ? true : "no_leader");
    }
    equal((await read(alone, "never"))[0], false);
    alone.kill();
  });
}

Deno.test("A node that crashed right after a write refuses only the reads of that key", async () => {
  const world = simWorld();
  const members = await openMembers(world);
  await members[0].put("old", "1");
  await world.scheduler.run(2_000);
  await members[0].put("recent", "1");
  equal(await members[0].text("recent"), "1");
  const images = members.map((member) => member.kill());
  const alone = await restart(world, "a", images[0]);
  deepEqual(await read(alone, "recent"), ["no_leader", "no_leader"]);
  deepEqual(await read(alone, "old"), [true, true]);
  deepEqual(await read(alone, "never"), [false, false]);
  const second = await restart(world, "b", images[1]);
  await world.scheduler.run(5_000);
  second.kill();
  deepEqual(await read(alone, "recent"), [true, true]);
  alone.kill();
});

Deno.test("A node that joins never misses an older key, and needs no leader once it has caught up", async () => {
  const world = simWorld();
  const members = await openMembers(world);
  for (let at = 0; at < 20; at++) await members[0].put(`k${at}`, "1");
  const joined = await world.scheduler.until(
    SimMember.open(world, "d", undefined, { join: "a", diskLatencyMs: 20 }),
  );
  ok(!(await read(joined, "k19")).includes(false));
  await world.scheduler.run(3_000);
  for (const member of members) member.kill();
  await world.scheduler.run(3_000);
  deepEqual(await read(joined, "k19"), [true, true]);
  joined.kill();
});

Deno.test("A follower that never served a read serves eventual ones once the quorum is lost", async () => {
  const world = simWorld();
  const members = await openMembers(world);
  await members[0].put("k", "1");
  await world.scheduler.run(1_000);
  const [follower] = members.filter(({ node }) => !node.cluster.isDataLeader);
  for (const member of members) if (member !== follower) member.kill();
  await world.scheduler.run(3_000);
  deepEqual(await read(follower, "k"), [true, true]);
  follower.kill();
});

Deno.test("An idle group stores its commit index once", async () => {
  const world = simWorld();
  const members = await openMembers(world);
  await members[0].put("k", "1");
  await world.scheduler.run(5_000);
  const logs = () => members.map(({ node }) => node.statistics().log.syncCount);
  const before = logs();
  ok(before.every((count) => count > 0));
  await world.scheduler.run(10_000);
  deepEqual(logs(), before);
  for (const member of members) member.kill();
});

Deno.test("A wiped node that is sent a snapshot never misses an older key", async () => {
  const world = simWorld();
  const [a, b, c] = await openMembers(world);
  // More than the log keeps.
  for (let at = 0; at < 40; at++) await a.put(`k${at}`, "x".repeat(4_000));
  c.kill();
  await world.scheduler.run(3_000);
  const wiped = await world.scheduler.until(
    SimMember.open(world, "c", undefined, { founders, diskLatencyMs: 5 }),
  );
  let found: (boolean | string)[] = [];
  for (let count = 0; count < 100 && !found.includes(true); count++) {
    found = await read(wiped, "k39");
    ok(!found.includes(false));
  }
  deepEqual(found, [true, true]);
  for (const member of [a, b, wiped]) member.kill();
});

Deno.test("A node without shards that restarts alone does not report an empty range", async () => {
  await using cluster = await placedCluster();
  const [key] = keysIn(cluster, 0);
  await cluster.put(key, "1");
  await cluster.run(2_000);
  const [image] = cluster.names.map((name) => cluster.kill(name));
  await cluster.start([["a", image]], { isArchiving: false });
  await cluster.run(1_000);
  deepEqual(await read(cluster.member(), key), ["no_leader", "no_leader"]);
  cluster.kill("a");
});
