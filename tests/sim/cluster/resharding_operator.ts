/**
 * Operators who split, merge and move shards all the time, and now and then cancel that, while faults strike.
 *
 * @module
 */
import type { AdminCommand, ClusterAdmin } from "../../../server/node/mod.ts";
import type { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import type { Random } from "../../../storage/env/mod.ts";
import type { ClusterStage } from "./cluster_clients.ts";
import type { SimMember } from "./sim_member.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

const shardCountMax = 6;

/** Splits and merges until the signal is aborted. */
export function runReshardingOperator(stage: ClusterStage, over: AbortSignal): Promise<void> {
  const random = stage.random.fork("resharding");
  return giveOrders(
    stage,
    { over, random },
    ({ shardMap }) => random.below(12) === 0 ? { kind: "cancel" } : drawJob(shardMap, random),
  );
}

/** Places the shards, and moves them to and fro until the signal is aborted. */
export function runMovingOperator(stage: ClusterStage, over: AbortSignal): Promise<void> {
  const random = stage.random.fork("moving");
  const { replicaCount } = stage.kind;
  return giveOrders(stage, { over, random }, async (cluster, member) => {
    const shards = await cluster.shards(member.deadline(200));
    const names = cluster.members().filter(({ role }) => role === "data").map(({ name }) => name);
    // Few shards, so that they come back to nodes that have had them.
    const { id: shard, replicas } =
      shards[random.below(Math.min(shards.length, 1 + random.below(8)))];
    const from = names.filter((name) =>
      replicas.some(({ node, move }) => node === name && move !== "leaving")
    );
    const to = names.filter((name) => !from.includes(name));
    const draw = random.below(12);
    if (to.length === 0 || draw === 0) return { kind: "rebalance", replicaCount };
    if (draw === 1) return { kind: "cancel" };
    return {
      kind: "move",
      shard,
      from: from[random.below(Math.max(1, from.length))],
      to: to[random.below(to.length)],
    };
  });
}

async function giveOrders(
  stage: ClusterStage,
  { over, random }: { readonly over: AbortSignal; readonly random: Random },
  draw: (cluster: ClusterAdmin, member: SimMember) => AdminCommand | Promise<AdminCommand>,
): Promise<void> {
  const { scheduler, kind } = stage;
  const pauseMsMax = Math.max(1_500, kind.durationMs / 30);
  // In a long run a pause is longer than the time that clients have to end.
  const ended = new Promise<void>((resolve) => over.addEventListener("abort", () => resolve()));
  for (;;) {
    const pause = new Promise<void>((resolve) =>
      scheduler.after(random.below(pauseMsMax), resolve)
    );
    await Promise.race([pause, ended]);
    if (over.aborted) return;
    const members = stage.members();
    const member = members[random.below(members.length)];
    const { cluster } = member.node ?? {};
    if (cluster === undefined) continue;
    // The node may be killed meanwhile, and never answer.
    Promise.resolve(draw(cluster, member))
      .then((order) => cluster.run(order, member.deadline(500))).catch(() => {});
  }
}

/** Draws a split or a merge. */
export function drawJob(map: ShardMap, random: Random): AdminCommand {
  const place = random.below(map.count);
  const shard = map.idOf(place);
  if (place > 0 && (map.count >= shardCountMax || random.below(3) > 0)) {
    return { kind: "merge", shards: [map.idOf(place - 1), shard] };
  }
  const { start, end } = map.hashesOf(place);
  const at = random.below(2) === 0 ? undefined : start + Math.floor((end - start) / 4);
  return { kind: "split", shard, at };
}

/**
 * Returns true if no job or move is under way, each shard has its replicas, and all members serve by those that the
 * meta group gives them.
 */
export async function isResharded(members: readonly SimMember[]): Promise<boolean> {
  const leader = members.find(({ node }) => node?.cluster.isMetaLeader === true);
  const shards = await leader?.node?.cluster.shards(leader.deadline(500));
  const view = await leader?.node?.cluster.view(leader.deadline(500));
  if (shards === undefined || view === undefined) return false;
  const dataNames = view.members.filter(({ role }) => role === "data").map(({ name }) => name);
  const machines = view.members.filter(({ machine }) => machine === undefined);
  const dataCount = machines.filter(({ role }) => role === "data").length;
  const drainingCount = machines.filter(({ isDraining }) => isDraining).length;
  const isSettled = shards.every(({ job, replicas }) => {
    const count = replicas.filter(({ node }) => dataNames.includes(node)).length;
    const { replicaCount = Infinity } = view;
    return job === undefined && replicas.every(({ move }) => move === undefined) &&
      count <= replicaCount && count >= Math.min(replicaCount, dataCount - drainingCount);
  });
  return isSettled && members.every(({ name, node, setting: { role } }) => {
    const wanted = shards.filter(({ replicas }) =>
      role === "witness" || replicas.some(({ node }) => node === name)
    );
    return role === "router" ||
      String(shardProgress(node)?.map(({ groupId }) => groupId - 1)) ===
        String(wanted.map(({ id }) => id));
  });
}

/** Tells whether a split or a merge is under way. */
export async function hasJob(members: readonly SimMember[]): Promise<boolean> {
  const leader = members.find(({ node }) => node?.cluster.isMetaLeader === true);
  const shards = await leader?.node?.cluster.shards(leader.deadline(500));
  return shards?.some(({ job }) => job !== undefined) ?? false;
}

/** Returns the number of moves that were done, as far as a member remembers. */
export function movedCountOf({ node }: SimMember): number {
  const events = node?.cluster.events({ limit: 1_000 }) ?? [];
  return events.filter(({ kind, reason }) => kind === "move" && reason.includes(" is on ")).length;
}

/** Returns the number of splits and merges that were done, as far as a member remembers. */
export function reshardedCountOf({ node }: SimMember): number {
  const events = node?.cluster.events({ limit: 1_000 }) ?? [];
  return events.filter(({ reason }) => reason.includes("is done: its keys")).length;
}
