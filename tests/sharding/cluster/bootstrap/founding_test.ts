import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import { ConsensusError, PeerCallError } from "../../../../consensus/mod.ts";
import { JoinPatience } from "../../../../sharding/cluster/bootstrap/founding.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { crashed, type Damage } from "../../../sim/disk/disk_damage.ts";
import type { DiskImage } from "../../../sim/disk/disk_image.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { combinations, numbersTo, withShare } from "../../../support/share.ts";
import { FoundingWorld, joinedIdMin } from "../founding_fixture.ts";
import { foundersOf, openMembers, type Power, SimMember, simWorld } from "../sim_members.ts";

const names3 = ["a", "b", "c"];
const names5 = [...names3, "d", "e"];

/** So long that whoever can be in a cluster is in it. */
const settledMs = 60_000;
const killed: Damage = { bytes: "kept", names: "kept" };
const dropped: Damage = { bytes: "dropped", names: "dropped" };
const mixed: Damage = { bytes: "mixed", names: "subset" };

/** Starts everybody. */
function begun(names: readonly string[]): FoundingWorld {
  const world = new FoundingWorld(names);
  for (const name of names) world.start(name);
  return world;
}

/** One cluster, in which nobody has the place of a folder that is gone. */
function checkWorld(world: FoundingWorld, label: string): void {
  const identities = world.all().map(({ name, identity, failure }) => {
    ok(identity !== undefined, `${label}: ${name} is in no cluster: ${String(failure)}`);
    return identity;
  });
  equal(new Set(identities.map(({ clusterId }) => clusterId)).size, 1, `${label}: clusters`);
  const ids = identities.map(({ nodeId }) => nodeId);
  equal(new Set(ids).size, ids.length, `${label}: ids ${ids}`);
  for (const { nodeName, nodeId, nonce, isFounder } of identities) {
    for (const { founders, isFounder: doesKnow } of identities) {
      if (!doesKnow) continue;
      const place = founders.find(({ name }) => name === nodeName);
      const isOwn = place?.nonce === nonce && place.nodeId === nodeId;
      equal(
        isFounder,
        isOwn,
        `${label}: ${nodeName} is node ${nodeId} of ${JSON.stringify(place)}`,
      );
    }
  }
}

for (const names of [["a"], names3, names5]) {
  Deno.test(`${names.length} founders make one cluster, with ids in order of their names`, async () => {
    const world = begun(names.toReversed());
    await world.run(settledMs);
    checkWorld(world, "all well");
    deepEqual(
      world.all().map(({ name, identity }) => [name, identity?.nodeId, identity?.isFounder])
        .sort(),
      names.map((name, index) => [name, index + 1, true]),
    );
  });
}

for (const survivor of names3) {
  Deno.test(`Wiped founders say that ${survivor} holds the cluster and must keep its data`, async () => {
    const world = begun(names3);
    await world.run(1_000);
    world.hasQuorum = false;
    const wiped = names3.filter((name) => name !== survivor);
    for (const name of wiped) world.node(name).kill();
    const nodes = wiped.map((name) => world.restart(name, "wiped"));
    const joiner = world.start("d", undefined, { founders: "none", join: survivor });
    await world.run(12_000);
    for (const { waiting } of nodes) match(waiting, new RegExp(`^${survivor} already holds a`));
    for (const { waiting, identity } of [...nodes, joiner]) {
      equal(identity, undefined);
      match(waiting, /last copy.*recover-quorum/);
    }
  });
}

Deno.test("Founders wait for the one that is missing, however long", async () => {
  const world = new FoundingWorld(names3);
  world.start("a");
  world.start("b");
  await world.run(settledMs);
  deepEqual(world.all().map(({ identity }) => identity), [undefined, undefined]);
  world.start("c");
  await world.run(settledMs);
  checkWorld(world, "the last one came");
});

Deno.test("Founders make a cluster only with the same shards, and each keeps them", async () => {
  const world = new FoundingWorld(names3);
  const layout = { shardCount: 4, partition: { kind: "whole" } } as const;
  world.start("a", undefined, { layout });
  const other = world.start("b", undefined, { layout: { shardCount: 4 } });
  world.start("c", undefined, { layout });
  await world.run(settledMs);
  match(String(other.failure), /a is configured for 4 shards by whole, b for 4 shards by tag/);
  equal(world.node("a").identity, undefined, "it waits for the other one");
  other.kill();
  world.start("b", other.disk.image, { layout });
  await world.run(settledMs);
  checkWorld(world, "all agree");
  for (const { identity } of world.all()) {
    deepEqual([identity?.shardCount, identity?.partition], [4, { kind: "whole" }]);
  }
});

const endings = [killed, dropped, mixed, "wiped"] as const;

Deno.test(
  "A founder that crashes at any operation comes back to one cluster",
  withShare({ few: 12, sweep: Infinity }, async (share) => {
    // A founder's disk does up to 15 operations.
    const crashes = { after: endings, crashAt: numbersTo(15) };
    const cases = [
      ...combinations({ names: [names3], victim: names3, ...crashes }),
      ...combinations({ names: [names5], victim: ["a", "d"], ...crashes }),
    ];
    let crashCount = 0;
    for (const { names, victim, after, crashAt } of share.of(cases)) {
      const world = new FoundingWorld(names);
      for (const name of names) world.start(name, undefined, name === victim ? { crashAt } : {});
      await world.run(settledMs);
      if (world.node(victim).isDead) {
        crashCount++;
        world.restart(victim, after);
        await world.run(settledMs);
      }
      const what = `${victim} of ${names.length}, operation ${crashAt}, ${JSON.stringify(after)}`;
      checkWorld(world, what);
    }
    if (share.isWhole) ok(crashCount > cases.length / 2, `${crashCount} crashes`);
  }),
);

Deno.test(
  "A kill and then a loss of power at any operation leave one cluster",
  withShare({ few: 20, sweep: Infinity }, async (share) => {
    const crashes = { victim: names3, crashAt: numbersTo(15), againAt: [2, 4, 8, 40] };
    for (const { victim, crashAt, againAt } of share.of(combinations(crashes))) {
      const world = new FoundingWorld(names3);
      for (const name of names3) world.start(name, undefined, name === victim ? { crashAt } : {});
      await world.run(1_000);
      if (!world.node(victim).isDead) continue;
      world.start(victim, world.node(victim).disk.image.fork(), { crashAt: againAt });
      await world.run(settledMs);
      if (world.node(victim).isDead) world.restart(victim, dropped);
      await world.run(settledMs);
      checkWorld(world, `${victim}, operation ${crashAt}, then ${againAt}`);
    }
  }),
);

for (const victim of names3) {
  Deno.test(`A founder that loses its disk comes back as somebody new: ${victim}`, async () => {
    const world = begun(names3);
    await world.run(settledMs);
    const before = world.node(victim).identity;
    world.node(victim).kill();
    world.restart(victim, "wiped");
    await world.run(settledMs);
    checkWorld(world, victim);
    const { identity } = world.node(victim);
    equal(identity?.isFounder, false);
    equal(identity?.nodeId, joinedIdMin);
    equal(identity?.clusterId, before?.clusterId);
    world.node(victim).kill();
    world.restart(victim, killed);
    await world.run(settledMs);
    deepEqual(world.node(victim).identity, identity, "it stays who it is");
  });
}

Deno.test("A coordinator that loses its disk makes no second cluster, whoever has heard of the first", async () => {
  // The coordinator's disk goes so many milliseconds after the others have claimed.
  for (let afterMs = 140; afterMs < 180; afterMs++) {
    const world = begun(names3);
    await world.run(afterMs);
    world.node("a").kill();
    await world.run(afterMs % 7);
    world.restart("a", "wiped");
    await world.run(settledMs);
    checkWorld(world, `after ${afterMs} ms`);
  }
});

Deno.test("A node with another list of founders is refused, and the others wait", async () => {
  const world = new FoundingWorld(names3);
  world.start("a");
  const others = [...world.founders.slice(0, 2), { name: "c", address: "elsewhere" }];
  world.start("b", undefined, { founders: others });
  world.start("c");
  await world.run(settledMs);
  equal((world.node("b").failure as { code?: string } | undefined)?.code, "refused");
  equal(world.node("a").identity, undefined);
  world.start("b");
  await world.run(settledMs);
  checkWorld(world, "with the right list");
});

Deno.test("A node joins through any member, waits for one, and comes back as the same", async () => {
  const world = new FoundingWorld(names3);
  world.start("x", undefined, { founders: "none", join: "b" });
  await world.run(settledMs);
  equal(world.node("x").identity, undefined);
  for (const name of names3) world.start(name);
  await world.run(settledMs);
  checkWorld(world, "joined");
  equal(world.node("x").identity?.nodeId, joinedIdMin);
  const { image } = world.node("x").disk;
  world.node("x").kill();
  world.start("x", image.fork(), { founders: "none", join: "nobody" });
  await world.run(settledMs);
  equal(world.node("x").identity?.nodeId, joinedIdMin);
});

Deno.test("A node that is neither founder nor joins is a cluster by itself", async () => {
  const world = new FoundingWorld(names3);
  world.start("x", undefined, { founders: "none" });
  await world.run(1_000);
  const { identity } = world.node("x");
  deepEqual([identity?.nodeId, identity?.isFounder, identity?.founders.length], [1, true, 1]);
});

Deno.test("Founders join no cluster that has never heard of them, at a listed address", async () => {
  const world = new FoundingWorld(names3);
  const lone = world.start("a", undefined, { founders: "none" });
  world.start("b");
  world.start("c");
  await world.run(settledMs);
  deepEqual([world.node("b").identity, world.node("c").identity], [undefined, undefined]);
  // As with a restored folder that is started with the list.
  lone.kill();
  world.start("a", lone.disk.image.fork());
  await world.run(settledMs);
  checkWorld(world, "with the list");
});

const unwelcome = [
  {
    why: "under the name of a living member",
    given: { name: "b", address: "x" },
    want: /^Cannot join through a: A live member is already named b$/,
  },
  {
    why: "at the address of a living member",
    given: { name: "x", address: "x", advertised: "b" },
    want: /^Cannot join through a: b already uses the peer address b$/,
  },
];
for (const { why, given, want } of unwelcome) {
  Deno.test(`A node that would join ${why} is told so, and ends`, async () => {
    const world = simWorld();
    const members = await openMembers(world);
    const { name, ...way } = given;
    const joining = SimMember.open(world, name, undefined, { ...way, join: "a" });
    await rejects(world.scheduler.until(joining), { code: "refused", message: want });
    deepEqual(await members[0].states(), ["1 a voter", "2 b voter", "3 c voter"]);
    for (const member of members) await world.scheduler.until(member.node.close());
  });
}

Deno.test("No cluster is made of founders of which none holds data and votes", async () => {
  const world = new FoundingWorld(names3);
  for (const name of names3) world.start(name, undefined, { role: "witness" });
  await world.run(settledMs);
  match(String(world.node("a").failure), /none of a, b, c is a voting data node/);
  deepEqual(world.all().map(({ identity }) => identity), [undefined, undefined, undefined]);
});

Deno.test("A node that is to stop stops waiting", async () => {
  for (const given of [{}, { founders: "none", join: "b" }] as const) {
    const closing = new AbortController();
    const world = new FoundingWorld(names3);
    world.start("b", undefined, { ...given, closing: closing.signal });
    await world.run(1_000);
    closing.abort();
    await world.run(10_000);
    equal((world.node("b").failure as { code?: string } | undefined)?.code, "stopped");
  }
});

/** Founds a cluster of whole nodes, one of which loses power before an operation of its disk. */
async function foundThrough(
  victim: string,
  lostAt: number,
  after: Damage | "wiped",
): Promise<boolean> {
  const world = simWorld();
  const founders = foundersOf(names3);
  const power: Power = { lostAt };
  const members = new Map<string, SimMember>();
  const start = async (name: string, image?: DiskImage, given: { power?: Power } = {}) => {
    members.set(name, await SimMember.open(world, name, image, { founders, ...given }));
  };
  const starting = names3.map((name) => start(name, undefined, name === victim ? { power } : {}));
  await world.scheduler.run(5_000);
  // What comes later is no founding.
  power.lostAt = undefined;
  const { left } = power;
  if (left !== undefined) {
    const random = new SeededRandom(lostAt);
    members.delete(victim);
    const image = after === "wiped" ? undefined : crashed(left, { damage: after, random });
    starting[names3.indexOf(victim)] = start(victim, image);
  }
  await world.scheduler.until(Promise.all(starting));
  const label = `${victim}, operation ${lostAt}, ${JSON.stringify(after)}`;
  await members.get(victim)?.put("k", label);
  await world.scheduler.run(5_000);
  for (const name of names3) {
    const member = members.get(name);
    equal(await member?.text("k"), label);
    const states = await member?.states();
    deepEqual(
      [label, ...states?.map((state) => state.slice(2)).sort() ?? []],
      [label, ...names3.map((other) => `${other} voter`)],
    );
    deepEqual([label, member?.fatal.map(String)], [label, []]);
  }
  for (const { node } of members.values()) await world.scheduler.until(node.close());
  return left !== undefined;
}

Deno.test(
  "Whole nodes come to be a cluster though one crashes at any operation",
  withShare({ few: 6, sweep: 100 }, async (share) => {
    // The disk of such a node does up to 77 operations.
    const cases = combinations({ victim: names3, lostAt: numbersTo(77), after: endings });
    let crashCount = 0;
    for (const { victim, lostAt, after } of share.of(cases)) {
      if (await foundThrough(victim, lostAt, after)) crashCount++;
    }
    if (share.hasRun(100)) ok(crashCount > share.scaled(cases.length / 2), `${crashCount} crashes`);
  }),
);

const refused = new PeerCallError("refused", "A live member is already named n2");
const unreachable = new ConsensusError("unreachable", "Cannot reach it");

Deno.test("JoinPatience bears with refusals for a while, and ends with the reason", async () => {
  const scheduler = new Scheduler();
  const logged: string[] = [];
  const patience = new JoinPatience({
    clock: new SimClock(scheduler),
    logger: { log: (_level, event) => void logged.push(event) },
  });
  for (let count = 0; count < 60; count++) {
    patience.failed("a", unreachable);
    await scheduler.run(500);
  }
  for (let count = 0; count < 20; count++) {
    patience.failed("a", refused);
    await scheduler.run(500);
  }
  const want = /^Cannot join through a: A live member is already named n2$/;
  throws(() => patience.failed("a", refused), { code: "refused", message: want });
  deepEqual(logged, [...Array(6).fill("join_not_answered"), ...Array(2).fill("join_refused")]);
});
