/**
 * Elects one node for both groups of a cluster with a single shard.
 *
 * Load balancers route to the node that answers `GET /leader`, the meta leader. After independent elections it would
 * usually forward every request, until the keeper has moved the meta leadership.
 *
 * @module
 */
import {
  type AdminGroup,
  type ClusterParts,
  shardGroupsOf,
} from "../../../sharding/cluster/parts.ts";

/** Has the winner of one group's election campaign in the other group, if that has no leader. */
export function campaignAlong(parts: ClusterParts, won: AdminGroup): void {
  const { metaGroup, dataGroups, identity } = parts;
  if (dataGroups.length !== 1 || shardGroupsOf(parts).length !== 1) return;
  if (dataGroups[0].membership.witnesses.includes(identity.nodeId)) return;
  const other = won === metaGroup ? dataGroups[0] : metaGroup;
  if (other.leaderId === undefined && other.role !== "candidate") {
    other.campaign({ isForced: false });
  }
}
