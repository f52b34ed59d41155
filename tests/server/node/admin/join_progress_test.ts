/**
 * When a node that has started counts in its quorums, as Kubernetes asks before it stops the next one.
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { JoinProgress } from "../../../../server/node/admin/join_progress.ts";
import type { ArchivedCluster } from "../../backup/archive_fixture.ts";
import { SimMember } from "../../../sharding/cluster/sim_members.ts";
import { all, setAll, textsAt } from "../../../sharding/resharding/resharded_cluster.ts";
import {
  holdersOf,
  join,
  placedCluster,
  settle,
  unplacedCluster,
} from "../../../sharding/router/placed_cluster.ts";

/** Runs until the first moment at which the nodes count. */
async function untilJoined(cluster: ArchivedCluster, names: readonly string[]): Promise<void> {
  const lacks = () => names.flatMap((name) => cluster.member(name).node.cluster.whyJoining ?? []);
  for (let step = 0; step < 3_000 && lacks().length > 0; step++) await cluster.run(10);
  deepEqual(lacks(), []);
}

async function replace(cluster: ArchivedCluster, name: string): Promise<void> {
  cluster.kill(name);
  await cluster.run(3_000);
  const [join] = cluster.members.keys();
  const opening = SimMember.open(cluster.world, name, undefined, { join });
  cluster.members.set(name, await cluster.world.scheduler.until(opening, 120_000));
  ok(cluster.member(name).node.cluster.whyJoining !== undefined);
}

async function restartAll(cluster: ArchivedCluster, names: readonly string[]): Promise<void> {
  const images = names.map((name) => [name, cluster.kill(name)] as const);
  await cluster.start(images, { isArchiving: false });
}

Deno.test("once a replaced node has joined, all shards survive the loss of another", async () => {
  await using cluster = await unplacedCluster({ shardCount: 4 });
  await untilJoined(cluster, ["a", "b", "c"]);
  await setAll(cluster, "0");
  await replace(cluster, "b");
  await untilJoined(cluster, ["b"]);
  cluster.kill("c");
  await cluster.run(3_000);
  await setAll(cluster, "1");
  deepEqual(await textsAt(cluster, "b"), all("1"));
  equal(cluster.member("b").node.cluster.whyJoining, undefined);
});

Deno.test("a replaced node waits for the placed shards of its predecessor, wherever they go", async () => {
  await using cluster = await unplacedCluster({ shardCount: 4 });
  await join(cluster, "d", "data");
  await settle(cluster, { kind: "rebalance", replicaCount: 3 });
  await setAll(cluster, "0");
  await replace(cluster, "b");
  await untilJoined(cluster, ["b"]);
  for (const shard of [1, 2, 3, 4]) ok(holdersOf(cluster, shard).length >= 3);
  cluster.kill("c");
  await cluster.run(3_000);
  await setAll(cluster, "1");
});

Deno.test("nodes of every role join, also after a restart of all but a dead one", async () => {
  await using cluster = await unplacedCluster();
  for (const role of ["witness", "learner", "router", "data"] as const) {
    await join(cluster, role, role);
    await untilJoined(cluster, [role]);
  }
  cluster.kill("c");
  const names = [...cluster.members.keys()];
  await restartAll(cluster, names);
  await untilJoined(cluster, names);
});

Deno.test("a shard without a leader holds back no node after a restart", async () => {
  await using cluster = await placedCluster();
  cluster.kill("c");
  await restartAll(cluster, ["a", "b"]);
  await untilJoined(cluster, ["a", "b"]);
});

Deno.test("all nodes join after a scale-down below the number of replicas", async () => {
  await using cluster = await unplacedCluster();
  await settle(cluster, { kind: "rebalance", replicaCount: 3 });
  await settle(cluster, { kind: "remove", name: "c", isForced: true });
  cluster.kill("c");
  await restartAll(cluster, ["a", "b"]);
  await untilJoined(cluster, ["a", "b"]);
});

Deno.test("a node that was cut off after its start has not joined until it has caught up", async () => {
  await using cluster = await unplacedCluster();
  const image = cluster.kill("c");
  await cluster.run(3_000);
  await setAll(cluster, "1");
  const opening = SimMember.open(cluster.world, "c", image);
  cluster.world.hub.isolate("c");
  cluster.members.set("c", await cluster.world.scheduler.until(opening, 120_000));
  await cluster.run(30_000);
  ok(cluster.member("c").node.cluster.whyJoining !== undefined);
  cluster.world.hub.heal();
  await untilJoined(cluster, ["c"]);
  ok((cluster.member("c").node.cluster.lagMs ?? Infinity) <= 1_000);
});

Deno.test("neither a long copy nor an election during it uses up the waits of a new voter", () => {
  let nowMs = 0;
  let lagMs = 60_000;
  const groupOf = (groupId: number, voters: number[]) => ({
    groupId,
    leaderId: 1 as number | undefined,
    membership: { voters, votersOutgoing: [], learners: [] },
  });
  const shard = groupOf(2, [1]);
  const parts = {
    identity: { nodeId: 2 },
    machine: {
      state: {
        members: [1, 2].map((nodeId) => ({ nodeId, name: `n${nodeId}`, role: "data" })),
        removedIds: [],
        shards: { current: [{ groupId: 2 }] },
      },
    },
    metaGroup: groupOf(1, [1, 2]),
    dataGroups: [shard],
    holdsData: true,
    clock: { monotonicMs: () => nowMs },
  } as unknown as ConstructorParameters<typeof JoinProgress>[0];
  const progress = new JoinProgress(parts, () => lagMs);
  const checkAfter = (ms: number) => {
    nowMs += ms;
    return progress.check() ?? "joined";
  };
  match(checkAfter(600_000), /does not vote/);
  shard.membership.voters.push(2);
  match(checkAfter(20_000), /catching up/);
  shard.leaderId = undefined;
  match(checkAfter(2_000), /no leader/);
  shard.leaderId = 1;
  lagMs = 0;
  equal(checkAfter(2_000), "joined");
});
