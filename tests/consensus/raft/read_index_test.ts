import { deepEqual, equal, ok } from "node:assert/strict";
import type { Message } from "../../../consensus/raft/message.ts";
import { RaftCluster } from "./raft_cluster.ts";
import { membership } from "./raft_fixture.ts";

function three() {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  return cluster;
}

// Guarantee: CON-1
Deno.test("a read at a new leader waits for the first commit of its term", () => {
  const cluster = three();
  cluster.propose(1, "a");
  cluster.settle();
  cluster.pass(200);
  cluster.node(2).campaign(cluster.nowMs, { isForced: true });
  cluster.pump(2);
  cluster.deliver();
  cluster.deliver();
  equal(cluster.node(2).role, "leader");
  cluster.node(2).readIndex(71, cluster.nowMs);
  equal(cluster.node(2).leaseIndex(cluster.nowMs), undefined);
  // Heartbeats are answered, and appends are not.
  cluster.drop({ kind: "append" });
  cluster.tick(2);
  cluster.deliver({ kind: "heartbeat" });
  cluster.deliver({ kind: "heartbeatResponse" });
  deepEqual(cluster.member(2).reads, []);
  cluster.run(200);
  deepEqual(cluster.member(2).reads, [{ context: 71, index: 3 }]);
});

Deno.test("answers to an older round, late or doubled, confirm no newer read", () => {
  const cluster = three();
  cluster.node(1).readIndex(71, cluster.nowMs);
  cluster.pump(1);
  cluster.deliver({ kind: "heartbeat" });
  const answers = cluster.drop({ kind: "heartbeatResponse" });
  equal(answers.length, 2);
  // Somebody else leads meanwhile, and commits.
  cluster.isolate(1);
  cluster.pass(120);
  cluster.node(2).campaign(cluster.nowMs, { isForced: false });
  cluster.pump(2);
  cluster.settle();
  cluster.propose(2, "a");
  cluster.settle();
  cluster.node(1).readIndex(72, cluster.nowMs);
  cluster.pump(1);
  const step = (message: Message) => cluster.node(1).step(message, cluster.nowMs);
  for (const answer of [...answers, ...answers]) step(answer);
  cluster.pump(1);
  deepEqual(cluster.member(1).reads, [{ context: 71, index: 1 }]);
  // Late responses extend check-quorum to at most three election timeouts.
  cluster.run(400);
  deepEqual(cluster.member(1).reads, [
    { context: 71, index: 1 },
    { context: 72, index: undefined },
  ]);
});

Deno.test("a context that is used again is answered once for each time it was asked", () => {
  const cluster = three();
  cluster.node(1).readIndex(7, cluster.nowMs);
  cluster.pump(1);
  cluster.node(1).readIndex(7, cluster.nowMs);
  cluster.pump(1);
  cluster.settle();
  deepEqual(cluster.member(1).reads, [{ context: 7, index: 1 }, { context: 7, index: 1 }]);
});

Deno.test("a deposed leader confirms nothing with answers from its own time", () => {
  const cluster = three();
  cluster.node(1).readIndex(71, cluster.nowMs);
  cluster.pump(1);
  cluster.deliver({ kind: "heartbeat" });
  const answers = cluster.drop({ kind: "heartbeatResponse" });
  cluster.node(1).stepDown(cluster.nowMs, "asked to");
  for (const answer of answers) cluster.node(1).step(answer, cluster.nowMs);
  cluster.pump(1);
  deepEqual(cluster.member(1).reads, [{ context: 71, index: undefined }]);
});

Deno.test("askRead() answers a lone voter at once", () => {
  const cluster = new RaftCluster({ membership: membership([1]) });
  cluster.tick(1);
  equal(cluster.node(1).readIndex(5, cluster.nowMs), true);
  cluster.pump(1);
  deepEqual(cluster.member(1).reads, [{ context: 5, index: 1 }]);
});

Deno.test("askRead() returns false on a member that does not lead", () => {
  equal(three().node(2).readIndex(5, 0), false);
});

function led(options = {}) {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]), options });
  cluster.elect(1);
  cluster.tick(1);
  return cluster;
}

Deno.test("leaseIndex() counts from when the round was sent, not answered", () => {
  const cluster = led();
  const sentAtMs = cluster.nowMs;
  cluster.deliver();
  cluster.pass(20);
  cluster.deliver();
  equal(cluster.node(1).leaseIndex(sentAtMs + 24), 1);
  equal(cluster.node(1).leaseIndex(sentAtMs + 25), undefined);
});

Deno.test("leaseIndex() is undefined after a pause of the process", () => {
  const cluster = led();
  cluster.settle();
  ok(cluster.node(1).leaseIndex(cluster.nowMs) !== undefined);
  equal(cluster.node(1).leaseIndex(cluster.nowMs + 10_000), undefined);
});

Deno.test("leaseIndex() in doubt comes back with the answers to a later round, not to an older one", () => {
  const cluster = led();
  cluster.settle();
  cluster.pass(10);
  cluster.node(1).readIndex(71, cluster.nowMs);
  cluster.pump(1);
  cluster.pass(1);
  cluster.node(1).doubtLease(cluster.nowMs);
  cluster.settle();
  equal(cluster.node(1).leaseIndex(cluster.nowMs), undefined);
  cluster.pass(1);
  cluster.node(1).readIndex(72, cluster.nowMs);
  cluster.pump(1);
  cluster.settle();
  ok(cluster.node(1).leaseIndex(cluster.nowMs) !== undefined);
});

Deno.test("leaseIndex() needs a quorum of voters, not of learners", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3], { learners: [4, 5] }) });
  cluster.elect(1);
  cluster.isolate(2);
  cluster.isolate(3);
  cluster.tick(1);
  cluster.settle();
  equal(cluster.node(1).leaseIndex(cluster.nowMs), undefined);
});

Deno.test("leaseIndex() is undefined for the rest of the term once a voter was told to campaign", () => {
  const cluster = led();
  cluster.settle();
  cluster.isolate(2);
  equal(cluster.node(1).transfer(2, cluster.nowMs), undefined);
  cluster.pump(1);
  const [late] = cluster.drop({ kind: "timeoutNow" });
  cluster.run(150);
  equal(cluster.node(1).transferTarget, undefined);
  equal(cluster.node(1).role, "leader");
  equal(cluster.node(1).leaseIndex(cluster.nowMs), undefined);
  // Now it arrives, and node 2 wins while node 1 has not heard of it.
  cluster.heal();
  cluster.cutPair(1, 2);
  cluster.cutPair(1, 3);
  cluster.node(2).step(late, cluster.nowMs);
  cluster.pump(2);
  cluster.settle();
  equal(cluster.node(2).role, "leader");
  equal(cluster.node(1).role, "leader");
  equal(cluster.node(1).leaseIndex(cluster.nowMs), undefined);
});

Deno.test("leaseIndex() may be switched off", () => {
  const cluster = led({ isLeaseOn: false });
  cluster.settle();
  equal(cluster.node(1).leaseIndex(cluster.nowMs), undefined);
});

Deno.test("leaseIndex() of a sole voter needs no lease", () => {
  const cluster = new RaftCluster({ membership: membership([1]), options: { isLeaseOn: false } });
  cluster.elect(1);
  cluster.settle();
  cluster.pass(60_000);
  equal(cluster.node(1).leaseIndex(cluster.nowMs), cluster.node(1).commitIndex);
});

Deno.test("leaseIndex() of an old leader is over before one that an operator forced commits", () => {
  const cluster = led();
  cluster.settle();
  cluster.isolate(1);
  cluster.node(2).campaign(cluster.nowMs, { isForced: true });
  cluster.pump(2);
  cluster.settle();
  equal(cluster.node(2).role, "leader");
  while (cluster.node(2).commitIndex < 2) {
    cluster.pass(1);
    cluster.node(2).tick(cluster.nowMs);
    cluster.pump(2);
    cluster.settle();
    ok(cluster.nowMs < 1_000);
  }
  equal(cluster.node(1).leaseIndex(cluster.nowMs), undefined);
});

Deno.test("soleAtMs is when the last round was sent that a quorum has answered", () => {
  const cluster = led();
  const sentAtMs = cluster.nowMs;
  cluster.settle();
  equal(cluster.node(1).soleAtMs, sentAtMs);
  equal(cluster.node(2).soleAtMs, -Infinity);
  cluster.isolate(1);
  cluster.run(50);
  equal(cluster.node(1).soleAtMs, sentAtMs);
});

// Guarantee: CON-1
Deno.test("an endorsement confirms a leader only in its term, and only if the two are a quorum", () => {
  const cluster = three();
  cluster.settle();
  const { endorsement } = cluster.node(2);
  deepEqual(endorsement, { nodeId: 2, term: cluster.node(1).term });
  ok(endorsement !== undefined);
  equal(cluster.node(1).endorsement, undefined);
  equal(cluster.node(1).endorsedIndex(endorsement), cluster.node(1).commitIndex);
  equal(cluster.node(1).endorsedIndex({ ...endorsement, nodeId: 4 }), undefined);
  equal(cluster.node(3).endorsedIndex(endorsement), undefined);

  cluster.isolate(1);
  cluster.pass(120);
  cluster.node(3).campaign(cluster.nowMs, { isForced: true });
  cluster.pump(3);
  cluster.settle();
  const newer = cluster.node(2).endorsement;
  ok(newer !== undefined && cluster.node(1).role === "leader");
  equal(cluster.node(1).endorsedIndex(newer), undefined);

  const five = new RaftCluster({ membership: membership([1, 2, 3, 4, 5]) });
  five.elect(1);
  equal(five.node(1).endorsedIndex({ nodeId: 2, term: five.node(1).term }), undefined);
});

Deno.test("an endorsement confirms no read before the first commit of the term", () => {
  const cluster = three();
  cluster.pass(200);
  cluster.node(2).campaign(cluster.nowMs, { isForced: true });
  cluster.pump(2);
  cluster.deliver();
  cluster.deliver();
  equal(cluster.node(2).role, "leader");
  equal(cluster.node(2).endorsedIndex({ nodeId: 3, term: cluster.node(2).term }), undefined);
});

Deno.test("a follower that is fenced endorses nobody", () => {
  const cluster = three();
  cluster.node(2).fence(cluster.node(2).term + 10, cluster.nowMs);
  equal(cluster.node(2).endorsement, undefined);
});

/** Starts a read at node 1, and returns the followers that its round goes to. */
function askedBy(cluster: RaftCluster, context: number): number[] {
  cluster.node(1).readIndex(context, cluster.nowMs);
  cluster.pump(1);
  return cluster.messages.filter(({ kind }) => kind === "heartbeat").map(({ to }) => to);
}

/** Returns a cluster whose node 3 has just been the first to respond to a round. */
function withFastestThird(): RaftCluster {
  const cluster = three();
  cluster.run(100);
  cluster.pass(10);
  deepEqual(askedBy(cluster, 1), [2, 3]);
  cluster.deliver({ kind: "heartbeat", pair: "1>3" });
  cluster.deliver({ kind: "heartbeatResponse" });
  cluster.settle();
  return cluster;
}

Deno.test("a read soon after a round asks only the fastest follower, and a later one all", () => {
  const cluster = withFastestThird();
  deepEqual(askedBy(cluster, 2), [3]);
  deepEqual(cluster.member(1).reads.map(({ context }) => context), [1]);
  cluster.settle();
  deepEqual(cluster.member(1).reads.map(({ context }) => context), [1, 2]);
  cluster.pass(10);
  deepEqual(askedBy(cluster, 3), [2, 3]);
});

Deno.test("the next heartbeat confirms a read whose fastest follower has failed", () => {
  const cluster = withFastestThird();
  cluster.isolate(3);
  askedBy(cluster, 2);
  cluster.settle();
  equal(cluster.member(1).reads.length, 1);
  cluster.run(50);
  deepEqual(cluster.member(1).reads.at(-1), { context: 2, index: 1 });
  cluster.pass(1);
  ok(askedBy(cluster, 3).includes(2));
});

Deno.test("a read asks all followers while an earlier round is overdue", () => {
  const cluster = withFastestThird();
  askedBy(cluster, 2);
  cluster.drop({ kind: "heartbeat" });
  cluster.pass(2);
  deepEqual(askedBy(cluster, 3), [2, 3]);
});
