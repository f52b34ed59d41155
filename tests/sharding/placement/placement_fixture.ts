/**
 * A {@linkcode FakeCluster} whose shards are placed.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { NodeId } from "../../../consensus/mod.ts";
import { serveAdmission } from "../../../sharding/placement/admission.ts";
import type { AdminOutcome, Member } from "../../../sharding/cluster/state/member.ts";
import { shardsOf } from "../../../sharding/cluster/parts.ts";
import { layoutFrom } from "../../../sharding/cluster/state/shard_layout.ts";
import {
  dataGroupId,
  type Placement,
  stepOf,
} from "../../../sharding/cluster/state/shards_state.ts";
import { FakeCluster } from "../cluster/admin_fixture.ts";
import { member } from "../cluster/member_fixture.ts";

/** Returns members with the ids from 1 on. */
export function membersTo(count: number): Member[] {
  return Array.from({ length: count }, (_, at) => member(at + 1));
}

/** Opens a cluster with each shard on its nodes. The other nodes agree to all that they are asked. */
export async function placedCluster(
  shards: readonly (readonly NodeId[])[],
  members: readonly Member[] = membersTo(4),
): Promise<FakeCluster> {
  const cluster = await FakeCluster.open(members, { shardCount: shards.length });
  serveAdmission(cluster.parts);
  cluster.channel.answer = ({ kind }) => kind === "room" ? null : true;
  for (const [at, nodes] of shards.entries()) {
    move(cluster, at + 1, nodes, shards[0].length);
    cluster.shards[at].membership = { ...cluster.shards[at].membership, voters: nodes };
  }
  arrive(cluster);
  return cluster;
}

/** Notes in the meta group that a shard is to be on some nodes. */
export function move(
  cluster: FakeCluster,
  shard: number,
  nodes: readonly NodeId[],
  replicaCount = nodes.length,
): void {
  const change = {
    step: "move",
    layout: layoutFrom(cluster.parts.identity),
    after: stepOf(cluster.machine.state.shards),
    replicaCount,
    shards: [{ groupId: dataGroupId + shard - 1, nodes }],
    reason: "",
  } as const;
  ok(cluster.apply({ kind: "place", change }).isDone);
  cluster.takeProposed();
}

/** Ends all moves in the meta group. */
export function arrive(cluster: FakeCluster): void {
  for (const { groupId, placement } of shardsOf(cluster.parts).current) {
    if (placement?.before === undefined) continue;
    const { revision } = placement;
    const change = { step: "moved", groupId, revision, floor: { index: 1, term: 1 } } as const;
    ok(cluster.apply({ kind: "place", change }).isDone);
  }
  cluster.takeProposed();
}

/** Returns the placement of a shard. */
export function placementOf(cluster: FakeCluster, shard: number): Placement {
  const { placement } = shardsOf(cluster.parts).current[shard - 1];
  ok(placement !== undefined);
  return placement;
}

/** Returns the nodes that each shard is to have, as digits. */
export function nodesIn(cluster: FakeCluster): (string | undefined)[] {
  return shardsOf(cluster.parts).current.map(({ placement }) => placement?.nodes.join(""));
}

/** Returns the code of a refusal. */
export function codeOf(outcome: AdminOutcome): string | undefined {
  return outcome.isDone ? undefined : outcome.code;
}
