import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { GroupChanges } from "../../../consensus/group/changes.ts";
import type { Role } from "../../../consensus/raft/types.ts";
import { StorageError } from "../../../storage/log/mod.ts";
import { TestCluster } from "../cluster_fixture.ts";
import { followerOf, groupOf, votersOf } from "./group_fixture.ts";

/** A leader with followers of which only node 3 may take over at once. */
function openLeader() {
  const transfers: number[] = [];
  const node = {
    role: "leader" as Role,
    leaderId: 1,
    commitIndex: 8,
    membership: { ...votersOf(1, 2, 3, 4, 5, 6), witnesses: [4] },
    transferTarget: undefined as number | undefined,
    list: [
      followerOf(2, { matchIndex: 5 }),
      followerOf(3, { matchIndex: 9, heardAtMs: 5_900 }),
      followerOf(4, { matchIndex: 20 }),
      followerOf(5, { matchIndex: 20, state: "probe" }),
      followerOf(6, { matchIndex: 20, isFull: true }),
    ],
    followers: () => node.list,
    transfer: (target: number) => void transfers.push(target),
  };
  const group = groupOf({ node, log: { syncLatency: { sustainedMs: 0 } } });
  group.isLeading = true;
  return { group, node, changes: new GroupChanges(group), transfers };
}

Deno.test("handOver() chooses the data voter with the longest log, and waits for it", async () => {
  const { node, changes, transfers } = openLeader();
  const handedOver = changes.handOver(100);
  Object.assign(node, { role: "follower", leaderId: 3 });
  changes.review();
  await handedOver;
  node.list = node.list.slice(2);
  await changes.handOver(100);
  deepEqual(transfers, [3]);
});

Deno.test("handOver() ends where the other one does not take over", async () => {
  const { changes, transfers } = openLeader();
  const handedOver = changes.handOver(100);
  changes.review();
  await handedOver;
  deepEqual(transfers, [3]);
});

Deno.test("a leader whose machine takes nothing hands over, again after a while", () => {
  const { node, changes, transfers } = openLeader();
  const sound = { applyFailure: undefined, appendingSinceMs: undefined };
  const sick = { ...sound, applyFailure: new StorageError("disk_full", "planned") };
  const damaged = { ...sound, applyFailure: new StorageError("corruption", "planned") };
  changes.handOverIfStuck(1_000, sound);
  // Its owner decides who is better off.
  changes.handOverIfStuck(1_000, damaged);
  changes.handOverIfStuck(1_000, sick);
  changes.handOverIfStuck(1_100, sick);
  changes.handOverIfStuck(1_400, sick);
  node.role = "follower";
  changes.handOverIfStuck(2_000, sick);
  deepEqual(transfers, [3, 3]);
});

Deno.test("a leader whose disk does not answer hands over", () => {
  const { changes, transfers } = openLeader();
  const health = { applyFailure: undefined, appendingSinceMs: 1_000 };
  changes.handOverIfStuck(5_900, health);
  deepEqual(transfers, []);
  changes.handOverIfStuck(6_000, health);
  deepEqual(transfers, [3]);
});

Deno.test("a transfer hands over while proposals wait, and none is lost or refused", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    const [target] = cluster.running.filter((node) => node !== leader);
    await cluster.propose("a");
    await cluster.settled();
    await leader.group.transfer(target.nodeId, cluster.deadline(leader));
    await cluster.until(() => target.group.isLeader, "the target leads");
    equal(await cluster.propose("b"), "2:b");
    ok(
      target.roles.some((role) => role.includes(`transfer from ${leader.nodeId}`)),
      target.roles.join(),
    );
    await rejects(leader.group.transfer(target.nodeId, cluster.deadline(leader)), {
      code: "not_leader",
    });
    deepEqual(await cluster.settled(), ["a", "b"]);
  }));

Deno.test("a transfer to a member that is gone is given up, and the leader goes on", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    const [target] = cluster.running.filter((node) => node !== leader);
    cluster.hub.isolate(`node${target.nodeId}`);
    await cluster.propose("a");
    const transfer = leader.group.transfer(target.nodeId, cluster.deadline(leader));
    const held = cluster.proposeTo(leader, "b");
    await rejects(transfer, { code: "refused" });
    equal(await held, "2:b");
    cluster.hub.heal();
    deepEqual(await cluster.settled(), ["a", "b"]);
  }));

Deno.test("a learner is added, catches up, becomes a voter, and the one before it goes", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    await Promise.all(["a", "b", "c"].map((text) => cluster.propose(text)));
    await cluster.start(4);
    const leader = await cluster.led();
    const { group } = leader;
    const none = { witnesses: [] };
    await group.changeMembership(
      { voters: [1, 2, 3], learners: [4], ...none },
      cluster.deadline(leader),
    );
    await cluster.settled();
    const gone = [1, 2, 3].find((nodeId) => nodeId !== leader.nodeId) ?? 0;
    const voters = [1, 2, 3, 4].filter((nodeId) => nodeId !== gone);
    await group.changeMembership({ voters, learners: [], ...none }, cluster.deadline(leader));
    deepEqual([group.membership.voters, group.membership.votersOutgoing], [voters, []]);
    await cluster.stop(gone);
    // Two of the three new ones are a majority.
    const other = voters.find((nodeId) => nodeId !== leader.nodeId && nodeId !== 4) ?? 0;
    await cluster.stop(other);
    equal(await cluster.propose("d"), "4:d");
    await cluster.start(other);
    deepEqual((await cluster.settled()).length, 4);
  }));

Deno.test("a change is refused with its reason, or at once where another is under way", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    const [follower] = cluster.running.filter((node) => node !== leader);
    const none = { learners: [], witnesses: [] };
    await rejects(
      leader.group.changeMembership({ voters: [], ...none }, cluster.deadline(leader)),
      {
        code: "refused",
      },
    );
    await rejects(
      follower.group.changeMembership({ voters: [1, 2], ...none }, cluster.deadline(follower)),
      { code: "not_leader" },
    );
    const first = leader.group.changeMembership(
      { voters: [1, 2, 3], learners: [9], witnesses: [] },
      cluster.deadline(leader),
    );
    await rejects(
      leader.group.changeMembership({ voters: [1, 2], ...none }, cluster.deadline(leader)),
      { code: "refused" },
    );
    await first;
  }));

Deno.test("a leader that removes itself leads until that is committed, then another does", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    await cluster.propose("a");
    await cluster.settled();
    const leader = await cluster.led();
    const voters = [1, 2, 3].filter((nodeId) => nodeId !== leader.nodeId);
    const changed = leader.group.changeMembership(
      { voters, learners: [], witnesses: [] },
      cluster.deadline(leader),
    );
    await changed.catch(({ code }) => equal(code, "outcome_unknown"));
    await cluster.until(
      () => cluster.leader !== undefined && cluster.leader !== leader,
      "another one leads",
    );
    equal(await cluster.propose("b"), "2:b");
    await cluster.stop(leader.nodeId);
    deepEqual(await cluster.settled(), ["a", "b"]);
  }));

Deno.test("a change whose leader is lost answers that its outcome is not known", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    cluster.hub.isolate(`node${leader.nodeId}`);
    const change = leader.group.changeMembership(
      { voters: [1, 2, 3], learners: [7], witnesses: [] },
      cluster.deadline(leader),
    );
    await rejects(change, { code: "outcome_unknown" });
    cluster.hub.heal();
  }));

Deno.test("observers hear of a membership when it comes into force and when it is committed", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    const leader = await cluster.led();
    const told: string[] = [];
    leader.group.observe({
      membershipChanged: ({ membership, isCommitted }) =>
        told.push(`${membership.learners} ${isCommitted}`),
    });
    await leader.group.changeMembership(
      { voters: [1, 2, 3], learners: [8], witnesses: [] },
      cluster.deadline(leader),
    );
    deepEqual(told, ["8 false", "8 true"]);
    ok(!leader.group.isChanging);
  }));

Deno.test("a lone voter grows to three members, survives its own loss, and shrinks to one again", () =>
  TestCluster.run({ count: 1 }, async (cluster) => {
    const none = { witnesses: [] };
    await Promise.all(["a", "b"].map((text) => cluster.propose(text)));
    const first = await cluster.led();
    await cluster.start(2);
    await cluster.start(3);
    const deadline = cluster.deadline(first);
    await first.group.changeMembership({ voters: [1], learners: [2, 3], ...none }, deadline);
    await cluster.settled();
    await first.group.changeMembership({ voters: [1, 2, 3], learners: [], ...none }, deadline);
    await cluster.propose("c");
    cluster.crash(1);
    await cluster.propose("d");
    await cluster.start(1);
    equal((await cluster.settled()).length, 4);
    const leader = await cluster.led();
    const [follower] = cluster.running.filter((node) => node !== leader);
    follower.machine.ownNote = 5;
    await cluster.until(() => leader.machine.notedLast.note === 5, "the leader knows");
    await leader.group.changeMembership(
      { voters: [leader.nodeId], learners: [], ...none },
      cluster.deadline(leader),
    );
    for (const nodeId of [1, 2, 3]) if (nodeId !== leader.nodeId) await cluster.stop(nodeId);
    equal(await cluster.propose("e"), "5:e");
    equal(leader.machine.notedLast.note, Infinity);
    await cluster.stop(leader.nodeId);
    await cluster.start(leader.nodeId);
    ok(leader.group.isLeader, "it leads at once, as it is alone");
    equal(await cluster.propose("f"), "6:f");
  }));

Deno.test("a leader whose disk does not answer is replaced within ten seconds, and nothing is lost", () =>
  TestCluster.run({ count: 3 }, async (cluster) => {
    await cluster.propose("a");
    const leader = await cluster.led();
    leader.syncMs = 60_000;
    const stuck = cluster.proposeTo(leader, "b", 120_000);
    await cluster.until(
      () => cluster.leader !== undefined && cluster.leader !== leader,
      "another leads",
    );
    await cluster.propose("c");
    leader.syncMs = 1;
    deepEqual(await stuck, "2:b");
    deepEqual(await cluster.settled(), ["a", "b", "c"]);
  }));

Deno.test("a member whose machine takes nothing does not keep the leadership it wins", async () => {
  for (let seed = 1; seed <= 6; seed++) {
    await TestCluster.run({ count: 3, seed }, async (cluster) => {
      await cluster.propose("a");
      const leader = await cluster.led();
      const [sick] = cluster.running.filter((node) => node !== leader);
      sick.machine.onAdmission = () => Promise.reject(new StorageError("disk_full", "planned"));
      await cluster.propose("b");
      await cluster.pass(100);
      cluster.crash(leader.nodeId);
      await cluster.start(leader.nodeId);
      await cluster.until(() => cluster.leader !== undefined, "a sound one leads", 5_000);
      deepEqual(cluster.leader === sick, false);
      await cluster.propose("c");
      sick.machine.onAdmission = () => undefined;
      deepEqual(await cluster.settled(), ["a", "b", "c"]);
    });
  }
});

Deno.test("commitSyncMs() discounts a disk that alone is slow", () => {
  const latencies = [[900, 800], [1, 900]].map((reported) => {
    const followers = () => reported.map((syncMs, at) => followerOf(at + 2, { syncMs }));
    const node = { membership: votersOf(1, 2, 3), followers };
    const group = groupOf({ node, log: { syncLatency: { lastMs: 700 } } });
    return new GroupChanges(group).commitSyncMs();
  });
  deepEqual(latencies, [800, 200]);
});
