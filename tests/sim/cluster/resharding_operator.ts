/**
 * An operator who splits and merges shards all the time, and now and then cancels that, while faults strike.
 *
 * @module
 */
import type { AdminCommand } from "../../../sharding/mod.ts";
import type { ShardMap } from "../../../sharding/shard/partition.ts";
import type { ClusterStage } from "./cluster_clients.ts";
import type { SimMember } from "./sim_member.ts";

const shardCountMax = 6;

/** Gives orders until the signal is aborted. */
export async function runReshardingOperator(stage: ClusterStage, over: AbortSignal): Promise<void> {
  const { scheduler, kind } = stage;
  const random = stage.random.fork("resharding");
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
    const order = random.below(12) === 0 ? { kind: "cancel" } as const : drawJob(cluster.shardMap);
    // The node may be killed meanwhile, and never answer.
    cluster.run(order, member.deadline(500)).catch(() => {});
  }

  function drawJob(map: ShardMap): AdminCommand {
    const place = random.below(map.count);
    const shard = map.idOf(place);
    if (place > 0 && (map.count >= shardCountMax || random.below(3) > 0)) {
      return { kind: "merge", shards: [map.idOf(place - 1), shard] };
    }
    const { start, end } = map.hashesOf(place);
    const at = random.below(2) === 0 ? undefined : start + Math.floor((end - start) / 4);
    return { kind: "split", shard, at };
  }
}

/** Returns true if no job is under way, and all members that have shards serve by those of the meta group. */
export async function isResharded(members: readonly SimMember[]): Promise<boolean> {
  const leader = members.find(({ node }) => node?.cluster.isMetaLeader === true);
  const shards = await leader?.node?.cluster.shards(leader.deadline(500));
  if (shards === undefined || shards.some(({ job }) => job !== undefined)) return false;
  const wanted = String(shards.map(({ id }) => id + 1));
  return members.every(({ node, setting }) =>
    setting.role === "router" ||
    String(node?.shardProgress().map(({ groupId }) => groupId)) === wanted
  );
}

/** Returns the number of splits and merges that were done, as far as a member remembers. */
export function reshardedCountOf({ node }: SimMember): number {
  const events = node?.cluster.events({ limit: 1_000 }) ?? [];
  return events.filter(({ reason }) => reason.includes("is done: its keys")).length;
}
