import { deepEqual, equal, ok } from "node:assert/strict";
import { RaftCluster } from "./raft_cluster.ts";
import { membership } from "./raft_fixture.ts";

const alone = membership([3], { learners: [2] });

/** Returns three members whose leader 1 has committed an entry. */
function three(): RaftCluster {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.elect(1);
  cluster.propose(1, "a");
  cluster.settle();
  return cluster;
}

Deno.test("standOf() tells the last entry of each term behind the commit", () => {
  const cluster = new RaftCluster({ membership: membership([1, 2, 3]) });
  cluster.seed(1, { terms: [1, 1, 3, 4, 4, 4] });
  const { committed, tail } = cluster.node(1).stand();
  deepEqual(committed, { index: 0, term: 0 });
  deepEqual(tail, [{ index: 2, term: 1 }, { index: 3, term: 3 }, { index: 6, term: 4 }]);
});

Deno.test("standOf() tells whether all entries are stored", () => {
  const cluster = three();
  equal(cluster.node(1).stand().isStored, true);
  cluster.node(1).propose(new Uint8Array(1), cluster.nowMs);
  equal(cluster.node(1).stand().isStored, false);
});

Deno.test("fence() stops a log, whatever the others do", () => {
  const cluster = three();
  const before = cluster.node(3).stand();
  ok(cluster.node(3).fence(50, cluster.nowMs));
  cluster.propose(1, "b");
  cluster.run(500);
  cluster.elect(2);
  cluster.run(500);
  deepEqual(cluster.node(3).stand(), before);
});

Deno.test("fence() ends a leadership, and no majority elects another", () => {
  const cluster = three();
  for (const id of [1, 2]) cluster.node(id).fence(50, cluster.nowMs);
  equal(cluster.node(1).role, "follower");
  cluster.run(2_000);
  equal(cluster.leader, undefined);
});

Deno.test("takeOver() has one member lead above the fence, and the others follow it", () => {
  const cluster = three();
  for (const id of [2, 3]) cluster.node(id).fence(50, cluster.nowMs);
  cluster.node(3).takeOver(50, alone, cluster.nowMs);
  cluster.run(1_000);
  deepEqual([cluster.node(3).role, cluster.node(3).term], ["leader", 51]);
  const { lastIndex } = cluster.node(3);
  deepEqual([cluster.node(2).commitIndex, cluster.node(2).membership], [lastIndex, alone]);
  equal(cluster.node(3).fence(50, cluster.nowMs), false);
  cluster.node(3).takeOver(50, alone, cluster.nowMs);
  deepEqual([cluster.node(3).role, cluster.node(3).lastIndex], ["leader", lastIndex]);
});

Deno.test("takeOver() does nothing by an order that a later floor has passed", () => {
  const cluster = three();
  const before = cluster.node(3).stand();
  for (const term of [60, 50]) cluster.node(3).fence(term, cluster.nowMs);
  cluster.node(3).takeOver(50, alone, cluster.nowMs);
  deepEqual(cluster.node(3).stand(), before);
});
