import { deepEqual, equal, notEqual, ok } from "node:assert/strict";
import { readIdentity } from "../../../../sharding/cluster/directory/identity.ts";
import { ShardMap } from "../../../../sharding/shard/model/shard_map.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { crashed, damageName, damages } from "../../../sim/disk/disk_damage.ts";
import {
  foundersOf,
  openMembers,
  type Power,
  SimMember,
  simWorld,
} from "../../../sharding/cluster/sim_members.ts";
import { TestCluster } from "../../../support/sharding/test_cluster.ts";
import { dataDirectory, TestNode } from "../../../support/sharding/test_node.ts";
import { compareWithMembers } from "../../../support/server/node_inspection.ts";

// Guarantee: CON-1
Deno.test("Node.open() makes a cluster of three, each of which takes writes and linearizable reads", async () => {
  await using cluster = await TestCluster.open();
  for (const writer of ["a", "b", "c"]) {
    await cluster.put(writer, "key", `from ${writer}`);
    for (const reader of ["a", "b", "c"]) {
      equal(await cluster.text(reader, "key"), `from ${writer}`);
    }
  }
  const [follower] = await cluster.followers();
  const { reads, forwarding, isLeader } = cluster.node(follower).statistics().cluster;
  equal(isLeader, false);
  equal(forwarding.forwardedCount, 1);
  equal(reads.askedCount, 3);
});

Deno.test("A closing leader hands its groups over, and writes go on", async () => {
  await using cluster = await TestCluster.open();
  const first = await cluster.leader();
  await cluster.put(first, "key", "before");
  const version = await cluster.put(first, "other", "before");
  await cluster.stop(first);
  const second = await cluster.leader();
  notEqual(second, first);
  equal(await cluster.text(second, "key"), "before");
  const later = await cluster.put(second, "key", "after");
  equal(later > version, true);
  await cluster.start(first);
  equal(await cluster.text(first, "key"), "after");
});

Deno.test("A batch through a follower keeps the order of each key", async () => {
  await using cluster = await TestCluster.open();
  const [follower] = await cluster.followers();
  const value = (text: string) => ({ bytes: new TextEncoder().encode(text), contentType: "" });
  const results = await cluster.database(follower).batch([
    { op: "set", key: "x", value: value("1") },
    { op: "get", key: "x" },
    { op: "set", key: "x", value: value("2") },
    { op: "set", key: "y", value: value("3") },
    { op: "get", key: "x" },
    { op: "get", key: "z" },
  ], cluster.soon);
  const texts = results.map((result) =>
    result.kind === "read" ? new TextDecoder().decode(result.result.value?.bytes) : result.kind
  );
  deepEqual(texts, ["write", "1", "write", "write", "2", ""]);
});

Deno.test("A watch on a follower hears what is written elsewhere", async () => {
  await using cluster = await TestCluster.open();
  const [follower] = await cluster.followers();
  const watch = cluster.database(follower).watch({
    range: {},
    withPrevious: false,
    owner: "test",
  });
  const version = await cluster.put(await cluster.leader(), "key", "value");
  const told = await watch.next();
  equal(told?.kind, "events");
  if (told?.kind === "events") deepEqual(told.events.map((event) => event.version), [version]);
  watch.close();
});

Deno.test("Replicas of one cluster come to the same state", async () => {
  await using cluster = await TestCluster.open();
  for (let count = 0; count < 50; count++) {
    await cluster.put(["a", "b", "c"][count % 3], `key ${count % 20}`, String(count));
  }
  const leader = cluster.node(await cluster.leader());
  const { comparedCount, differences } = await compareWithMembers(leader, cluster.soon);
  equal(comparedCount, 2);
  deepEqual(differences, []);
});

Deno.test("Damage on one disk of a cluster is mended while the calls that have met it wait", async () => {
  await using cluster = await TestCluster.open();
  await cluster.put("a", "key", "value");
  for (const name of ["a", "b", "c"]) {
    const writer = name === "a" ? "b" : "a";
    await cluster.node(name).flush();
    cluster.damage(name);
    // A deletion reads first, wherever the leader is.
    const command = { kind: "delete", key: "other" } as const;
    const [text, { outcome }] = await Promise.all([
      cluster.text(name, "key"),
      cluster.database(writer).run(command, cluster.soon),
    ]);
    deepEqual([name, text, outcome], [name, "value", "committed"]);
    const events = () => cluster.node(writer).cluster.events({ limit: 100 });
    while (!events().some(({ kind, node }) => kind === "damage" && node === name)) {
      await cluster.clock.sleep(5);
    }
  }
});

Deno.test("A folder keeps the shards that it was made with", async () => {
  await using test = await TestNode.open({}, { shardCount: 3, partition: { kind: "whole" } });
  const map = new ShardMap(3, { kind: "whole" });
  deepEqual(test.node.cluster.shardMap, map);
  test.layout = {};
  await test.restart();
  deepEqual(test.warnings, []);
  test.layout = { shardCount: 5 };
  await test.restart();
  deepEqual(test.warnings, ["shards_kept"]);
  deepEqual(test.node.cluster.shardMap, map);
  deepEqual(test.disk.list(`${dataDirectory}/groups`).length, 4, "and the meta group's folder");
});

Deno.test("A node with several shards opens again after a crash at any point of its first start", async () => {
  const random = new SeededRandom(1);
  const founders = foundersOf(["a"]);
  for (let lostAt = 1;; lostAt += 3) {
    const world = simWorld();
    const power: Power = { lostAt };
    const opening = SimMember.open(world, "a", undefined, { founders, shardCount: 3, power });
    await world.scheduler.run(1_000);
    if (power.left === undefined) {
      power.lostAt = undefined;
      const { node } = await opening;
      await world.scheduler.until(node.close());
      ok(lostAt > 20, `${lostAt} operations`);
      return;
    }
    const damage = damages[lostAt % damages.length];
    const image = crashed(power.left, { damage, random });
    const given = { founders, shardCount: 3 };
    const back = await world.scheduler.until(SimMember.open(world, "a", image, given));
    // The members table is written in the background.
    await world.scheduler.run(1_000);
    const view = await world.scheduler.until(back.node.cluster.view(back.soon));
    const label = `operation ${lostAt}, ${damageName(damage)}`;
    deepEqual(view.shards.map(({ leader }) => leader), ["a", "a", "a"], label);
    await world.scheduler.until(back.node.close());
  }
});

Deno.test("With spread leaders, each node leads as many shards, also one that comes late", async () => {
  const world = simWorld();
  const members = await openMembers(world, ["a", "b", "c"], 6);
  await members[0].run({ kind: "set", settings: { leaderLayout: "spread" } });
  const leaders = async ({ node, soon }: SimMember) =>
    (await world.scheduler.until(node.cluster.view(soon))).shards.map(({ leader }) => leader);
  await world.scheduler.run(20_000);
  deepEqual(await leaders(members[0]), ["a", "b", "c", "a", "b", "c"]);
  const joined = await world.scheduler.until(
    SimMember.open(world, "d", undefined, { join: foundersOf(["a"])[0].address }),
  );
  equal(readIdentity(joined.disk, dataDirectory)?.shardCount, 6);
  await world.scheduler.run(30_000);
  deepEqual(await leaders(joined), ["a", "b", "c", "d", "a", "b"]);
  for (const { node } of [joined, ...members]) await world.scheduler.until(node.close());
});

Deno.test("A rolling restart, a lost disk and an operator's orders cost several shards nothing", async () => {
  const world = simWorld();
  const { scheduler } = world;
  const founders = foundersOf(["a", "b", "c"]);
  const members = await openMembers(world, ["a", "b", "c"], 4);
  const keys = Array.from({ length: 20 }, (_, at) => `key${at}`);
  let round = 0;
  /** Writes all keys through one node, and reads them through all. */
  const check = async (label: string) => {
    round++;
    for (const key of keys) await members[round % 3].put(key, `${key} ${round}`);
    for (const member of members) {
      for (const key of keys) equal(await member.text(key), `${key} ${round}`, label);
    }
  };
  const leaders = async () => {
    const [{ node, soon }] = members;
    return (await scheduler.until(node.cluster.view(soon))).shards.map(({ leader }) => leader);
  };
  await check("new");
  await members[0].run({ kind: "set", settings: { leaderLayout: "spread" } });
  for (const [place, { name, node }] of members.entries()) {
    await scheduler.until(node.close());
    const image = members[place].kill();
    members[place] = await scheduler.until(SimMember.open(world, name, image, { founders }));
    await check(`${name} was restarted`);
  }
  members[1].kill();
  await scheduler.run(3_000);
  members[1] = await scheduler.until(SimMember.open(world, "b", undefined, { founders }));
  await scheduler.run(10_000);
  await check("b has lost its disk");
  deepEqual(await members[0].states(), ["1 a voter", "3 c voter", "4 b voter"]);
  await scheduler.run(20_000);
  deepEqual(await leaders(), ["a", "c", "b", "a"]);
  await members[0].run({ kind: "transfer", to: "c" });
  await scheduler.run(5_000);
  deepEqual(await leaders(), ["c", "c", "c", "c"]);
  await members[0].run({ kind: "failover", to: "a" });
  await scheduler.run(5_000);
  deepEqual(await leaders(), ["a", "a", "a", "a"]);
  await members[0].run({ kind: "drain", name: "a" });
  await scheduler.run(5_000);
  equal((await leaders()).includes("a"), false);
  await check("a is draining");
  for (const { node, fatal } of members) {
    deepEqual(fatal, []);
    await scheduler.until(node.close());
  }
});
