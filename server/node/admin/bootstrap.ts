/**
 * The first members table of a new or recovered cluster, which its first meta leader writes.
 *
 * @module
 */
import type { Deadline } from "../../../storage/env/mod.ts";
import { ConsensusError } from "../../../consensus/mod.ts";
import { type ClusterParts, proposeMeta, shardsOf } from "../../../sharding/cluster/parts.ts";
import { withoutEtcdUrl } from "../../../sharding/cluster/state/member.ts";
import type { StaleShard } from "../../../sharding/cluster/state/reconciliation_state.ts";
import { recoveredShards, type ShardsState } from "../../../sharding/cluster/state/shards_state.ts";
import type { Survivor } from "../../../sharding/cluster/state/survivors.ts";
import { roleOf } from "../../../sharding/cluster/state/cluster_role.ts";

/** What the first leader of a new or recovered cluster uses. */
export type BootstrapParts = ClusterParts & {
  readonly replicas: {
    servingShards(): Pick<ShardsState, "current" | "epoch">;
    progressOf(groupId: number): Survivor["data"];
  };
  /** Closes a version in all shards. @throws {ShardError} */
  readonly readGate: { reach(version: number, options: Deadline): Promise<void> };
  /** The replicas of each shard of a new cluster. */
  readonly replicaCount?: number;
};

/** Writes the members table of a new cluster, with its founders. */
export async function writeMembersTable(parts: BootstrapParts, options: Deadline): Promise<void> {
  const { identity, who, machine } = parts;
  const { clusterId, protocol } = identity;
  if (machine.state.clusterId !== "") {
    if (machine.state.clusterId === clusterId) return;
    // The folder was turned into a new cluster (`recover_quorum.ts`).
    const { nodeId } = identity;
    const shards = recoveredShards(shardsOf(parts), parts.replicas.servingShards());
    const copies = parts.dataGroups.map(({ groupId }) => (
      { groupId, lastVersion: parts.replicas.progressOf(groupId)?.lastVersion ?? 0 }
    ));
    // A standby takes its definitions from the archive.
    const mayDiffer = copies.length > 1 && !roleOf(machine.state).replays;
    const stale = mayDiffer ? copies : undefined;
    const version = firstVersion(parts, copies);
    const kind = machine.state.archives.length > 0 ? "recover_archived" : "recover";
    const command = { kind, clusterId, nodeId, shards, stale, version } as const;
    await proposeMeta(parts, command, options);
    // An idle shard without an oracle would go on serving reads at a version from before the recovery.
    if (copies.length === 1) await parts.readGate.reach(version, options);
    return;
  }
  const members = identity.founders.map((member) =>
    member.nodeId === identity.nodeId ? { ...member, ...withoutEtcdUrl(who) } : member
  );
  const { replicaCount } = parts;
  const command = { kind: "create", clusterId, members, replicaCount, protocol } as const;
  await proposeMeta(parts, command, options);
}

/**
 * Checks that the members table is that of this cluster. Until its first leader has written it, the ids of
 * the founders look free.
 *
 * @throws {ConsensusError} `not_leader`, which the caller repeats.
 */
export function checkMembersTable({ machine, identity }: ClusterParts): void {
  if (machine.state.clusterId === identity.clusterId) return;
  throw new ConsensusError("not_leader", "Not ready: the cluster membership is not initialized");
}

/** Returns the lowest version that a recovered cluster can draw. Only the time bounds those of the lost members. */
function firstVersion(
  { machine: { state }, time }: ClusterParts,
  copies: readonly StaleShard[],
): number {
  // A standby imports again what it has lost.
  if (roleOf(state).replays) return 0;
  const drawn = Math.max(state.windowEnd, ...copies.map(({ lastVersion }) => lastVersion));
  return Math.max(time.wallMicros(), drawn + 1);
}
