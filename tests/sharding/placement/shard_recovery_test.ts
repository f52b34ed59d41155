import { deepEqual, equal, match, notEqual, ok, rejects } from "node:assert/strict";
import type { AdminOutcome, MemberRole } from "../../../sharding/cluster/state/member.ts";
import { giveUp as runGiveUp } from "../../../sharding/placement/shard_recovery.ts";
import { PeerCallError } from "../../../consensus/mod.ts";
import { placedCluster } from "./placement_fixture.ts";
import { stepOf } from "../../../sharding/cluster/state/shards_state.ts";
import type { DiskImage } from "../../sim/disk/disk_image.ts";
import {
  ArchivedCluster,
  type ArchivedOptions,
  TestStore,
} from "../../server/backup/archive_fixture.ts";
import { putText, transaction } from "../../support/sharding/entry_building.ts";
import { all, keys, setAll, text, textsAt } from "../resharding/resharded_cluster.ts";
import {
  commit,
  eventsThrough,
  holdersOf,
  join,
  keysIn,
  restart,
  settle,
  settled,
  watchAt,
} from "../router/placed_cluster.ts";
import {
  buildUnique,
  checkClaims,
  expectAll,
  putUser,
} from "../../support/sharding/unique_users.ts";
import { fewOf, isSweep } from "../../support/share.ts";

const lost = ["d", "e"];

/** Opens five nodes. The letters name the nodes of shard 1 and of shard 2. All keys are "0". */
async function fiveNodes(
  { first = "cde", second = "abc", more = {}, ...options }: ArchivedOptions & {
    readonly first?: string;
    readonly second?: string;
    readonly more?: Readonly<Record<string, MemberRole>>;
  } = {},
): Promise<ArchivedCluster> {
  const cluster = ArchivedCluster.closed([..."abcde"], { shardCount: 2, ...options });
  const isArchiving = options.store !== undefined;
  await cluster.start(cluster.names.map((name) => [name, undefined]), { isArchiving });
  await cluster.run(1_500);
  await settle(cluster, { kind: "rebalance", replicaCount: first.length });
  for (const [shard, wanted] of [[1, first], [2, second]] as const) {
    for (const to of wanted) {
      const holders = holdersOf(cluster, shard);
      const from = holders.find((name) => !wanted.includes(name)) ?? "";
      if (!holders.includes(to)) await settle(cluster, { kind: "move", shard, from, to });
    }
  }
  for (const [name, role] of Object.entries(more)) await join(cluster, name, role);
  await cluster.run(6_000);
  await setAll(cluster, "0");
  await cluster.run(500);
  return cluster;
}

async function kill(cluster: ArchivedCluster, names = lost): Promise<[string, DiskImage][]> {
  const images = names.map((name): [string, DiskImage] => [name, cluster.kill(name)]);
  cluster.world.hub.heal();
  await cluster.run(3_000);
  return images;
}

/** Has some nodes get nothing of the lost ones any more. */
async function leaveBehind(cluster: ArchivedCluster, names: string, from = lost): Promise<void> {
  for (const name of names) for (const other of from) cluster.world.hub.cut(name, other);
  await cluster.run(4_000);
}

function giveUp(cluster: ArchivedCluster, names = lost, isDry = false): Promise<AdminOutcome> {
  return cluster.member().run({ kind: "give_up", names, isDry });
}

/** Returns the code of a refusal, or each recovered shard with the node that it goes on from. */
function told(outcome: AdminOutcome): string {
  if (!outcome.isDone) return outcome.code;
  equal(outcome.isChanging, undefined);
  return outcome.recoveries?.map(({ shard, from }) => `${shard} ${from}`).join() ?? "";
}

/** Checks that all shards have their replicas again, take writes, and can do without any one node. */
async function assertWhole(cluster: ArchivedCluster, replicaCount = 3): Promise<void> {
  await cluster.run(2_000);
  await settled(cluster);
  const { node, soon, scheduler } = cluster.member();
  await setAll(cluster, "new");
  for (const { state, replicas } of await scheduler.until(node.cluster.shards(soon))) {
    equal(state, "ok");
    equal(replicas.filter((copy) => "abcde".includes(copy.node)).length, replicaCount);
  }
  for (const name of [..."abc"].filter((name) => cluster.members.has(name))) {
    deepEqual(await textsAt(cluster, name), all("new"));
  }
  if (replicaCount < 3) return;
  cluster.kill("c");
  await cluster.run(3_000);
  await setAll(cluster, "last");
}

function recoveryEvents(cluster: ArchivedCluster, name = "a"): string[] {
  return cluster.member(name).node.cluster.events({ limit: 1_000 })
    .filter(({ kind }) => kind === "recovered").map(({ reason }) => reason);
}

Deno.test("giveUp() has a shard go on from its last copy, and gives it new replicas", async () => {
  await using cluster = await fiveNodes();
  await kill(cluster);
  await rejects(textsAt(cluster));
  equal(told(await giveUp(cluster, lost, true)), "1 c");
  await cluster.run(3_000);
  equal(cluster.member().node.cluster.members().length, 5);
  deepEqual(recoveryEvents(cluster), []);
  equal(told(await giveUp(cluster)), "1 c");
  deepEqual(await textsAt(cluster), all("0"));
  match(
    recoveryEvents(cluster).join(),
    /recovered: 1,shard 1 is recovered from the replica on c; its/,
  );
  equal(told(await giveUp(cluster)), "");
  equal(recoveryEvents(cluster).length, 2);
  await assertWhole(cluster);
});

Deno.test("giveUp() changes nothing if a node lives, is not named, or had the last copy", async () => {
  await using cluster = await fiveNodes({ first: "de", second: "ab" });
  equal(told(await giveUp(cluster, ["x"])), "unknown_member");
  for (const name of "abcde") equal(told(await giveUp(cluster, [name])), "alive");
  const images = await kill(cluster);
  equal(told(await giveUp(cluster, ["d"])), "member_missing");
  equal(told(await giveUp(cluster)), "no_copy");
  await cluster.start(images, { isArchiving: false });
  deepEqual(await textsAt(cluster), all("0"));
});

Deno.test("giveUp() is refused while all nodes hold all shards", async () => {
  await using cluster = await ArchivedCluster.open([..."abc"], { shardCount: 2 });
  await kill(cluster, ["c"]);
  equal(told(await giveUp(cluster, ["c"])), "not_placed");
});

Deno.test("giveUp() is refused if a member does not respond, or still reaches a lost one", async () => {
  const cluster = await placedCluster([[2, 3, 4], [1, 2, 3]]);
  const parts = { ...cluster.parts, dataGroups: [] };
  const run = () => runGiveUp(parts, { kind: "give_up", names: ["n4"] }, cluster.soon);
  cluster.channel.connected.delete(4);
  cluster.channel.answer = () => {
    throw new PeerCallError("not_implemented", "Cannot answer");
  };
  match(JSON.stringify(await run()), /member_missing.*n2 is unreachable/);
  cluster.channel.answer = () => ({ replicas: [], connectedIds: [4] });
  equal(told(await run()), "alive");
});

Deno.test("One replica is chosen for each order, and none by an earlier order", async () => {
  const cluster = await placedCluster([[2, 3, 4], [1, 2, 3]]);
  const order = (term: number, after = stepOf(cluster.machine.state.shards)) =>
    cluster.apply({ kind: "give_up", nodeIds: [4], after, groupIds: [2], term }).isDone;
  const heir = { nodeId: 2, membership: cluster.data.membership };
  const choose = (term: number) =>
    cluster.apply({ kind: "inherit", groupId: 2, term, heir, reason: "" }).isDone;
  deepEqual([order(50, 0), order(50), order(60)], [false, true, true]);
  deepEqual([choose(50), choose(60), choose(60)], [false, true, false]);
  deepEqual(cluster.machine.state.leaving, []);
});

Deno.test("The chosen replica takes over after a restart", async () => {
  await using cluster = await fiveNodes();
  await kill(cluster);
  const { node, soon } = cluster.member();
  node.cluster.run({ kind: "give_up", names: lost }, soon).catch(() => {});
  while (recoveryEvents(cluster).length < 2) await cluster.run(1);
  await restart(cluster, "c");
  deepEqual(await textsAt(cluster), all("0"));
});

Deno.test("giveUp() recovers a shard whose nodes were removed by force before", async () => {
  await using cluster = await fiveNodes();
  await kill(cluster);
  const refusal = await cluster.member().run({ kind: "remove", name: "d", isForced: false });
  match(JSON.stringify(refusal), /no majority in shard 1; see `give-up`/);
  for (const name of lost) {
    ok((await cluster.member().run({ kind: "remove", name, isForced: true })).isDone);
  }
  equal(told(await giveUp(cluster)), "1 c");
  await assertWhole(cluster);
});

for (const [ahead, behind] of ["bc", "cb"]) {
  Deno.test(`giveUp() takes the copy on ${ahead} if that on ${behind} is behind`, async () => {
    await using cluster = await fiveNodes({ first: "bcde", second: "abcd" });
    await leaveBehind(cluster, behind, [ahead, ...lost]);
    const [key] = keysIn(cluster, 0);
    await cluster.member("d").put(key, "1");
    // The one behind must not catch up, so the links heal later.
    for (const name of lost) cluster.kill(name);
    await cluster.run(3_000);
    cluster.world.hub.heal();
    await cluster.run(3_000);
    equal(told(await giveUp(cluster)), `1 ${ahead}`);
    equal(await cluster.member(behind).text(key), "1");
    await assertWhole(cluster);
  });
}

Deno.test("giveUp() keeps the writes that only a witness has", async () => {
  await using cluster = await fiveNodes({ more: { w: "witness" } });
  await leaveBehind(cluster, "c", ["w", ...lost]);
  const [key] = keysIn(cluster, 0);
  await cluster.member("d").put(key, "1");
  await kill(cluster);
  equal(told(await giveUp(cluster)), "1 c");
  equal(await cluster.member().text(key), "1");
  await assertWhole(cluster);
});

Deno.test("giveUp() has a shard go on from a learner, which does not stay a voter", async () => {
  await using cluster = await fiveNodes({ first: "de", second: "ab", more: { l: "learner" } });
  await kill(cluster);
  equal(told(await giveUp(cluster)), "1 l");
  deepEqual(await textsAt(cluster), all("0"));
  await cluster.run(10_000);
  await assertWhole(cluster, 2);
  await kill(cluster, ["l"]);
  await setAll(cluster, "last");
});

Deno.test("Nodes that were given up disturb nothing, though they have elected a leader", async () => {
  await using cluster = await fiveNodes();
  await leaveBehind(cluster, "c");
  const [key] = keysIn(cluster, 0);
  await cluster.member("d").put(key, "lost");
  const images = await kill(cluster);
  equal(told(await giveUp(cluster)), "1 c");
  for (const name of "abc") for (const other of lost) cluster.world.hub.cut(name, other);
  await cluster.start(images, { isArchiving: false });
  await cluster.run(5_000);
  const { node, soon, scheduler } = cluster.member("d");
  ok(lost.includes((await scheduler.until(node.cluster.shards(soon)))[0].leader ?? ""));
  await rejects(cluster.member("d").put(key, "never"));
  cluster.world.hub.heal();
  await restart(cluster, "c");
  await cluster.until(() => lost.every((name) => cluster.member(name).node.cluster.removal));
  deepEqual(await textsAt(cluster), all("0"));
  await kill(cluster);
  await assertWhole(cluster);
});

// The steps take some milliseconds, a look of the keeper and an election.
for (const afterMs of fewOf(2, [4, 7, 60, 210, 420, 1_100])) {
  Deno.test(`A recovery goes on if all nodes lose power after ${afterMs} ms`, async () => {
    await using cluster = await fiveNodes({ first: "bcde", second: "abcd" });
    await kill(cluster);
    const { node, soon } = cluster.member();
    node.cluster.run({ kind: "give_up", names: lost }, soon).catch(() => {});
    await cluster.run(afterMs);
    const images = [..."abc"].map((name) => [name, cluster.kill(name)] as const);
    await cluster.start(images, { isArchiving: false });
    await cluster.run(5_000);
    if (recoveryEvents(cluster).length === 0) ok((await giveUp(cluster)).isDone);
    deepEqual(await textsAt(cluster), all("0"));
    await assertWhole(cluster);
  });
}

Deno.test("A second order recovers a shard whose chosen copy is lost too", async () => {
  const more = { v: "witness", w: "witness" } as const;
  await using cluster = await fiveNodes({ first: "bcde", second: "abcd", more });
  await join(cluster, "f", "data");
  await join(cluster, "g", "data");
  await kill(cluster, ["w", ...lost]);
  const { node, soon } = cluster.member();
  node.cluster.run({ kind: "give_up", names: ["w", ...lost] }, soon).catch(() => {});
  await cluster.until(() => recoveryEvents(cluster).length === 2);
  const [, name] = /replica on (.)/.exec(recoveryEvents(cluster)[1]) ?? [];
  await kill(cluster, [name]);
  match(told(await giveUp(cluster, [name])), new RegExp(`^1 ${name === "b" ? "c" : "b"}`));
  deepEqual(await textsAt(cluster), all("0"));
  await setAll(cluster, "1");
});

for (const afterMs of fewOf(1, [20, 230, 420, 900])) {
  for (const kind of ["move", "split"] as const) {
    Deno.test(`giveUp() recovers a shard ${afterMs} ms into a ${kind}`, async () => {
      await using cluster = await fiveNodes();
      ok((await cluster.member().run({ kind, shard: 1, from: "c", to: "a" })).isDone);
      await cluster.run(afterMs);
      await kill(cluster);
      const outcome = await giveUp(cluster);
      ok(outcome.isDone, JSON.stringify(outcome));
      deepEqual(await textsAt(cluster), all("0"));
      await assertWhole(cluster);
    });
  }
}

for (const [role, home] of [["home", 0], ["other shard", 1]] as const) {
  for (const afterMs of fewOf(1, [2, 6, 10, 14])) {
    Deno.test(`No lock stays if the ${role} of a transaction loses all after ${afterMs} ms`, async () => {
      await using cluster = await fiveNodes();
      await cluster.member().run({ kind: "transfer", to: "d" });
      const pair = [keysIn(cluster, home)[0], keysIn(cluster, 1 - home)[0]];
      const mutations = pair.map((key) => ({ op: "set" as const, key, value: text("1") }));
      const { node, soon } = cluster.member();
      node.database.run(transaction({ mutations }), soon).catch(() => {});
      await cluster.run(afterMs);
      for (const other of lost) cluster.world.hub.cut("c", other);
      await cluster.run(50);
      await kill(cluster);
      equal(told(await giveUp(cluster)), "1 c");
      equal((await textsAt(cluster)).length, keys.length);
      await assertWhole(cluster);
    });
  }
}

Deno.test("A watch goes on over a recovery, and versions rise above the lost ones", async () => {
  await using cluster = await fiveNodes();
  const watch = await watchAt(cluster, "a");
  await leaveBehind(cluster, "c");
  const [key] = keysIn(cluster, 0);
  const gone = await commit(cluster, putText(key, "lost"));
  equal((await eventsThrough(cluster, watch, gone)).length, 1);
  await kill(cluster);
  equal(told(await giveUp(cluster)), "1 c");
  equal(await cluster.member().text(key), "0");
  const version = await commit(cluster, putText(key, "1"));
  ok(version > gone);
  deepEqual((await eventsThrough(cluster, watch, version)).map((one) => one.version), [version]);
  watch.close();
});

Deno.test("An archive that has a lost write begins another past", async () => {
  await using cluster = await fiveNodes({ store: new TestStore() });
  await cluster.shipping();
  const { past } = cluster.state();
  await leaveBehind(cluster, "c");
  const [key] = keysIn(cluster, 0);
  const gone = await cluster.put(key, "lost");
  await cluster.run(30_000);
  ok((await cluster.store.writes(past)).includes(gone));
  await kill(cluster);
  equal(told(await giveUp(cluster)), "1 c");
  const early = await cluster.put(key, "1");
  await cluster.until(() => cluster.events().includes("commits_lost"));
  const late = await cluster.put(key, "2");
  await cluster.run(15_000);
  notEqual(cluster.state().past, past);
  deepEqual(cluster.events(), ["commits_lost"]);
  ok(!(await cluster.store.writes(past)).includes(early));
  ok((await cluster.store.writes(cluster.state().past)).includes(late));
});

Deno.test("giveUp() revalidates a unique index", {
  ignore: !isSweep,
}, async () => {
  await using cluster = await fiveNodes();
  await buildUnique(cluster);
  await leaveBehind(cluster, "c");
  const names = keys.filter((name) =>
    cluster.member().node.cluster.shardMap.shardOf(`u/${name}`) === 1
  );
  await cluster.member().run({ kind: "transfer", to: "a" });
  for (const name of names) await commit(cluster, putUser(name, name));
  await kill(cluster);
  ok((await giveUp(cluster)).isDone);
  await expectAll(cluster, names.map((name) => [putUser("copy", name), `u/${name}`]));
  await settled(cluster);
  await checkClaims(cluster);
  match(JSON.stringify(await giveUp(cluster, lost, true)), /"phase":"done".*: valid/);
});
