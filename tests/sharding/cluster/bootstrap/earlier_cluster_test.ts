import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { BootstrapChecks } from "../../../../sharding/cluster/bootstrap/earlier_cluster.ts";
import { askMembers } from "../../../../sharding/cluster/bootstrap/members_question.ts";
import {
  loneIdentity,
  readIdentity,
  writeIdentity,
} from "../../../../sharding/cluster/directory/identity.ts";
import { plainLayout } from "../../../../sharding/cluster/state/shard_layout.ts";
import { ArchiveError, type ObjectStore, putTimelineRecord } from "../../../../storage/mod.ts";
import { PlainCluster } from "../../../sim/cluster/plain_cluster.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { SortedStore } from "../../../sim/week/sorted_store.ts";
import { channelOver } from "../../../consensus/memory_transport.ts";
import { FoundingWorld } from "../founding_fixture.ts";

const names = ["a", "b", "c"];
const [oldId, newerId] = ["1".repeat(32), "2".repeat(32)];

function begun(bootstrap: BootstrapChecks, started = names): FoundingWorld {
  const world = new FoundingWorld(names);
  for (const name of started) world.start(name, undefined, { bootstrap });
  return world;
}

async function memberCount(world: FoundingWorld, afterMs = 12_000): Promise<number> {
  await world.run(afterMs);
  deepEqual(world.all().flatMap(({ failure }) => failure ?? []), []);
  return world.all().filter(({ identity }) => identity !== undefined).length;
}

/** A member of the old cluster contacts a founder once, and is then stopped. */
async function contact(world: FoundingWorld, name: string): Promise<void> {
  await world.run(2_000);
  const clock = new SimClock(world.scheduler);
  const channel = channelOver(world.hub.transport("d"), clock);
  await channel.start();
  const question = { clusterId: oldId, peerAddress: "d" };
  const deadlineMs = clock.monotonicMs() + 1_000;
  await world.scheduler.until(askMembers(channel, name, { question, deadlineMs }));
  await channel.close();
}

async function archivesOf(
  ...clusterIds: string[]
): Promise<{ target: string; store: ObjectStore }[]> {
  const store = new SortedStore();
  for (const [beganAt, clusterId] of clusterIds.entries()) {
    await putTimelineRecord(store, {
      name: `timeline${beganAt}`,
      beganAt,
      clusterId,
      reason: "first",
    });
  }
  return [{ target: "s3://backup", store }];
}

Deno.test("Founders wait once a member has contacted any of them, even after its claim", async () => {
  for (const waitMs of [0, 5_000]) {
    for (const name of ["a", "b"]) {
      const world = begun({ waitMs }, ["a", "b"]);
      await contact(world, name);
      await world.run(500);
      world.start("c");
      equal(await memberCount(world), 0);
      match(world.node(name).waiting, new RegExp(`recover-quorum.*--replace-cluster ${oldId}`));
    }
  }
});

Deno.test("Founders replace only the cluster that the operator names", async () => {
  for (const [id, count] of [[oldId, 3], ["any", 3], [newerId, 0]] as const) {
    const world = begun({ waitMs: 5_000, replacedIds: [id] });
    await contact(world, "b");
    equal(await memberCount(world), count);
    equal(
      await memberCount(begun({ archives: await archivesOf(oldId), replacedIds: [id] })),
      count,
    );
  }
  // The setting was left in place, and the replacement has lost its disks too.
  const world = begun({ archives: await archivesOf(oldId, newerId), replacedIds: [oldId] });
  equal(await memberCount(world), 0);
  match(world.node("c").waiting, new RegExp(`ankylo restore.*--replace-cluster ${newerId}`));
});

const fail = (): Promise<never> =>
  Promise.reject(new ArchiveError("store_unavailable", "it is down"));
const hang = (): Promise<never> => new Promise(() => {});

/** The ways to create a cluster: three initial members, and a single node. */
const shapes = [
  { started: names, founders: undefined },
  { started: ["a"], founders: "none" },
] as const;

function begunAs({ started, founders }: typeof shapes[number], bootstrap: BootstrapChecks) {
  const world = new FoundingWorld(names);
  for (const name of started) world.start(name, undefined, { founders, bootstrap });
  return world;
}

// Guarantee: AVL-6
Deno.test("Empty nodes wait for an unreadable archive, name the error, and then obey it", async () => {
  for (const shape of shapes) {
    for (const clusterIds of [[], [oldId]]) {
      const archives = [...await archivesOf(), ...await archivesOf(...clusterIds)];
      const { store, store: { list } } = archives[1];
      store.list = fail;
      const world = begunAs(shape, { archives });
      equal(await memberCount(world, 60_000), 0);
      match(world.node("a").waiting, /s3:..backup.*it is down.*--first-start/);
      store.list = list;
      equal(await memberCount(world, 3_000), clusterIds.length === 0 ? shape.started.length : 0);
    }
  }
});

Deno.test("A first start passes an unreadable archive, but no earlier cluster", async () => {
  for (const shape of shapes) {
    for (const list of [fail, hang]) {
      const archives = await archivesOf();
      archives[0].store.list = list;
      equal(await memberCount(begunAs(shape, { archives }), 30_000), 0);
      const world = begunAs(shape, { archives, isFirstStart: true });
      equal(await memberCount(world), shape.started.length);
    }
    const archives = await archivesOf(oldId);
    equal(await memberCount(begunAs(shape, { archives, isFirstStart: true })), 0);
    const world = begunAs(shape, { waitMs: 5_000, isFirstStart: true });
    await contact(world, "a");
    equal(await memberCount(world), 0);
    match(world.node("a").waiting, /--join d/);
  }
});

Deno.test("A timeline without a readable record holds empty nodes too", async () => {
  const timeline = "20260101T000000-11111111";
  const segment = `${timeline}/log/0-20260101T000001.000000.sst`;
  for (const name of [segment, `past/${timeline}.json`]) {
    const archives = await archivesOf();
    await archives[0].store.put(name, new Uint8Array(9));
    for (const shape of shapes) {
      const world = begunAs(shape, { archives, isFirstStart: true, replacedIds: [oldId] });
      equal(await memberCount(world), 0);
      match(world.node("a").waiting, new RegExp(`${timeline}.*--replace-cluster any`));
    }
  }
});

Deno.test("A newer timeline of a replaced cluster does not hide its replacement", async () => {
  const archives = await archivesOf(oldId, newerId, oldId);
  const world = begunAs(shapes[1], { archives, replacedIds: [oldId] });
  equal(await memberCount(world), 0);
  match(world.node("a").waiting, new RegExp(`--replace-cluster ${newerId}`));
});

Deno.test("A waiting single node stores nothing, also across a crash, and stops on request", async () => {
  const world = new FoundingWorld(names);
  const closing = new AbortController();
  const bootstrap = { archives: await archivesOf(oldId) };
  const first = world.start("a", undefined, { founders: "none", bootstrap });
  equal(await memberCount(world), 0);
  deepEqual(first.disk.list("/data"), []);
  first.kill();
  world.start("a", first.disk.image.fork(), {
    founders: "none",
    bootstrap,
    closing: closing.signal,
  });
  equal(await memberCount(world), 0);
  closing.abort();
  await world.run(1_000);
  match(String(world.node("a").failure), /stopping/);
});

Deno.test("A waiting node never overwrites the identity of a volume that returns", async () => {
  const identity = loneIdentity("a", { clusterId: oldId, nonce: oldId, layout: plainLayout });
  for (const shape of shapes) {
    const world = begunAs(shape, { waitMs: 5_000 });
    const { disk } = world.node("a");
    await world.run(1_000);
    await world.scheduler.until(writeIdentity(disk, "/data", identity));
    await world.run(10_000);
    match(String(world.node("a").failure), /data appeared/);
    deepEqual(readIdentity(disk, "/data"), identity);
  }
});

Deno.test("An archive that has shown a cluster holds founders, whatever fails before or after", async () => {
  const archives = [...await archivesOf(), ...await archivesOf(oldId)];
  const [{ store: silent }, { store }] = archives;
  const { list } = store;
  [silent.list, store.list, store.get] = [hang, fail, fail];
  const world = begun({ archives, isFirstStart: true }, ["a", "b"]);
  await world.run(12_000);
  store.list = list;
  await world.run(3_000);
  store.list = fail;
  world.start("c");
  equal(await memberCount(world), 0);
  match(world.node("a").waiting, /holds timeline timeline0.*--replace-cluster any/);
});

Deno.test("A founder that lost its disk rejoins despite the archive, without the wait", async () => {
  const world = begun({});
  equal(await memberCount(world), 3);
  world.node("a").kill();
  world.start("a", undefined, { bootstrap: { waitMs: 60_000, archives: await archivesOf(oldId) } });
  equal(await memberCount(world), 3);
  equal(world.node("a").identity?.clusterId, world.node("b").identity?.clusterId);
});

for (const [founderCount, hasQuorum] of [[3, false], [1, true]] as const) {
  // Guarantee: AVL-6
  Deno.test(`All founders lose their disks, and ${hasQuorum ? "rejoin" : "wait for"} the later members`, async () => {
    using cluster = new PlainCluster(1, {
      roles: Array(founderCount).fill("data"),
      joining: ["data", "data"],
      shardCount: 1,
      options: {},
      isHeadless: true,
      bootstrap: { waitMs: 5_000 },
    });
    await cluster.settle();
    const founders = cluster.members.slice(0, founderCount);
    for (const founder of founders) founder.kill();
    await cluster.scheduler.run(hasQuorum ? 10_000 : 0);
    for (const founder of founders) {
      founder.replaceDisk();
      founder.start();
    }
    await cluster.scheduler.run(20_000);
    ok(founders.every(({ node }) => (node !== undefined) === hasQuorum));
    if (!hasQuorum) return;
    // The last member now has a quorum only with the founder.
    cluster.members[1].kill();
    await cluster.write(cluster.members[2], 15_000);
  });
}
