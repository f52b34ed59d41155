import { deepEqual, equal, ok } from "node:assert/strict";
import { RaftCluster } from "./raft_cluster.ts";
import { membership } from "./raft_fixture.ts";

Deno.test("startTransfer() refuses members that cannot lead", () => {
  const cluster = new RaftCluster({
    membership: membership([1, 2, 3], { learners: [4], witnesses: [3] }),
  });
  cluster.elect(1);
  const { nowMs } = cluster;
  ok(cluster.node(1).transfer(1, nowMs) !== undefined);
  ok(cluster.node(1).transfer(3, nowMs) !== undefined, "a witness");
  ok(cluster.node(1).transfer(4, nowMs) !== undefined, "a learner");
  ok(cluster.node(1).transfer(9, nowMs) !== undefined, "a stranger");
  ok(cluster.node(2).transfer(3, nowMs) !== undefined, "not the leader's to give");
});

Deno.test("startTransfer() hands over to a voter without a pause of an election time-out", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  const beforeMs = cluster.nowMs;
  equal(cluster.node(1).transfer(3, beforeMs), undefined);
  cluster.pump(1);
  equal(cluster.propose(1, "a"), false);
  cluster.settle();
  equal(cluster.leader?.id, 3);
  equal(cluster.node(3).why, "transfer from 1");
  equal(cluster.nowMs, beforeMs);
  ok(cluster.propose(3, "a"));
});

Deno.test("reviewTransfer() repeats a lost message, and gives up after the deadline", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  cluster.node(1).transfer(2, cluster.nowMs);
  cluster.pump(1);
  equal(cluster.drop({ kind: "timeoutNow" }).length, 1);
  cluster.pass(20);
  cluster.node(1).tick(cluster.nowMs);
  cluster.pump(1);
  equal(cluster.drop({ kind: "timeoutNow" }).length, 1);
  for (let count = 0; count < 6; count++) {
    cluster.settle();
    cluster.pass(20);
    cluster.node(1).tick(cluster.nowMs);
    cluster.pump(1);
    cluster.drop({ kind: "timeoutNow" });
  }
  equal(cluster.node(1).transferTarget, undefined);
  ok(cluster.propose(1, "a"));
});

Deno.test("a late word to stand, of a leader that is gone, is not heard", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  cluster.elect(2);
  const before = cluster.node(3).term;
  cluster.node(3).step({ kind: "timeoutNow", from: 1, to: 3, term: 1 }, cluster.nowMs);
  deepEqual([cluster.node(3).term, cluster.node(3).role], [before, "follower"]);
});

Deno.test("reviewWitness() brings the best data voter up to the log, and hands over", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3], { witnesses: [3] }) });
  cluster.elect(1);
  cluster.isolate(2);
  for (const text of ["a", "b", "c"]) cluster.propose(1, text);
  cluster.settle();
  cluster.crash(1);
  cluster.heal();
  cluster.run(1_000);
  equal(cluster.leader?.id, 2);
  ok(cluster.node(2).isReadyToLead);
  equal(new TextDecoder().decode(cluster.node(2).entries(4, 4, 100)[0].payload), "c");
});

for (
  const { who, witnesses } of [
    { who: "data voter", witnesses: [] },
    { who: "witness", witnesses: [2] },
  ]
) {
  Deno.test(`a ${who} that an operator forced hands over once an older lease is over`, () => {
    const cluster = new RaftCluster({ membership: membership([1, 2, 3], { witnesses }) });
    cluster.elect(1);
    cluster.tick(1);
    cluster.settle();
    cluster.isolate(1);
    cluster.node(2).campaign(cluster.nowMs, { isForced: true });
    cluster.pump(2);
    cluster.settle();
    equal(cluster.node(2).role, "leader");
    if (witnesses.length === 0) equal(cluster.node(2).transfer(3, cluster.nowMs), undefined);
    cluster.pump(2);
    cluster.settle();
    while (!cluster.node(3).isReadyToLead) {
      cluster.pass(1);
      for (const id of [2, 3]) {
        cluster.node(id).tick(cluster.nowMs);
        cluster.pump(id);
      }
      cluster.settle();
      ok(cluster.nowMs < 1_000);
    }
    equal(cluster.node(1).leaseIndex(cluster.nowMs), undefined);
    equal(cluster.node(3).why, "transfer from 2");
  });
}
