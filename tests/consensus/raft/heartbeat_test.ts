import { deepEqual, equal, ok } from "node:assert/strict";
import { RaftCluster } from "./raft_cluster.ts";
import { membership } from "./raft_fixture.ts";

function quiet(options = {}) {
  const cluster = new RaftCluster({
    membership: membership([1, 2, 3], { learners: [4] }),
    options: { quietAfterMs: 50, ...options },
  });
  cluster.elect(1);
  cluster.run(300);
  return cluster;
}

function asleep(cluster: RaftCluster): boolean[] {
  return [1, 2, 3, 4].map((id) => cluster.node(id).isQuiet);
}

Deno.test("tickLeader() steps down without a quorum for an election timeout", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3], { learners: [4, 5] }) });
  cluster.elect(1);
  cluster.isolate(2);
  cluster.isolate(3);
  cluster.run(200);
  // The learners answer, and do not count.
  equal(cluster.node(1).role, "follower");
  equal(cluster.node(1).why, "check-quorum: no response from a quorum");
});

Deno.test("a quiet group sends nothing, wants no ticks, and keeps its leader", () => {
  const cluster = quiet();
  deepEqual(asleep(cluster), [true, true, true, true]);
  for (const id of [1, 2, 3, 4]) equal(cluster.node(id).nextTickMs, Infinity);
  let count = 0;
  cluster.onDelivery = () => count++;
  cluster.run(60_000);
  equal(count, 0);
  equal(cluster.node(1).role, "leader");
});

Deno.test("a quiet leader has no lease, and a read wakes it", () => {
  const cluster = quiet();
  equal(cluster.node(1).leaseIndex(cluster.nowMs), undefined);
  equal(cluster.node(1).readIndex(5, cluster.nowMs), true);
  cluster.pump(1);
  cluster.settle();
  deepEqual(cluster.member(1).reads, [{ context: 5, index: 1 }]);
  deepEqual(asleep(cluster), [false, false, false, false]);
  ok(cluster.node(1).leaseIndex(cluster.nowMs) !== undefined);
});

Deno.test("a group stays awake while one of its members is not there", () => {
  const cluster = quiet({ quietAfterMs: Infinity });
  cluster.crash(3);
  deepEqual(asleep(cluster), [false, false, false, false]);
  const other = new RaftCluster({
    membership: membership([1, 2, 3]),
    options: { quietAfterMs: 50 },
  });
  other.crash(3);
  other.elect(1);
  other.run(500);
  equal(other.node(1).isQuiet, false);
});

Deno.test("a group falls asleep a little later if a follower misses the heartbeat that says so", () => {
  const cluster = new RaftCluster({
    membership: membership([1, 2, 3]),
    options: { quietAfterMs: 50 },
  });
  cluster.elect(1);
  cluster.pass(60);
  cluster.node(1).tick(cluster.nowMs);
  cluster.pump(1);
  cluster.drop({ pair: "1>3" });
  cluster.settle();
  equal(cluster.node(1).isQuiet, false);
  cluster.run(300);
  equal(cluster.node(1).isQuiet, true);
});

Deno.test("a quiet follower stands for election after the leader's node is lost", () => {
  const cluster = quiet();
  cluster.crash(1);
  for (const id of [2, 3]) {
    cluster.node(id).wake(cluster.nowMs);
    cluster.node(id).leaderLost(cluster.nowMs);
  }
  cluster.run(300);
  equal(cluster.leader?.id, 2);
});

Deno.test("a late answer to an old round does not wake a quiet leader", () => {
  const cluster = quiet();
  cluster.node(1).step({
    kind: "heartbeatResponse",
    from: 2,
    to: 1,
    term: cluster.node(1).term,
    round: 1,
    durableIndex: 0,
    note: 0,
  }, cluster.nowMs);
  equal(cluster.node(1).isQuiet, true);
});

Deno.test("a stranger that asks for votes does not wake a quiet group", () => {
  const cluster = quiet();
  for (const to of [1, 2, 3]) {
    cluster.node(to).step({
      kind: "preVote",
      from: 9,
      to,
      term: 5,
      lastIndex: 99,
      lastTerm: 4,
      isForced: false,
    }, cluster.nowMs);
    cluster.pump(to);
  }
  deepEqual(asleep(cluster), [true, true, true, true]);
  ok(cluster.messages.every((message) => message.kind === "preVoteResponse" && !message.isGranted));
});

Deno.test("handleHeartbeatResponse() keeps the note and the durable index of the follower's machine", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  cluster.tick(1);
  cluster.deliver();
  for (const answer of cluster.drop({ kind: "heartbeatResponse" })) {
    if (answer.kind !== "heartbeatResponse") continue;
    cluster.node(1).step({ ...answer, note: 77, durableIndex: 1 }, cluster.nowMs);
  }
  deepEqual(
    cluster.node(1).followers().map(({ note, durableIndex }) => [note, durableIndex]),
    [[77, 1], [77, 1]],
  );
});
