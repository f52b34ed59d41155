import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/mod.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/mod.ts";
import { Repair, type RepairConfig, type ReplicaHealth } from "../../../server/node/repair.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimMember } from "../../sharding/cluster/sim_members.ts";
import { ConflictingCluster } from "../../support/sharding/conflicting_cluster.ts";
import { keyOf, largestTable, openFilled, rot } from "./filled_members.ts";

const damage = new StorageError("corruption", "a block is not what was written");
const unread = new StorageError("io", "the disk could not read");
const sound: ReplicaHealth = { isSound: true, isApplying: true, appliedIndex: 10 };
const damaged: ReplicaHealth = { ...sound, isSound: false };
const stuck: ReplicaHealth = { ...damaged, isApplying: false };

/** Returns the repair of member 1 of a group that a test moves. */
function world({ voters = [1, 2, 3] }: { readonly voters?: number[] } = {}) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const calls: string[] = [];
  const it = {
    treeDamage: undefined as StorageError | undefined,
    /** Damaged blocks that the others can replace. */
    blockCount: 0,
    /** All bytes are as they were written. */
    isRight: false,
    /** The others, by their ids. One that is missing does not answer. */
    healths: new Map<number, ReplicaHealth>([[2, sound], [3, sound]]),
    /** Members whose raft snapshots meet damage. */
    rotten: new Set<number>(),
    leaderId: 2 as number | undefined,
    applyFailure: undefined as StorageError | undefined,
  };
  const group: RepairConfig["group"] = {
    groupId: 2,
    appliedIndex: 10,
    membership: { voters, votersOutgoing: [], learners: [], witnesses: [] },
    observe: () => () => {},
    get isLeader() {
      return it.leaderId === 1;
    },
    get role() {
      return it.leaderId === 1 ? "leader" as const : "follower" as const;
    },
    get leaderId() {
      return it.leaderId;
    },
    get applyFailure() {
      return it.applyFailure;
    },
    successors: () => voters.filter((nodeId) => nodeId !== 1),
    transfer: (target) => {
      calls.push(`transfer to ${target}`);
      it.leaderId = target;
      return Promise.resolve();
    },
    repair: (source) => {
      calls.push(`repair from ${source}`);
      if (it.rotten.has(source)) return Promise.reject(new ConsensusError("refused", "damaged"));
      it.treeDamage = undefined;
      return Promise.resolve();
    },
  };
  const repair = new Repair({
    nodeId: 1,
    clock,
    logger: silentLogger,
    treeDamage: () => it.treeDamage,
    scrub: () => Promise.resolve(),
    content: {
      start: () => {},
      stop: () => {},
      repair: (members) => {
        if (it.blockCount === 0 && !it.isRight) {
          return Promise.reject(new ConsensusError("unreachable", "planned"));
        }
        calls.push(`blocks from ${members}`);
        it.treeDamage = undefined;
        return Promise.resolve({ blockCount: it.blockCount, leftCount: 0, fetchedBytes: 1 });
      },
    },
    onChange: (what) => calls.push(`told: ${what}`),
    group,
    calls: {
      handle: () => {},
      atNode: <Answer>(nodeId: number) => {
        const health = it.healths.get(nodeId);
        return health === undefined
          ? Promise.reject(new ConsensusError("unreachable", "planned"))
          : Promise.resolve(health as Answer);
      },
    },
  });
  const meet = repair.met.bind(repair);
  repair.met = (error) => {
    const isHelped = meet(error);
    // The tree knows of all damage that reads have met, but not of blocks that the disk could not read.
    if (repair.damage !== undefined && error !== unread) it.treeDamage = damage;
    return isHelped;
  };
  repair.start();
  return Object.assign(it, { scheduler, clock, calls, repair });
}

Deno.test("Repair.met() has damage told once, and the replica fetched from a sound follower", async () => {
  const it = world();
  it.repair.met(damage);
  it.repair.met(damage);
  await it.scheduler.run(100);
  deepEqual(it.calls, [
    `told: ${damage.message}`,
    "repair from 3",
    "told: repaired: a full snapshot was fetched from node 3",
  ]);
  deepEqual(it.repair.counts, {
    damageCount: 1,
    repairedCount: 1,
    fetchedBytes: 0,
    isDamaged: false,
  });
  await it.repair.stop();
});

Deno.test("Repair has only the damaged blocks fetched if that is possible, also on a leader", async () => {
  for (const leaderId of [1, 2]) {
    const it = world();
    it.leaderId = leaderId;
    it.blockCount = 1;
    equal(await it.scheduler.until(it.repair.mend(damage, { deadlineMs: Infinity })), true);
    deepEqual(it.calls.slice(1), [
      `blocks from ${leaderId === 1 ? "2,3" : "3,2"}`,
      "told: repaired: its blocks were fetched",
    ]);
    await it.repair.stop();
  }
});

Deno.test("Repair looks by itself whether merges or applying have met damage", async () => {
  for (const part of ["treeDamage", "applyFailure"] as const) {
    const it = world();
    await it.scheduler.run(1_000);
    it[part] = damage;
    if (part === "treeDamage") equal(it.repair.counts.isDamaged, true, "before it looks");
    await it.scheduler.run(6_000);
    equal(it.calls[1], "repair from 3");
    await it.repair.stop();
  }
});

Deno.test("Repair counts damage as repaired once the tree knows of none", async () => {
  const it = world();
  it.healths.clear();
  it.repair.met(damage);
  await it.scheduler.run(100);
  it.treeDamage = undefined;
  await it.scheduler.run(3_000);
  equal(it.calls.at(-1), "told: repaired: no corruption remains");
  await it.repair.stop();
});

Deno.test("Repair fetches nothing if a merge has met bytes that are right again, also on a lone node", async () => {
  for (const voters of [[1, 2, 3], [1]]) {
    const it = world({ voters });
    it.leaderId = 1;
    it.treeDamage = damage;
    it.isRight = true;
    await it.scheduler.run(100);
    const asked = `blocks from ${voters.slice(1)}`;
    deepEqual(it.calls.slice(1), [asked, "told: repaired: no corruption remains"]);
    await it.repair.stop();
  }
});

Deno.test("Repair leaves alone what is no damage", async () => {
  const it = world();
  it.repair.met(new StorageError("disk_full", "no room"));
  it.repair.met(new Error("anything"));
  it.treeDamage = unread;
  await it.scheduler.run(20_000);
  deepEqual(it.calls, []);
  await it.repair.stop();
});

// Guarantee: DUR-5
Deno.test("Repair goes on with the next member where the first has damage too, or has applied less", async () => {
  const it = world({ voters: [1, 2, 3, 4, 5] });
  it.rotten.add(3);
  it.healths.set(4, damaged).set(5, { ...sound, appliedIndex: 9 });
  it.repair.met(damage);
  await it.scheduler.run(100);
  deepEqual(it.calls.slice(1, 3), ["repair from 3", "repair from 2"]);
  await it.repair.stop();
});

Deno.test("Repair tries again where no member can be reached", async () => {
  const it = world();
  it.healths.clear();
  it.repair.met(damage);
  await it.scheduler.run(5_000);
  deepEqual(it.calls, [`told: ${damage.message}`]);
  it.healths.set(3, sound);
  await it.scheduler.run(3_000);
  equal(it.repair.counts.repairedCount, 1);
  await it.repair.stop();
});

Deno.test("Repair makes a pause after a failure, however often the damage is met", async () => {
  const it = world();
  it.rotten.add(2).add(3);
  for (let count = 0; count < 100; count++) {
    it.repair.met(damage);
    await it.scheduler.run(50);
  }
  equal(it.calls.filter((call) => call === "repair from 3").length, 3);
  await it.repair.stop();
});

Deno.test("Repair has a leader hand over to a sound member first", async () => {
  const it = world();
  it.leaderId = 1;
  it.healths.set(2, damaged);
  it.repair.met(damage);
  await it.scheduler.run(100);
  deepEqual(it.calls.slice(1, 3), ["transfer to 3", "repair from 3"]);
  await it.repair.stop();
});

Deno.test("Repair has a leader lead on where nobody is sound, and its requests fail at once", async () => {
  const it = world();
  it.leaderId = 1;
  it.healths.set(2, damaged).set(3, stuck);
  equal(await it.scheduler.until(it.repair.mend(damage, { deadlineMs: Infinity })), false);
  equal(it.repair.met(damage), false);
  await it.scheduler.run(20_000);
  deepEqual(it.calls, [`told: ${damage.message}`]);
  await it.repair.stop();
});

Deno.test("Repair has a leader that applies nothing hand over to a damaged member that does", async () => {
  const it = world();
  it.leaderId = 1;
  it.applyFailure = damage;
  it.healths.set(2, stuck).set(3, damaged);
  await it.scheduler.run(100);
  deepEqual(it.calls.slice(1), ["transfer to 3"]);
  await it.repair.stop();
});

Deno.test("Repair only tells of damage where the node stands alone", async () => {
  const it = world({ voters: [1] });
  it.leaderId = 1;
  equal(await it.repair.mend(damage, { deadlineMs: Infinity }), false);
  await it.scheduler.run(10_000);
  deepEqual(it.calls, [`told: ${damage.message}`]);
  await it.repair.stop();
});

Deno.test("Repair.mend() resolves once the replica is fetched, and gives up at the deadline", async () => {
  const it = world();
  const { repair, scheduler, clock } = it;
  equal(await scheduler.until(repair.mend(damage, { deadlineMs: Infinity })), true);
  it.healths.clear();
  const deadlineMs = clock.monotonicMs() + 500;
  await rejects(scheduler.until(repair.mend(damage, { deadlineMs })), { code: "repairing" });
  const waiting = repair.mend(damage, { deadlineMs: Infinity });
  const stopping = repair.stop();
  await rejects(scheduler.until(waiting), { code: "repairing" });
  await scheduler.until(stopping);
});

Deno.test("Repair.mend() has a block that could not be read, read again before it counts as damage", async () => {
  const it = world();
  const { repair, scheduler } = it;
  const mend = () => scheduler.until(repair.mend(unread, { deadlineMs: Infinity }));
  equal(await mend(), true);
  equal(repair.damage, undefined);
  equal(await mend(), true);
  equal(repair.counts.repairedCount, 1);
  // The tree knows of no damage. Were it forgotten, the request would come back at once, again and again.
  equal(it.calls[1], "repair from 3");
  await repair.stop();
});

Deno.test("Repair.mend() fails no request for a block that cannot be read while other damage is repaired", async () => {
  const { repair, scheduler } = world();
  repair.met(damage);
  equal(await scheduler.until(repair.mend(unread, { deadlineMs: Infinity })), true);
  await repair.stop();
});

for (const what of ["a rotten block", "a table that its disk cannot read"]) {
  // Guarantee: DUR-5
  Deno.test(`A follower that meets ${what} while it applies is repaired, and its process goes on`, async () => {
    const { world, scheduler, leader, follower, third } = await openFilled();
    await scheduler.until(follower.node.close());
    const image = follower.kill();
    if (what === "a rotten block") rot(image, 0.5);
    const again = await scheduler.until(SimMember.open(world, follower.name, image));
    await scheduler.run(500);
    if (what !== "a rotten block") {
      again.disk.faults.add({
        kinds: ["read"],
        path: new RegExp(largestTable(image).path),
        times: Infinity,
      });
    }
    for (let at = 0; at < 200; at++) {
      const command = { kind: "delete", key: keyOf(at) } as const;
      await scheduler.until(leader.node.database.run(command, leader.soon));
    }
    await scheduler.run(10_000);
    deepEqual(again.fatal, []);
    const { progress, damage } = again.node.statistics();
    equal(progress.appliedIndex, leader.node.statistics().progress.appliedIndex);
    equal(damage.repairedCount, 1);
    for (const member of [leader, third, again]) member.kill();
  });
}

for (const isLeaderRotten of [false, true]) {
  const source = isLeaderRotten ? "a leader that has another one" : "a sound leader";
  Deno.test(`A follower with a rotten block is repaired beside ${source}`, async () => {
    const { scheduler, members, leader, follower } = await openFilled();
    rot(follower.disk.image, 0.3);
    if (isLeaderRotten) rot(leader.disk.image, 0.6);
    for (let at = 0; at < 200; at += 4) {
      equal((await follower.text(keyOf(at)))?.length, 1_000);
    }
    await scheduler.run(10_000);
    for (const member of members) {
      const { damageCount, repairedCount } = member.node.statistics().damage;
      equal(repairedCount, damageCount, member.name);
      member.kill();
    }
  });
}

for (const way of ["a repair", "a raft snapshot"]) {
  Deno.test(`A follower gets the lost writes of linked keys by ${way}`, async () => {
    const { world, scheduler, leader, follower, third } = await openFilled();
    const east = new ConflictingCluster(leader.node.database, () => leader.soon);
    const isRepair = way === "a repair";
    let image = isRepair ? undefined : follower.kill();
    await scheduler.until(east.link());
    // The node finds no link for the prefix, and declares that.
    await scheduler.run(15_000);
    const random = new SeededRandom(2);
    // They take most of the table.
    for (let at = 0; at < 60; at++) {
      await scheduler.until(east.arrive(keyOf(at), `x${random.bytes(10_000).toBase64()}`));
    }
    // More than the leader keeps of its log.
    for (let count = isRepair ? 0 : 60; count > 0; count--) {
      await leader.put("x", "x".repeat(12_000));
    }
    await scheduler.run(1_000);
    for (const { node } of isRepair ? [follower] : [leader, third]) {
      await scheduler.until(node.vacuum());
    }
    if (image === undefined) rot(image = follower.kill(), 0.7);
    await scheduler.run(5_000);
    const again = await scheduler.until(SimMember.open(world, follower.name, image));
    await scheduler.run(5_000);
    const there = new ConflictingCluster(again.node.database, () => again.soon);
    const wanted = await scheduler.until(east.conflicts());
    equal(wanted.length, 60);
    deepEqual(await scheduler.until(there.conflicts()), wanted);
    equal(again.node.statistics().damage.repairedCount, Number(isRepair));
    equal(again.node.statistics().group.installedCount, Number(!isRepair));
    deepEqual(again.fatal, []);
    for (const member of [leader, third, again]) member.kill();
  });
}

Deno.test("Damage in the same place on every member costs the damaged keys, and not the cluster", async () => {
  const { scheduler, members, leader } = await openFilled();
  for (const { disk } of members) rot(disk.image, 0.4);
  /** Reads all keys everywhere, and returns those that fail. */
  const readAll = async () => {
    const failed = new Set<string>();
    for (const { node, soon } of members) {
      for (let at = 0; at < 200; at++) {
        const read = node.database.get(keyOf(at), soon).then(() => {}, (error) => {
          equal(error.code, "storage_failed");
          failed.add(keyOf(at));
        });
        await scheduler.until(read);
      }
    }
    return failed;
  };
  await readAll();
  const { term } = leader.node.statistics().group;
  const failed = await readAll();
  ok(failed.size > 0 && failed.size < 100, `${failed.size} keys fail`);
  for (let at = 0; at < 200; at++) {
    if (!failed.has(keyOf(at))) await members[at % 3].put(keyOf(at), "later");
  }
  await scheduler.run(20_000);
  ok(leader.node.statistics().group.term <= term + 1, "nobody passes the leadership on");
  for (const member of members) {
    equal(member.node.cluster.damage === undefined, !member.node.statistics().damage.isDamaged);
    member.kill();
  }
});

Deno.test("Repair.isScrubbed() reads once for each occasion, when it may, and is false while there is damage", async () => {
  const it = world();
  const after = async (occasion: string, mayBegin: boolean) => {
    it.repair.isScrubbed(occasion, { mayBegin });
    await it.scheduler.run(1);
    return it.repair.isScrubbed(occasion, { mayBegin: false });
  };
  deepEqual(
    [await after("a", false), await after("a", true), await after("b", false)],
    [false, true, false],
  );
  it.treeDamage = damage;
  equal(it.repair.isScrubbed("a", { mayBegin: true }), false);
  await it.repair.stop();
});
