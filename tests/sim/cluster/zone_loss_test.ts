import { deepEqual, equal, match, ok } from "node:assert/strict";
import { recoverQuorum } from "../../../server/node/lifecycle.ts";
import type { AdminCommand, MemberRole } from "../../../server/node/mod.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { isLongRun, withShare } from "../../support/share.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SimDisk } from "../disk/sim_disk.ts";
import { dataDirectory } from "../node/single_node.ts";
import { expectProgress, failurePointsAt, killZone, noticedMs } from "./lasting_faults.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import { SimMember } from "./sim_member.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** The default suite has time for one simulated cluster. */
const long = { ignore: !isLongRun };
const placed = { shardCount: 3, replicaCount: 3 };

interface Layout extends Partial<PlainLayout> {
  readonly founderCount?: number;
}

/** Opens a cluster with a member for each letter, which is its zone. A capital letter is a witness. */
async function open(letters: string, layout: Layout = {}): Promise<PlainCluster> {
  const { founderCount = letters.length, ...given } = layout;
  const roles = [...letters].map((letter): MemberRole => letter < "a" ? "witness" : "data");
  const cluster = new PlainCluster(1, {
    roles: roles.slice(0, founderCount),
    joining: roles.slice(founderCount),
    zones: [...letters.toLowerCase()],
    shardCount: 1,
    options: {},
    ...given,
  });
  await cluster.settle();
  if (layout.replicaCount === undefined) return cluster;
  ok((await run(cluster, { kind: "rebalance", replicaCount: layout.replicaCount })).isDone);
  await cluster.scheduler.run(10_000);
  return cluster;
}

function anyUp({ members }: PlainCluster): SimMember {
  return present(members.findLast(({ node }) => node?.cluster.holdsData));
}

function present<Value>(value: Value | undefined): Value {
  ok(value !== undefined);
  return value;
}

function run(cluster: PlainCluster, command: AdminCommand) {
  const member = anyUp(cluster);
  return cluster.scheduler.until(present(member.node).cluster.run(command, member.deadline(5_000)));
}

async function send(cluster: PlainCluster, path: string, body?: object, at = anyUp(cluster)) {
  const headers = { "content-type": "application/json" };
  const init = body && { method: "POST", headers, body: JSON.stringify(body) };
  const request = new Request(`http://localhost${path}`, init);
  const ask = async () => await (await present(at.door)(request)).json();
  return await cluster.scheduler.until(ask(), 10_000);
}

function nonVoters(cluster: PlainCluster): readonly string[] {
  return present(anyUp(cluster).node).cluster.nonVoters().meta;
}

function failurePoints(cluster: PlainCluster): Promise<string[] | undefined> {
  return cluster.scheduler.until(failurePointsAt(anyUp(cluster)), 5_000);
}

async function expectWrites(cluster: PlainCluster, fault: string): Promise<void> {
  await cluster.scheduler.run(noticedMs);
  await expectProgress(cluster, { fault, withinMs: 5_000 });
}

async function restart(cluster: PlainCluster, members: readonly SimMember[]): Promise<void> {
  for (const member of members) member.kill();
  for (const member of members) member.start();
  await cluster.scheduler.run(5_000);
}

async function expectReady(cluster: PlainCluster): Promise<void> {
  for (const member of cluster.members.filter(({ node }) => node !== undefined)) {
    deepEqual(await send(cluster, "/readyz/replicas", undefined, member), { ready: true });
  }
}

const tolerant: readonly [letters: string, layout: Layout, reserveCount: number][] = [
  ["aabc", placed, 1],
  ["aabc", {}, 1],
  ["aabc", { shardCount: 3 }, 1],
  ["abca", { founderCount: 3 }, 1],
  ["aabc", { founderCount: 1, ...placed }, 1],
  ["aaabc", placed, 2],
  ["aaabc", {}, 2],
  ["aabbcc", placed, 0],
  ["aaabbc", placed, 1],
  ["aaabbc", {}, 1],
  ["aabC", {}, 1],
  ["aabbC", {}, 0],
  ["aaabbC", { shardCount: 3 }, 1],
];

// Guarantee: AVL-1
Deno.test(
  "a cluster in three zones takes writes without any one of them",
  withShare({ few: 1, sweep: Infinity }, async (share) => {
    for (const [letters, layout, reserveCount] of share.of(tolerant)) {
      using cluster = await open(letters, layout);
      for (const zone of isLongRun ? "abc" : "a") {
        equal(nonVoters(cluster).length, reserveCount);
        const { cannotLose, problems } = await send(cluster, "/v1/overview");
        deepEqual([cannotLose, problems], [[], []]);
        await expectReady(cluster);
        const { members } = await send(cluster, "/v1/cluster");
        ok(members.every(({ state }: { state: string }) => /voter|witness/.test(state)));
        equal(members.filter(({ reserve }: { reserve?: true }) => reserve).length, reserveCount);
        killZone(cluster, zone);
        await expectWrites(cluster, `loss of zone ${zone}`);
        if (isLongRun) await restart(cluster, cluster.members.filter(({ isUp }) => !isUp));
      }
    }
  }),
);

Deno.test("a reserve takes the vote of a dead, drained or removed node", long, async () => {
  for (const layout of [{}, placed]) {
    using cluster = await open("aaabc", layout);
    const voterInA = () =>
      present(
        cluster.members.find(({ name, zone, isUp }) =>
          isUp && zone === "a" && !nonVoters(cluster).includes(name)
        ),
      );
    const dead = voterInA();
    dead.kill();
    await cluster.scheduler.run(5_000);
    ok(!nonVoters(cluster).includes(dead.name), "a restart changes no vote");
    await cluster.scheduler.run(10_000);
    const drained = voterInA();
    ok(nonVoters(cluster).includes(dead.name));
    await restart(cluster, [dead]);
    equal(voterInA(), drained, "a node that returns does not take its vote back");
    await run(cluster, { kind: "drain", name: drained.name });
    await cluster.scheduler.run(3_000);
    const removed = voterInA();
    ok(removed !== drained);
    await run(cluster, { kind: "undrain", name: drained.name });
    await cluster.scheduler.run(3_000);
    equal(voterInA(), removed);
    ok((await run(cluster, { kind: "remove", name: removed.name, isForced: false })).isDone);
    removed.kill();
    await cluster.scheduler.run(10_000);
    deepEqual([nonVoters(cluster).length, await failurePoints(cluster)], [1, []]);
    killZone(cluster, "b");
    await expectWrites(cluster, "loss of zone b");
  }
});

Deno.test("reserves stand in for a lost zone, and step back on its return", long, async () => {
  for (const letters of ["aabc", "aabC"]) {
    using cluster = await open(letters);
    const [, , b, c] = cluster.members;
    c.kill();
    await cluster.scheduler.run(15_000);
    deepEqual([nonVoters(cluster), await failurePoints(cluster)], [["n4"], ["zone a"]]);
    const { problems } = await send(cluster, "/v1/overview");
    deepEqual(problems.map(({ code }: { code: string }) => code), ["node_silent"]);
    b.kill();
    await expectWrites(cluster, "second failure");
    await restart(cluster, [b, c]);
    deepEqual(await failurePoints(cluster), []);
    await expectReady(cluster);
    killZone(cluster, "a");
    await expectWrites(cluster, "loss of zone a");
  }
});

Deno.test("reserves keep their votes while a chosen voter is down", long, async () => {
  using cluster = await open("aaabc");
  const [, , , b, c] = cluster.members;
  c.kill();
  await cluster.scheduler.run(15_000);
  b.kill();
  await restart(cluster, [c]);
  c.kill();
  await expectWrites(cluster, "loss of two nodes of five");
  await restart(cluster, [b, c]);
  deepEqual([nonVoters(cluster).length, await failurePoints(cluster)], [2, []]);
});

Deno.test("voters follow a changed zone label", long, async () => {
  using cluster = await open("aabc");
  const [, second] = cluster.members;
  for (const [zone, reserveCount] of [["d", 0], ["b", 1]] as const) {
    second.zone = zone;
    await restart(cluster, [second]);
    deepEqual([nonVoters(cluster).length, await failurePoints(cluster)], [reserveCount, []]);
  }
  killZone(cluster, "b");
  await expectWrites(cluster, "loss of zone b");
});

Deno.test("a full restart keeps the voters, also while the reserve stays down", long, async () => {
  using cluster = await open("aabc");
  const [name] = nonVoters(cluster);
  const reserve = present(cluster.members.find((member) => member.name === name));
  reserve.kill();
  await restart(cluster, cluster.members.filter((member) => member !== reserve));
  deepEqual([nonVoters(cluster), await failurePoints(cluster)], [[name], []]);
  await restart(cluster, cluster.members);
  deepEqual(nonVoters(cluster), [name]);
  await expectReady(cluster);
});

Deno.test("transfer and failover give a reserve a vote, and the leadership", long, async () => {
  for (const layout of [{}, { shardCount: 3 }, placed]) {
    using cluster = await open("aabc", layout);
    for (const kind of ["transfer", "failover", "transfer"] as const) {
      const [to] = nonVoters(cluster);
      const outcome = await run(cluster, { kind, to });
      ok(outcome.isDone, JSON.stringify(outcome));
      await cluster.scheduler.run(3_000);
      equal((await send(cluster, "/v1/cluster")).metaLeader, to);
      deepEqual([nonVoters(cluster).length, await failurePoints(cluster)], [1, []]);
    }
  }
});

Deno.test("recover-quorum makes a cluster of a reserve", long, async () => {
  using cluster = await open("aabc");
  const { scheduler, members } = cluster;
  const reserve = present(members.find(({ name }) => nonVoters(cluster).includes(name)));
  const value = { bytes: new Uint8Array([1]), contentType: "application/octet-stream" };
  const put = { kind: "put", key: "k", value } as const;
  await scheduler.until(present(reserve.node).database.run(put, reserve.deadline(1_000)));
  await scheduler.run(1_000);
  for (const member of members) member.kill();
  const clock = new SimClock(scheduler);
  const folder = { disk: new SimDisk(reserve.image), clock, logger: silentLogger, dataDirectory };
  await scheduler.until(
    recoverQuorum({ ...folder, random: new SeededRandom(1), isConfirmed: true }),
  );
  await restart(cluster, [reserve]);
  await expectWrites(cluster, "forced recovery");
  const { database } = present(reserve.node);
  const { values } = await scheduler.until(database.getMany(["k"], reserve.deadline(1_000)));
  ok(values[0]);
});

Deno.test("further threads neither vote nor count as nodes of their zone", long, async () => {
  using cluster = await open("aabc", placed);
  const { members } = cluster;
  for (const { name: machine, zone, world, address } of members.slice(2)) {
    const setting = { name: `${machine}.2`, machine, zone, join: () => address, rate: 1 };
    members.push(new SimMember(world, { ...setting, role: "data" }));
  }
  await restart(cluster, members.slice(4));
  await cluster.scheduler.run(15_000);
  equal(anyUp(cluster).node?.cluster.members().length, 6);
  deepEqual([nonVoters(cluster).length, await failurePoints(cluster)], [1, []]);
  killZone(cluster, "a");
  await expectWrites(cluster, "loss of zone a");
});

Deno.test("a replica that moves within a zone never gives the zone two votes", long, async () => {
  using cluster = await open("aabc", placed);
  const { members, scheduler } = cluster;
  const holderOf = async (shard: number): Promise<string> =>
    (await send(cluster, "/v1/shards")).shards[shard - 1].replicas[0].node;
  const inA = members.slice(0, 2).map(({ identity }) => identity.nodeId);
  for (const shard of [1, 2, 3]) {
    const from = await holderOf(shard);
    const to = from === "n1" ? "n2" : "n1";
    if (shard === 1) await run(cluster, { kind: "transfer", to: from });
    ok((await run(cluster, { kind: "move", shard, from, to })).isDone);
    for (let step = 0; step < 250; step++) {
      await scheduler.run(20);
      for (const { voters } of members.flatMap(({ node }) => shardProgress(node) ?? [])) {
        ok(!inA.every((nodeId) => voters.includes(nodeId)), `voters ${voters}`);
      }
    }
    deepEqual([await holderOf(shard), anyUp(cluster).node?.cluster.resharding], [to, undefined]);
  }
});

Deno.test("drain and remove warn of the failure points that they create", long, async () => {
  using cluster = await open("aabc", placed);
  const order = (verb: string, body: object) => send(cluster, `/v1/admin/cluster/${verb}`, body);
  const warningsOf = async (body: object) => (await order("preview", body)).warnings;
  equal(await warningsOf({ operation: "remove", name: "n1" }), undefined);
  equal(await warningsOf({ operation: "drain", name: "n1", shards: true }), undefined);
  equal(await warningsOf({ operation: "drain", name: "n3" }), undefined);
  deepEqual(await warningsOf({ operation: "remove", name: "n3" }), [
    "after removing n3, losing zone a would stop the meta group and shards 1, 2, 3",
  ]);
  deepEqual(await failurePoints(cluster), [], "a preview changes nothing");
  deepEqual((await order("drain", { name: "n3", shards: true })).warnings, [
    "after draining n3, losing zone a would stop shards 1, 2, 3",
  ]);
  await cluster.scheduler.run(10_000);
  deepEqual(await failurePoints(cluster), ["zone a"]);
  match((await send(cluster, "/v1/overview")).problems[0].detail, /zone a would stop shards/);
});

Deno.test(
  "remove counts on no reserve that is down, and warns of a lost majority",
  long,
  async () => {
    using cluster = await open("aaabc");
    const { members, scheduler } = cluster;
    const remove = async (verb: string, body: object): Promise<string[]> =>
      (await send(cluster, `/v1/admin/cluster/${verb}`, body)).warnings;
    const forced = { operation: "remove", name: "n4", force: true };
    equal((await remove("preview", forced)).length, 1, "zone a alone, while the reserves are up");
    const reserves = members.filter(({ name }) => nonVoters(cluster).includes(name));
    for (const reserve of reserves) reserve.kill();
    members[4].kill();
    await scheduler.run(noticedMs);
    match((await remove("preview", forced))[0], /^removing n4 .* no majority/);
    await restart(cluster, [members[4]]);
    const warned = (await remove("remove", { name: "n4" }))
      .map((text) => text.match(/losing (\w+ \w+)/)?.[1]);
    members[3].kill();
    await scheduler.run(noticedMs);
    deepEqual([warned.length, warned], [4, await failurePoints(cluster)]);
  },
);
