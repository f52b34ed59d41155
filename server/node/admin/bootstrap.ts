/**
 * The first members table of a new or recovered cluster, which its first meta leader writes.
 *
 * @module
 */
import { ConsensusError } from "../../../consensus/mod.ts";
import { isConfirmed } from "../../../sharding/cluster/features.ts";
import { type ClusterParts, proposeMeta, shardsOf } from "../../../sharding/cluster/parts.ts";
import { recoveredShards } from "../../../sharding/cluster/state/shards_state.ts";
import { isStandby } from "../../../sharding/cluster/state/standby_state.ts";

/** Writes the members table of a new cluster, with its founders. */
export async function writeMembersTable(
  parts: ClusterParts,
  options: { readonly deadlineMs: number },
): Promise<void> {
  const { identity, who, machine } = parts;
  const { clusterId } = identity;
  if (machine.state.clusterId !== "") {
    if (machine.state.clusterId === clusterId) return;
    // The folder was turned into a new cluster (`recover_quorum.ts`).
    const { nodeId } = identity;
    const shards = recoveredShards(shardsOf(parts), parts.servingShards());
    const copies = parts.dataGroups.map(({ groupId }) => (
      { groupId, lastVersion: parts.replicaData?.(groupId)?.lastVersion ?? 0 }
    ));
    // A standby takes its definitions from the archive.
    const mayDiffer = copies.length > 1 && !isStandby(machine.state.standby);
    const isSupported = isConfirmed(parts, nodeId, "reconciliation");
    if (mayDiffer && !isSupported) {
      const reason = "the node runs with an older --peer-protocol; stop it, run recover-quorum " +
        "again and start it without that flag";
      parts.logger.log("error", "reconciliation_skipped", { reason });
    }
    const stale = mayDiffer && isSupported ? copies : undefined;
    await proposeMeta(parts, { kind: "recover", clusterId, nodeId, shards, stale }, options);
    return;
  }
  const members = identity.founders.map((member) =>
    member.nodeId === identity.nodeId ? { ...member, ...who } : member
  );
  const { replicaCount } = parts;
  const command = { kind: "create", clusterId, members, replicaCount } as const;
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
