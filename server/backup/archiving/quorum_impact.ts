/**
 * Determines whether every Raft group keeps its majority when some nodes stop. Archiving needs all groups, so a clean
 * stop (`clean_stop.ts`) must complete the archives before one is lost.
 *
 * @module
 */
import type { Membership, NodeId } from "../../../consensus/mod.ts";

/**
 * - `continues`: every group keeps a majority without the nodes that are stopping.
 * - `ends`: every group has a majority now, and one will lose it.
 * - `ended`: a group has no majority already, so no further version can be archived.
 */
export type QuorumImpact = "continues" | "ends" | "ended";

/** The nodes as a stopping node sees them. */
export interface ConnectedNodes {
  /** The connected nodes and this one. */
  readonly presentIds: readonly NodeId[];
  /** Those of them that are not stopping. */
  readonly stayingIds: readonly NodeId[];
}

type Voters = Pick<Membership, "voters" | "votersOutgoing">;

/** Returns the impact on the meta group and all shards. */
export function quorumImpactOf(
  groups: readonly Voters[],
  { presentIds, stayingIds }: ConnectedNodes,
): QuorumImpact {
  if (groups.every((group) => hasMajority(group, stayingIds))) return "continues";
  return groups.every((group) => hasMajority(group, presentIds)) ? "ends" : "ended";
}

/** During a membership change, both the old and the new voters need a majority. */
function hasMajority({ voters, votersOutgoing }: Voters, nodeIds: readonly NodeId[]): boolean {
  return [voters, votersOutgoing].every((all) =>
    all.length === 0 || 2 * all.filter((nodeId) => nodeIds.includes(nodeId)).length > all.length
  );
}
