/**
 * Predicts the voters of all groups for a hypothetical state of the meta group: at once, during the moves that follow,
 * and at their end.
 *
 * @module
 */
import type { FollowerStatus, NodeId } from "../../../consensus/mod.ts";
import { type ClusterParts, shardsOf } from "../../../sharding/cluster/parts.ts";
import { machineOf, votingMembers } from "../../../sharding/cluster/state/machines.ts";
import {
  memberOfId,
  memberOfName,
  type MetaState,
} from "../../../sharding/cluster/state/meta_state.ts";
import type { ShardNodes } from "../../../sharding/cluster/state/placement_state.ts";
import { shardIdOf, type ShardRecord } from "../../../sharding/cluster/state/shards_state.ts";
import type { VotingGroup } from "../../../sharding/placement/failure_points.ts";
import { planMoves } from "../../../sharding/placement/placement_orders.ts";
import { planMembership } from "./membership_plan.ts";
import { chooseMetaVoters, reservesOf } from "./voter_choice.ts";

/** What a prediction assumes. */
export interface Scenario {
  readonly state: MetaState;
  /** Moves that an operator has ordered. By default, those that the balancer would begin. */
  readonly moves?: readonly ShardNodes[];
  isUp(nodeId: NodeId): boolean;
}

/** Returns the groups before any further node has caught up. */
export function immediateGroups(parts: ClusterParts, scenario: Scenario): VotingGroup[] {
  const { voters } = parts.metaGroup.membership;
  const ready = [...voters, ...reservesOf(parts)];
  const metaIds = scenario.state === parts.machine.state
    ? voters
    : metaVotersOf(parts, scenario).filter((nodeId) => ready.includes(nodeId));
  return [
    groupOf(scenario, metaIds),
    ...recordsIn(parts, scenario).map((record) =>
      groupOf(scenario, currentVotersOf(scenario, record) ?? metaIds, record)
    ),
  ];
}

/** Returns the groups once the voters and the replicas have followed the state. */
export function settledGroups(parts: ClusterParts, scenario: Scenario): VotingGroup[] {
  const metaIds = metaVotersOf(parts, scenario);
  const destinations = destinationsOf(parts, scenario);
  return [
    groupOf(scenario, metaIds),
    ...recordsIn(parts, scenario).map((record) => {
      const nodes = destinations.get(record.groupId);
      return groupOf(scenario, nodes ? [...nodes, ...witnessIdsOf(scenario)] : metaIds, record);
    }),
  ];
}

/** Returns each moving shard once for every set of voters that it may pass through. */
export function movingGroups(parts: ClusterParts, scenario: Scenario): VotingGroup[] {
  const destinations = destinationsOf(parts, scenario);
  const known = new Map<string, readonly (readonly NodeId[])[]>();
  return recordsIn(parts, scenario).flatMap((record) => {
    const nodes = destinations.get(record.groupId);
    if (nodes === undefined) return [];
    const voters = currentVotersOf(scenario, record) ?? parts.metaGroup.membership.voters;
    const key = `${voters} ${nodes}`;
    const steps = known.get(key) ?? stepsOf(scenario, { voters, nodes });
    known.set(key, steps);
    return steps.map((ids) => groupOf(scenario, ids, record));
  });
}

/** Returns the nodes on which the placed shards end up, by group. */
export function destinationsOf(
  parts: ClusterParts,
  scenario: Scenario,
): ReadonlyMap<number, readonly NodeId[]> {
  const placed = recordsIn(parts, scenario).flatMap(({ groupId, placement }) =>
    placement === undefined ? [] : [{ groupId, nodes: placement.nodes }]
  );
  const moves = scenario.moves ?? neededMoves(parts, scenario.state);
  return new Map([...placed, ...moves].map(({ groupId, nodes }) => [groupId, nodes]));
}

/** Returns the moves that the balancer would begin at once. */
export function neededMoves(parts: ClusterParts, state: MetaState): readonly ShardNodes[] {
  const replicaCount = state.shards?.replicaCount;
  if (replicaCount === undefined) return [];
  return planMoves(parts, { state, replicaCount, extent: "needed" });
}

/** Runs the keeper's plan while the new nodes catch up one by one. Each comes first once, and then those of its zone. */
function stepsOf(
  { state, isUp }: Scenario,
  move: { readonly voters: readonly NodeId[]; readonly nodes: readonly NodeId[] },
): (readonly NodeId[])[] {
  const { members, removedIds } = state;
  const zoneOf = (nodeId: NodeId): string => memberOfId(state, nodeId)?.zone ?? "";
  const added = move.nodes.filter((nodeId) => !move.voters.includes(nodeId) && isUp(nodeId))
    .sort((left, right) => +(zoneOf(left) > zoneOf(right)) - +(zoneOf(left) < zoneOf(right)));
  const steps: (readonly NodeId[])[] = [];
  for (const first of added.keys()) {
    let { voters } = move;
    for (const nodeId of [...added.slice(first), ...added.slice(0, first)]) {
      const followers = [...voters, nodeId].filter(isUp)
        .map((id) => ({ nodeId: id, state: "replicate", matchIndex: 0 }) as FollowerStatus);
      voters = planMembership({
        members,
        removedIds,
        membership: { voters, votersOutgoing: [], learners: [nodeId], witnesses: [] },
        followers,
        lastIndex: 0,
        isMeta: false,
        // A leader that is in the way hands over first.
        placed: { nodes: move.nodes, leaderId: 0 },
      })?.voters ?? voters;
      steps.push(voters);
    }
  }
  return steps;
}

function recordsIn(parts: ClusterParts, { state }: Scenario): readonly ShardRecord[] {
  return (state.shards ?? shardsOf(parts)).current;
}

/** Returns `undefined` for a shard that is not placed. */
function currentVotersOf(scenario: Scenario, { placement }: ShardRecord): NodeId[] | undefined {
  return placement && [...placement.before ?? placement.nodes, ...witnessIdsOf(scenario)]
    .filter((nodeId) => memberOfId(scenario.state, nodeId) !== undefined);
}

function metaVotersOf(parts: ClusterParts, { state, isUp }: Scenario): readonly NodeId[] {
  const { voters } = parts.metaGroup.membership;
  // A learner gets no vote while it is down.
  return chooseMetaVoters(parts, { state, isAvailable: isUp }) ??
    votingMembers(state.members).map(({ nodeId }) => nodeId)
      .filter((nodeId) => voters.includes(nodeId) || isUp(nodeId));
}

function witnessIdsOf({ state }: Scenario): NodeId[] {
  return votingMembers(state.members).filter(({ role }) => role === "witness")
    .map(({ nodeId }) => nodeId);
}

/** @param record Absent for the meta group. */
function groupOf(
  { state, isUp }: Scenario,
  ids: readonly NodeId[],
  record?: ShardRecord,
): VotingGroup {
  const voters = ids.flatMap((nodeId) => {
    const member = memberOfId(state, nodeId);
    if (member === undefined) return [];
    const { name, zone, role } = memberOfName(state, machineOf(member)) ?? member;
    const isWitness = record !== undefined && role === "witness";
    return [{ name, zone, isWitness, isUp: isUp(nodeId) }];
  });
  return { voters, ...record && { shard: shardIdOf(record.groupId) } };
}
