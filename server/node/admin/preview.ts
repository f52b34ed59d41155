/**
 * Predicts the outcome of `drain` and `remove`, with a warning for each failure point that they would create.
 *
 * It runs on the node that received the request, and changes nothing.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import { type ClusterParts, shardsOf } from "../../../sharding/cluster/parts.ts";
import { machineOf, votingMembers } from "../../../sharding/cluster/state/machines.ts";
import {
  type AdminOutcome,
  type PreviewedCommand,
  refused,
} from "../../../sharding/cluster/state/member.ts";
import {
  applyMeta,
  memberOfId,
  memberOfName,
  type MetaState,
} from "../../../sharding/cluster/state/meta_state.ts";
import { shardIdOf } from "../../../sharding/cluster/state/shards_state.ts";
import {
  addedPoints,
  type FailurePoint,
  failurePointText,
  findFailurePoints,
} from "../../../sharding/placement/failure_points.ts";
import { planMoves } from "../../../sharding/placement/placement_orders.ts";
import { whyNotRemovable } from "./admin_commands.ts";
import { chooseMetaVoters, isReachable } from "./voter_choice.ts";

/** Returns the refusal that a command would get, or else its warnings. */
export function preview(parts: ClusterParts, command: PreviewedCommand): AdminOutcome {
  const { state } = parts.machine;
  const member = memberOfName(state, command.name);
  if (member === undefined) return refused("unknown_member", `${command.name} is not a member`);
  const { nodeId, name } = member;
  const refusal = command.kind === "remove" ? whyNotRemovable(parts, command) : undefined;
  if (refusal !== undefined) return refusal;
  const { state: after, outcome } = applyMeta(
    state,
    command.kind === "remove"
      ? { kind: "remove", nodeId, reason: "" }
      : { kind: "drain", nodeId, isDraining: true, isEmptying: command.isEmptying },
    0,
  );
  if (!outcome.isDone) return outcome;
  const isUp = (id: NodeId) => isReachable(parts, id);
  // Removing a dead node changes nothing now, but may make its effect permanent.
  const added = [isUp, () => true].flatMap((isUp) =>
    addedPoints(settledPoints(parts, state, isUp), settledPoints(parts, after, isUp))
  );
  const action = command.kind === "remove" ? "removing" : "draining";
  const warnings = added
    .filter((point, at) =>
      at === added.findIndex(({ kind, name }) => kind === point.kind && name === point.name)
    )
    .map((point) => `after ${action} ${name}, ${failurePointText(point)}`);
  // A node is usually drained in order to stop it.
  const needed = command.kind === "drain" &&
    settledPoints(parts, after, isUp).find((point) => point.kind === "node" && point.name === name);
  if (needed && !added.some((point) => point.kind === "node" && point.name === name)) {
    warnings.push(`even after draining, ${failurePointText(needed)}`);
  }
  // A group that stops has no failure points.
  const overridden = command.kind === "remove" &&
    whyNotRemovable(parts, { ...command, isForced: false });
  if (overridden && !overridden.isDone && overridden.code === "unsafe") {
    warnings.unshift(`removing ${name} leaves too few live voters. ${overridden.reason}`);
  }
  return { isDone: true, nodeId, warnings };
}

/** Returns the failure points once the voters and the replicas have followed a state. */
function settledPoints(
  parts: ClusterParts,
  state: MetaState,
  isUp: (nodeId: NodeId) => boolean,
): FailurePoint[] {
  const voting = votingMembers(state.members);
  const { voters } = parts.metaGroup.membership;
  // A learner gets no vote while it is down.
  const metaIds = chooseMetaVoters(parts, { state, isAvailable: isUp }) ??
    voting.map(({ nodeId }) => nodeId).filter((id) => voters.includes(id) || isUp(id));
  const witnessIds = voting.filter(({ role }) => role === "witness").map(({ nodeId }) => nodeId);
  const { current, replicaCount } = state.shards ?? shardsOf(parts);
  const moves = replicaCount === undefined
    ? []
    : planMoves(parts, { state, replicaCount, extent: "needed" });
  const votersOf = (ids: readonly NodeId[], { isMeta }: { readonly isMeta: boolean }) =>
    ids.flatMap((nodeId) => {
      const member = memberOfId(state, nodeId);
      if (member === undefined) return [];
      const { name, zone, role } = memberOfName(state, machineOf(member)) ?? member;
      return [{ name, zone, isWitness: !isMeta && role === "witness", isUp: isUp(nodeId) }];
    });
  return findFailurePoints([
    { voters: votersOf(metaIds, { isMeta: true }) },
    ...current.map(({ groupId, placement }) => {
      const nodes = (moves.find((move) => move.groupId === groupId) ?? placement)?.nodes;
      const ids = nodes === undefined ? metaIds : [...nodes, ...witnessIds];
      return { shard: shardIdOf(groupId), voters: votersOf(ids, { isMeta: false }) };
    }),
  ]);
}
