import { deepEqual, equal, ok } from "node:assert/strict";
import { entryOf, RaftCluster } from "./raft_cluster.ts";
import { electionTimeoutMs, membership } from "./raft_fixture.ts";

function three(options = {}) {
  return new RaftCluster({ membership: membership([1, 2, 3]), options });
}

Deno.test("a vote is sent only once term and vote are durable", () => {
  const cluster = three();
  cluster.member(2).isHeld = true;
  cluster.tick(1);
  cluster.settle();
  const [ready] = cluster.member(2).queue.filter(({ hardState }) => hardState !== undefined);
  deepEqual(ready.hardState, { term: 1, vote: 1, commit: 0 });
  ok(ready.messages.every(({ kind }) => kind !== "voteResponse"));
  ok(ready.messagesAfterPersist.some(({ kind }) => kind === "voteResponse"));
});

Deno.test("a voter that crashes before its vote is durable has not sent it, and may vote again", () => {
  const cluster = three();
  cluster.member(3).isHeld = true;
  cluster.tick(1);
  cluster.deliver();
  cluster.deliver();
  cluster.deliver({ kind: "vote" });
  cluster.crash(3);
  equal(
    cluster.messages.filter(({ from, kind }) => from === 3 && kind === "voteResponse").length,
    0,
  );
  equal(cluster.member(3).log.hardState?.vote ?? 0, 0);
});

Deno.test("a candidate asks for votes once its log is durable, not before", () => {
  const cluster = three();
  cluster.seed(1, { terms: [1] });
  cluster.member(1).isHeld = true;
  cluster.tick(1);
  cluster.settle();
  equal(cluster.node(1).role, "candidate");
  equal(cluster.messages.length, 0);
  cluster.persist(1);
  equal(cluster.messages.filter(({ kind }) => kind === "vote").length, 2);
});

Deno.test("tickElection() has a reluctant member stand only after three timeouts in which others could", () => {
  const cluster = three();
  const node = cluster.node(1);
  const roles: string[] = [];
  for (let count = 0; count < 4; count++) {
    cluster.pass(Math.max(0, node.nextTickMs - cluster.nowMs));
    node.tick(cluster.nowMs, { isReluctant: true });
    roles.push(node.role);
  }
  deepEqual(roles, ["follower", "follower", "follower", "preCandidate"]);
});

Deno.test("a voter that was cut off for 30 s comes back without a new term or leader", () => {
  const cluster = three();
  cluster.elect(1);
  cluster.isolate(3);
  cluster.run(30_000);
  cluster.heal();
  cluster.run(1_000);
  equal(cluster.node(1).role, "leader");
  deepEqual([1, 2, 3].map((id) => cluster.node(id).term), [1, 1, 1]);
  equal(cluster.node(3).leaderId, 1);
});

Deno.test("a removed voter that does not know of its removal disturbs no other member", () => {
  const cluster = three();
  cluster.elect(1);
  cluster.isolate(3);
  const target = { voters: [1, 2], learners: [], witnesses: [] };
  ok("index" in cluster.node(1).changeMembership(target, cluster.nowMs));
  cluster.run(30_000);
  cluster.heal();
  cluster.run(5_000);
  equal(cluster.node(1).role, "leader");
  equal(cluster.node(1).term, 1);
  ok(cluster.node(1).isReadyToLead);
});

const graphs: { name: string; links: readonly (readonly [number, number])[] }[] = [
  { name: "a chain", links: [[1, 2], [2, 3], [3, 4], [4, 5]] },
  { name: "a bridge", links: [[1, 2], [1, 3], [2, 3], [3, 4], [3, 5], [4, 5]] },
  { name: "4 sees only 2, 5 only 3", links: [[1, 2], [1, 3], [2, 3], [2, 4], [3, 5]] },
  { name: "a star", links: [[1, 5], [2, 5], [3, 5], [4, 5]] },
  { name: "one that only its leader sees", links: [[1, 2], [2, 3], [1, 3], [1, 4], [1, 5]] },
];

for (const { name, links } of graphs) {
  // Guarantee: AVL-1
  Deno.test(`five voters connected as ${name} have a leader that serves within 10 s`, () => {
    for (const first of [1, 2, 3, 4, 5]) {
      const cluster = new RaftCluster({ membership: membership([1, 2, 3, 4, 5]) });
      cluster.elect(first);
      for (let left = 1; left <= 5; left++) {
        for (let right = left + 1; right <= 5; right++) {
          const isLinked = links.some(([a, b]) => a === left && b === right);
          if (!isLinked) cluster.cutPair(left, right);
        }
      }
      cluster.run(2_000);
      // It does not only begin to serve, it goes on.
      const before = cluster.leader?.term;
      for (let second = 0; second < 8; second++) {
        const { leader } = cluster;
        ok(leader !== undefined, `after leader ${first}`);
        const index = leader.lastIndex + 1;
        ok(cluster.propose(leader.id, `${second}`));
        cluster.run(1_000);
        ok(leader.commitIndex >= index, `after leader ${first}, in second ${second}`);
      }
      equal(cluster.leader?.term, before);
    }
  });
}

Deno.test("campaign() that is not forced leaves a leader alone that was heard lately", () => {
  const cluster = three();
  cluster.elect(1);
  cluster.node(2).campaign(cluster.nowMs, { isForced: false });
  equal(cluster.node(2).role, "follower");
});

Deno.test("a voter whose own vote is still being written does not run through terms", () => {
  const cluster = three();
  cluster.member(1).isHeld = true;
  cluster.tick(1);
  cluster.settle();
  for (let count = 0; count < 20; count++) cluster.tick(1);
  equal(cluster.node(1).term, 1);
  equal(cluster.node(1).role, "candidate");
});

Deno.test("a lone voter whose membership is not committed waits for the leader that is on its way out", () => {
  const cluster = three();
  cluster.elect(1);
  cluster.tick(1);
  cluster.settle();
  // Node 1 leads the group out of its own hands; node 2 does not know yet that it is committed.
  const target = { voters: [2], learners: [], witnesses: [] };
  ok("index" in cluster.node(1).changeMembership(target, cluster.nowMs));
  cluster.pump(1);
  for (let count = 0; count < 3; count++) cluster.deliver();
  deepEqual(cluster.node(2).membership.voters, [2]);
  equal(cluster.node(2).membership.votersOutgoing.length, 0);
  cluster.node(2).tick(cluster.nowMs);
  equal(cluster.node(2).role, "follower");
});

Deno.test("a member without a vote never stands for election", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3], { learners: [4] }) });
  cluster.run(50);
  cluster.node(4).campaign(cluster.nowMs, { isForced: true });
  equal(cluster.node(4).role, "follower");
});

Deno.test("a voter that lost the end of its log does not use votes for its earlier, longer log", () => {
  const cluster = three();
  cluster.elect(1);
  cluster.member(2).isHeld = true;
  cluster.propose(1, "a");
  cluster.deliver({ pair: "1>2", kind: "append" });
  cluster.isolate(1);
  cluster.pass(200);
  // Node 2 would ask with an entry that is not durable.
  cluster.node(2).campaign(cluster.nowMs, { isForced: false });
  cluster.pump(2);
  cluster.settle();
  cluster.crash(2);
  cluster.restart(2);
  equal(cluster.node(2).lastIndex, 1);
  equal(cluster.node(3).term, 1, "nobody was asked for a vote");
});

Deno.test("an election time-out is drawn from its bound to one and a half of it", () => {
  const cluster = three();
  const { nextTickMs } = cluster.node(1);
  ok(nextTickMs >= electionTimeoutMs && nextTickMs < 1.5 * electionTimeoutMs);
  const witness = new RaftCluster({ membership: membership([1, 2, 3], { witnesses: [3] }) });
  ok(witness.node(3).nextTickMs >= 2 * electionTimeoutMs);
  equal(entryOf(1, 1).kind, "command");
});
