/**
 * Finds what has to be copied before a live member can be removed without a loss of redundancy.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import { type ClusterParts, shardsOf } from "../../../sharding/cluster/parts.ts";
import { idsCalled, machineOf, votingMembers } from "../../../sharding/cluster/state/machines.ts";
import type { RemoveCommand } from "../../../sharding/cluster/state/member.ts";
import { memberOfName } from "../../../sharding/cluster/state/meta_state.ts";
import { dataMembers } from "../../../sharding/cluster/state/placement_state.ts";
import { shardIdOf } from "../../../sharding/cluster/state/shards_state.ts";
import { shardsText } from "../../../sharding/placement/failure_points.ts";
import { isReachable, reservesOf } from "./voter_choice.ts";

/** The copies that a removal waits for. */
export interface RemovalBacklog {
  /** Placed shards that have yet to leave the member. Those that every other node already has are not among them. */
  readonly shards: readonly number[];
  /** Those of them whose only possible destinations are unreachable or draining. */
  readonly blockedShards: readonly number[];
  /** The names of the nodes that are about to become voters. */
  readonly joining: readonly string[];
}

/** Tells whether a command continues a removal that has drained its member. */
export function hasBegun({ machine }: ClusterParts, { name, nodeId }: RemoveCommand): boolean {
  return nodeId !== undefined || memberOfName(machine.state, name)?.isRemoving === true;
}

/** Tells whether a removal copies first. A member that restarts during the copy does not cut it short. */
export function copiesFirst(parts: ClusterParts, command: RemoveCommand): boolean {
  const { state } = parts.machine;
  const ids = idsCalled(state.members, command.name);
  // Before version 20, the drain is the only trace of an earlier request.
  const mayHaveBegun = parts.mark.version < 20 &&
    memberOfName(state, command.name)?.isEmptying === true;
  return !command.isForced &&
    (hasBegun(parts, command) || mayHaveBegun || ids.some((nodeId) => isReachable(parts, nodeId)));
}

/**
 * Returns the backlog of a removal, or `undefined` if there is none.
 *
 * @param loading Reserves that have not caught up, which only the leaders of the shards know.
 */
export function backlogOf(
  parts: ClusterParts,
  command: RemoveCommand,
  loading: readonly string[] = [],
): RemovalBacklog | undefined {
  if (!copiesFirst(parts, command)) return undefined;
  const { members } = parts.machine.state;
  const ids = idsCalled(members, command.name);
  const others = dataMembers(members).filter(({ nodeId }) => !ids.includes(nodeId));
  const { current, replicaCount = 0 } = shardsOf(parts);
  const shards: number[] = [];
  const blockedShards: number[] = [];
  for (const { groupId, placement } of current) {
    if (!placement?.holders.some((nodeId) => ids.includes(nodeId))) continue;
    const staying = others.filter(({ nodeId }) => placement.nodes.includes(nodeId)).map(machineOf);
    const destinations = others.filter((member) => !staying.includes(machineOf(member)));
    const isCovered = staying.length >= replicaCount;
    if (!isCovered && destinations.length === 0 && placement.before === undefined) continue;
    shards.push(shardIdOf(groupId));
    const isOpen = destinations.some((one) => !one.isDraining && isReachable(parts, one.nodeId));
    if (!isCovered && destinations.length > 0 && !isOpen) blockedShards.push(shardIdOf(groupId));
  }
  const joining = joiningBeside(parts, ids, loading);
  return shards.length + joining.length > 0 ? { shards, blockedShards, joining } : undefined;
}

/** Returns a clause that says what a removal waits for. */
export function backlogText({ shards, blockedShards, joining }: RemovalBacklog): string {
  if (blockedShards.length > 0) {
    return `every node that could take ${shardsText(blockedShards)} is unreachable or draining`;
  }
  return shards.length > 0
    ? `${shardsText(shards)} must be copied to other nodes`
    : `${joining.join(", ")} must catch up`;
}

/** Returns the reachable nodes that have yet to get a vote in a group in which a member votes. */
function joiningBeside(
  parts: ClusterParts,
  ids: readonly NodeId[],
  loading: readonly string[],
): string[] {
  const { metaGroup, dataGroups, machine: { state } } = parts;
  const groups = [metaGroup, ...state.shards?.replicaCount === undefined ? dataGroups : []]
    .filter(({ membership: { voters } }) => ids.some((nodeId) => voters.includes(nodeId)));
  const reserves = reservesOf(parts);
  return votingMembers(state.members).filter(({ nodeId, name }) =>
    !ids.includes(nodeId) && isReachable(parts, nodeId) &&
    (!reserves.includes(nodeId) || loading.includes(name)) &&
    groups.some(({ membership: { voters } }) => !voters.includes(nodeId))
  ).map(({ name }) => name);
}
