import { deepEqual, equal, ok } from "node:assert/strict";
import type { MembershipTarget, NodeId } from "../../../consensus/raft/types.ts";
import { RaftCluster } from "./raft_cluster.ts";
import { membership } from "./raft_fixture.ts";

function target(voters: NodeId[], learners: NodeId[] = []): MembershipTarget {
  return { voters, learners, witnesses: [] };
}

// The three schedules of the fault that was found in 2015: two leaders, each with a change that the other
// does not know of, whose majorities share nobody.
const schedules = [
  { name: "one is added, one removed", first: [1, 2, 3, 4, 5], second: [1, 2, 3] },
  { name: "two are added", first: [1, 2, 3, 4, 5], second: [1, 2, 3, 4, 6] },
  { name: "two are removed", first: [1, 2, 3], second: [2, 3, 4] },
];

for (const { name, first, second } of schedules) {
  Deno.test(`no two leaders come from changes that pass each other: ${name}`, () => {
    const cluster = new RaftCluster({ membership: membership([1, 2, 3, 4]), others: [5, 6] });
    cluster.elect(1);
    // Leader 1 appends its change and reaches nobody of the others that are voters.
    for (const id of [2, 3, 4, 6]) cluster.cutPair(1, id);
    ok("index" in cluster.node(1).changeMembership(target(first), cluster.nowMs));
    cluster.pump(1);
    cluster.settle();
    // Leader 2 of a newer term may not change anything before it has committed an entry of its own.
    cluster.pass(200);
    cluster.node(2).campaign(cluster.nowMs, { isForced: false });
    cluster.pump(2);
    for (let count = 0; count < 4; count++) cluster.deliver();
    equal(cluster.node(2).role, "leader");
    const outcome = cluster.node(2).changeMembership(target(second), cluster.nowMs);
    ok("refused" in outcome, "before its own entry is committed");
    cluster.settle();
    ok(cluster.node(2).isReadyToLead);
    ok("index" in cluster.node(2).changeMembership(target(second), cluster.nowMs));
    cluster.pump(2);
    cluster.settle();
    equal(cluster.node(2).isChanging, false);
    // And leader 1 cannot come back: a majority has a newer entry.
    cluster.isolate(2);
    for (const id of [3, 4, 5, 6]) cluster.cut.delete(`1>${id}`);
    for (const id of [3, 4, 5, 6]) cluster.cut.delete(`${id}>1`);
    cluster.node(1).stepDown(cluster.nowMs, "asked to");
    cluster.run(1_000);
    ok(cluster.node(1).role !== "leader" || cluster.node(1).termOf(5) !== 1);
    cluster.heal();
    cluster.run(1_000);
    deepEqual(cluster.leader?.membership.voters, second);
  });
}

Deno.test("changeMembership() allows one change at a time", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]), others: [4] });
  cluster.elect(1);
  const { nowMs } = cluster;
  ok("index" in cluster.node(1).changeMembership(target([1, 2, 3], [4]), nowMs));
  const again = cluster.node(1).changeMembership(target([1, 2]), nowMs);
  ok("refused" in again);
  cluster.settle();
  ok("index" in cluster.node(1).changeMembership(target([1, 2]), nowMs));
  cluster.settle();
  deepEqual(cluster.node(1).membership, membership([1, 2]));
});

Deno.test("changeMembership() counts from when it is appended, on followers too", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]), others: [4] });
  cluster.elect(1);
  cluster.node(1).changeMembership(target([1, 2, 3, 4]), cluster.nowMs);
  cluster.pump(1);
  deepEqual(cluster.node(1).membership.votersOutgoing, [1, 2, 3]);
  cluster.deliver({ pair: "1>2" });
  deepEqual(cluster.node(2).membership.votersOutgoing, [1, 2, 3]);
  equal(cluster.node(2).isChanging, true);
});

Deno.test("continueChange() leaves the change to the next leader during a transfer", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]), others: [4] });
  cluster.elect(1);
  cluster.node(1).changeMembership(target([1, 2, 4]), cluster.nowMs);
  cluster.pump(1);
  cluster.deliver({ pair: "1>2" });
  equal(cluster.node(1).transfer(2, cluster.nowMs), undefined);
  cluster.settle();
  cluster.run(500);
  deepEqual(cluster.leader?.membership, membership([1, 2, 4]));
  equal(cluster.leader?.isChanging, false);
});

Deno.test("a leader that crashes between both steps leaves a group that finishes them", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]), others: [4, 5] });
  cluster.elect(1);
  cluster.node(1).changeMembership(target([3, 4, 5]), cluster.nowMs);
  cluster.pump(1);
  cluster.deliver();
  cluster.deliver();
  cluster.deliver();
  cluster.crash(1);
  cluster.run(2_000);
  deepEqual(cluster.leader?.membership, membership([3, 4, 5]));
});

Deno.test("continueChange() goes on by itself after a transfer that was given up", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]), others: [4] });
  cluster.elect(1);
  cluster.isolate(2);
  cluster.node(1).changeMembership(target([1, 2, 4]), cluster.nowMs);
  cluster.pump(1);
  equal(cluster.node(1).transfer(2, cluster.nowMs), undefined);
  cluster.run(90);
  equal(cluster.node(1).isChanging, true);
  cluster.run(100);
  equal(cluster.node(1).transferTarget, undefined);
  deepEqual(cluster.node(1).membership, membership([1, 2, 4]));
});
