import { deepEqual, equal, rejects } from "node:assert/strict";
import { ConsensusError, PeerCallError } from "../../../consensus/mod.ts";
import {
  admit,
  isNewest,
  serveAdmission,
  tellMoved,
} from "../../../sharding/placement/admission.ts";
import { keeps } from "../../../sharding/cluster/state/placement_state.ts";
import { stepOf } from "../../../sharding/cluster/state/shards_state.ts";
import type { ShardParts } from "../../../server/node/shard.ts";
import { ShardSet } from "../../../server/node/shard_set.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { FakeCluster } from "../cluster/admin_fixture.ts";
import { member } from "../cluster/member_fixture.ts";
import { arrive, membersTo, move, placedCluster, placementOf } from "./placement_fixture.ts";

/** The first of two shards moves from node 3 to node 4. Node 5 is a learner. */
async function open() {
  const members = [...membersTo(4), member(5, { role: "learner" })];
  const cluster = await placedCluster([[1, 2, 3], [1, 2, 3]], members);
  move(cluster, 1, [1, 2, 4]);
  const { parts, machine: { state } } = cluster;
  const [group, placement] = [parts.dataGroups[0], placementOf(cluster, 1)];
  return {
    cluster,
    admitted: (added = [4]) => admit(parts, { group, state, added }),
    tell: () => tellMoved(parts, { group, placement, ...cluster.soon }),
  };
}

Deno.test("admit() adds a data node only by its word, and a learner without", async () => {
  const { cluster, admitted } = await open();
  deepEqual(await admitted([4, 5]), [5, 4]);
  const question = { groupId: 2, step: stepOf(cluster.machine.state.shards), sizeBytes: 100 };
  deepEqual(cluster.channel.asked, [{ target: 4, kind: "takes_replica", groupId: 1, question }]);
  const failing = () => {
    throw new ConsensusError("deadline_exceeded", "Cannot call: planted");
  };
  for (const answer of [() => false, () => "no room", failing]) {
    cluster.channel.answer = answer;
    deepEqual(await admitted([4, 5]), [5]);
  }
  deepEqual(cluster.logged, ["move_waits"]);
});

Deno.test("admit() adds nobody by an old list, or if the meta group has no quorum", async () => {
  const { cluster, admitted } = await open();
  cluster.meta.failure = new ConsensusError("not_leader", "Cannot confirm: planted");
  deepEqual(await admitted(), []);
  move(cluster, 1, [1, 2, 3]);
  deepEqual(await admitted([4, 5]), []);
});

Deno.test("admit() adds nobody by answers of an earlier term", async () => {
  const { cluster, admitted } = await open();
  cluster.channel.answer = () => {
    cluster.data.ledBy(1);
    return true;
  };
  deepEqual(await admitted(), []);
});

Deno.test("admit() waits while this node sends another shard to a node that takes it", async () => {
  const { cluster, admitted } = await open();
  const [, other] = cluster.shards;
  other.membership = { ...other.membership, voters: [1, 2], learners: [3] };
  deepEqual(await admitted(), []);
  cluster.channel.connected.delete(3);
  deepEqual(await admitted(), [4]);
});

Deno.test("isNewest() is false without an answer of the leader", async () => {
  const plain = await FakeCluster.open(undefined, { shardCount: 2 });
  for (const cluster of [plain, (await open()).cluster]) {
    cluster.meta.ledBy(2);
    cluster.channel.answer = () => {
      throw new PeerCallError("not_implemented", "Cannot answer: planted");
    };
    equal(await isNewest(cluster.parts, cluster.machine.state), false);
  }
});

Deno.test("serveAdmission() takes a replica that the node keeps, if it has room for two", async () => {
  const { cluster } = await open();
  const keepsReplica = (groupId: number, step: number) => groupId === 2 && step <= 7;
  const replicas = { ...cluster.parts.replicas, keeps: keepsReplica, freeBytes: () => 200 };
  serveAdmission({ ...cluster.parts, replicas });
  cluster.meta.ledBy(2);
  const ask = (step: number, sizeBytes: number) =>
    cluster.channel.receive("takes_replica", 1, { groupId: 2, step, sizeBytes }, Infinity);
  deepEqual([await ask(7, 100), await ask(8, 100)], [true, false]);
  equal(await ask(7, 101), "it needs up to 202 bytes, and n1 has 200 free");
});

const arrived = { voters: [1, 2, 4], votersOutgoing: [], learners: [5], witnesses: [] };

Deno.test("tellMoved() ends a move, with the last committed entry as the floor", async () => {
  const { cluster, tell } = await open();
  cluster.data.membership = arrived;
  cluster.data.lastIndex = 120;
  equal(await tell(), true);
  const { holders, floor } = placementOf(cluster, 1);
  deepEqual([holders, floor], [[1, 2, 4], { index: 100, term: 5 }]);
});

Deno.test("tellMoved() tells nothing while the group counts another node, or may again", async () => {
  const { cluster, tell } = await open();
  for (const other of [{ voters: [1, 2, 3, 4] }, { learners: [3] }]) {
    cluster.data.membership = { ...arrived, ...other };
    equal(await tell(), false);
  }
  cluster.data.membership = arrived;
  cluster.data.isChanging = true;
  deepEqual([await tell(), cluster.proposed], [false, []]);
});

Deno.test("tellMoved() tells nothing without a quorum, or in another term", async () => {
  const { cluster, tell } = await open();
  cluster.data.membership = arrived;
  cluster.data.failure = new ConsensusError("not_leader", "Cannot confirm: planted");
  await rejects(tell(), { code: "not_leader" });
  const told = tell();
  cluster.data.ledBy(1);
  deepEqual([await told, cluster.proposed], [false, []]);
});

/** Starts the shards of node 1, whose `NODE` has the first shard at a step. Storing `NODE` takes a second. */
function shardSetOf({ machine, clock }: FakeCluster, epoch: number) {
  const removed: number[] = [];
  const record = { groupId: 2, start: 0, end: 2 ** 32 };
  const set = new ShardSet({
    ...{ machine, clock, logger: silentLogger, holdsData: true },
    held: { epoch, serving: [record], coming: [], placed: [record] },
    keep: () => clock.sleep(1_000),
    route: () => {},
    placing: { clusterId: "c", keeps: (one) => keeps(one, member(1)), route: () => {} },
    onFatal: (error) => {
      throw error;
    },
  });
  set.adopt([{ groupId: 2, record, replica: { isServing: true } } as ShardParts]);
  set.start({
    open: () => Promise.reject(new Error("It is open")),
    remove: ({ groupId }) => Promise.resolve(void removed.push(groupId)),
  });
  return { set, removed };
}

Deno.test("ShardSet.keeps() gives its word for a step once that is stored, though no shard has changed", async () => {
  const cluster = await placedCluster([[1, 2]]);
  const step = stepOf(cluster.machine.state.shards);
  const { set } = shardSetOf(cluster, step);
  move(cluster, 1, [1, 3]);
  await cluster.pass(500);
  deepEqual([set.keeps(2, step), set.keeps(2, step + 1)], [true, false]);
  await cluster.pass(1_000);
  deepEqual([set.keeps(2, step + 1), set.keeps(3, step)], [true, false]);
  await set.stop();
});

Deno.test("ShardSet removes no replica by a list before the step of its word", async () => {
  const cluster = await placedCluster([[2, 3]]);
  const { set, removed } = shardSetOf(cluster, stepOf(cluster.machine.state.shards) + 1);
  await cluster.pass(10_000);
  deepEqual(removed, []);
  move(cluster, 1, [2, 4]);
  arrive(cluster);
  await cluster.pass(10_000);
  deepEqual(removed, [2]);
  await set.stop();
});
