/**
 * Applies the choice of voters by zone (`sharding/placement/voters.ts`) to a running cluster.
 *
 * Only the leader of the meta group chooses. Shards that are on every data node copy the voters of the meta group, so
 * that one node can lead both. In a placed shard, every replica votes.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import type { ClusterParts } from "../../../sharding/cluster/parts.ts";
import { votingMembers } from "../../../sharding/cluster/state/machines.ts";
import type { Member } from "../../../sharding/cluster/state/member.ts";
import type { MetaState } from "../../../sharding/cluster/state/meta_state.ts";
import { chooseVoters } from "../../../sharding/placement/voters.ts";
import { replicaCountDefault } from "../../../sharding/cluster/state/shards_state.ts";

/** What a node knows of the members, their versions and the meta group. */
export type VoterSources = Pick<ClusterParts, "identity" | "machine" | "metaGroup" | "channel">;

/** The circumstances of a choice. */
export interface ChoiceOptions {
  /** The current state by default. */
  readonly state?: MetaState;
  /** The node that an operator wants to lead. */
  readonly preferredId?: NodeId;
  isAvailable(nodeId: NodeId): boolean;
}

/** Tells whether a member is this node, or connected to it. */
export function isReachable({ identity, channel }: VoterSources, nodeId: NodeId): boolean {
  return nodeId === identity.nodeId || channel.isConnected(nodeId);
}

/** Returns the nodes that are to vote in the meta group, or `undefined` if all voting members are. */
export function chooseMetaVoters(
  sources: VoterSources,
  { state = sources.machine.state, preferredId, isAvailable }: ChoiceOptions,
): readonly NodeId[] | undefined {
  const members = votingMembers(state.members);
  if (!members.some(({ zone }) => zone)) return undefined;
  const { membership: { voters }, leaderId } = sources.metaGroup;
  const meritsOf = ({ nodeId, isDraining }: Member) => [
    !isDraining,
    nodeId === preferredId,
    voters.includes(nodeId),
    isReachable(sources, nodeId),
    nodeId === leaderId,
  ];
  // Each merit outweighs all later ones.
  const rankOf = (member: Member) => meritsOf(member).reduce((sum, has) => 2 * sum + +has, 0);
  const candidates = members.toSorted((left, right) => rankOf(right) - rankOf(left))
    .map(({ nodeId, zone, role }) => ({
      nodeId,
      zone,
      isWitness: role === "witness",
      isVoter: voters.includes(nodeId),
      isAvailable: isAvailable(nodeId),
    }));
  return chooseVoters({ candidates, voterCountMin: voterCountMinOf(state) });
}

/** Returns the choice that every node can predict, without knowing the progress of the learners. */
export function expectedMetaVoters(
  sources: VoterSources,
  preferredId?: NodeId,
): readonly NodeId[] | undefined {
  const { voters } = sources.metaGroup.membership;
  return chooseMetaVoters(sources, {
    preferredId,
    isAvailable: (nodeId) => voters.includes(nodeId) || isReachable(sources, nodeId),
  });
}

/** Returns the learners of the meta group that lack a vote by choice, and not because they are still joining. */
export function reservesOf(sources: VoterSources): readonly NodeId[] {
  const chosen = expectedMetaVoters(sources);
  if (chosen === undefined) return [];
  const { learners } = sources.metaGroup.membership;
  return votingMembers(sources.machine.state.members).map(({ nodeId }) => nodeId)
    .filter((nodeId) => learners.includes(nodeId) && !chosen.includes(nodeId));
}

/**
 * Returns the fewest voters that keep the tolerance which `--replicas` asks for. A placed shard with more voters than
 * the meta group could not survive the loss of the zone, so fewer would gain nothing.
 */
function voterCountMinOf(
  { members, shards, replicaCount = replicaCountDefault }: MetaState,
): number {
  if (shards?.replicaCount === undefined) return replicaCount - 1 + replicaCount % 2;
  return shards.replicaCount + votingMembers(members).filter(({ role }) => role !== "data").length;
}
