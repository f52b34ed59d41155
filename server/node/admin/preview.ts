/**
 * Predicts the outcome of `drain`, `remove` and moves of shards. It warns of each failure point that they would create,
 * at their end or on the way, and of each loss of redundancy.
 *
 * It runs on the node that received the request, and changes nothing.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import { type ClusterParts, shardsOf } from "../../../sharding/cluster/parts.ts";
import { expectedLayoutOf, sizeOf } from "../../../sharding/cluster/state/expected_layout.ts";
import { idsCalled } from "../../../sharding/cluster/state/machines.ts";
import {
  type AdminOutcome,
  type Member,
  type PreviewedCommand,
  refused,
  type RemoveCommand,
} from "../../../sharding/cluster/state/member.ts";
import {
  applyMeta,
  memberOfName,
  type MetaState,
} from "../../../sharding/cluster/state/meta_state.ts";
import { firstHolders } from "../../../sharding/cluster/state/placement_state.ts";
import { shardIdOf } from "../../../sharding/cluster/state/shards_state.ts";
import {
  addedPoints,
  type FailurePoint,
  failurePointText,
  findFailurePoints,
  shardsText,
  type VotingGroup,
} from "../../../sharding/placement/failure_points.ts";
import { moveViewOf } from "../../../sharding/placement/placement_orders.ts";
import { whyNoCopying, whyNotRemovable } from "./admin_commands.ts";
import {
  destinationsOf,
  immediateGroups,
  movingGroups,
  neededMoves,
  type Scenario,
  settledGroups,
} from "./predicted_groups.ts";
import { backlogOf, copiesFirst } from "./removal_backlog.ts";
import { isReachable } from "./voter_choice.ts";

type IsUp = Scenario["isUp"];

/** The course of a change. */
interface Course {
  /** Such as `removing node3`. */
  readonly title: string;
  readonly end: Omit<Scenario, "isUp">;
  /** Returns the groups on the way. */
  steps(isUp: IsUp): readonly VotingGroup[];
}

/** Returns the refusal that a command would get, or else its warnings. */
export function preview(parts: ClusterParts, command: PreviewedCommand): AdminOutcome {
  const outcome = predict(parts, command);
  const { isLeader, leaderId } = parts.metaGroup;
  if (!outcome.isDone || isLeader || (leaderId !== undefined && isReachable(parts, leaderId))) {
    return outcome;
  }
  const doubt = `${parts.identity.nodeName} reaches no meta leader, so its view may be outdated`;
  return { ...outcome, warnings: [...outcome.warnings ?? [], doubt] };
}

function predict(parts: ClusterParts, command: PreviewedCommand): AdminOutcome {
  if (command.kind === "moves") return previewMoves(parts, command);
  const member = memberOfName(parts.machine.state, command.name);
  if (member === undefined) return refused("unknown_member", `${command.name} is not a member`);
  return command.kind === "remove"
    ? previewRemoval(parts, member, command)
    : previewDrain(parts, member, command);
}

function previewRemoval(
  parts: ClusterParts,
  { nodeId, name }: Member,
  command: RemoveCommand,
): AdminOutcome {
  const { state } = parts.machine;
  const backlog = backlogOf(parts, command);
  const refusal = backlog ? whyNoCopying(parts, command, backlog) : whyNotRemovable(parts, command);
  if (refusal !== undefined) return refusal;
  const { state: after, outcome } = applyMeta(state, { kind: "remove", nodeId, reason: "" }, 0);
  if (!outcome.isDone) return outcome;
  const drained = drainedState(state, { nodeId, isEmptying: true });
  const isCopied = copiesFirst(parts, command);
  const moves = neededMoves(parts, isCopied ? drained : after);
  const warnings = pointWarnings(parts, {
    title: `removing ${name}`,
    end: { state: after, moves },
    steps: (isUp) =>
      isCopied ? movingGroups(parts, { state: drained, moves, isUp }) : [
        ...immediateGroups(parts, { state: after, isUp }),
        ...movingGroups(parts, { state: after, moves, isUp }),
      ],
  });
  // A group that stops has no failure points.
  const overridden = command.isForced && whyNotRemovable(parts, { ...command, isForced: false });
  if (overridden && !overridden.isDone && overridden.code === "unsafe") {
    warnings.unshift(`removing ${name} leaves too few live voters. ${overridden.reason}`);
  }
  const shortfall = shortfallText(state, after);
  if (shortfall !== undefined) warnings.push(`after removing ${name}, ${shortfall}`);
  return { isDone: true, nodeId, warnings, moves: moves.map((move) => moveViewOf(parts, move)) };
}

function previewDrain(
  parts: ClusterParts,
  { nodeId, name, role }: Member,
  { isEmptying }: { readonly isEmptying?: boolean },
): AdminOutcome {
  const { state } = parts.machine;
  const after = drainedState(state, { nodeId, isEmptying });
  const end = { state: after, moves: neededMoves(parts, after) };
  const warnings = pointWarnings(parts, {
    title: `draining ${name}`,
    end,
    steps: (isUp) => movingGroups(parts, { ...end, isUp }),
  });
  // A node is usually drained in order to stop it.
  const isUp: IsUp = (id) => isReachable(parts, id);
  const ownPointIn = (groups: readonly VotingGroup[]): FailurePoint | undefined =>
    findFailurePoints(groups).find((point) => point.kind === "node" && point.name === name);
  const lasting = ownPointIn(settledGroups(parts, { ...end, isUp }));
  const needed = lasting ?? ownPointIn(immediateGroups(parts, { state, isUp }));
  if (needed && !warnings.some((text) => text.endsWith(failurePointText(needed)))) {
    const when = lasting ? "even after draining" : "until other nodes have taken over";
    warnings.push(`${when}, ${failurePointText(needed)}`);
  }
  const ids = idsCalled(state.members, name);
  const destinations = destinationsOf(parts, { ...end, isUp });
  const kept = shardsOf(parts).current.filter(({ groupId }) =>
    (destinations.get(groupId) ?? firstHolders(state.members)).some((id) => ids.includes(id)) ||
    role === "learner"
  ).map(({ groupId }) => shardIdOf(groupId));
  if (isEmptying === true && kept.length > 0) {
    warnings.push(`${shardsText(kept)} cannot move to another node now, and would stay on ${name}`);
  }
  return { isDone: true, nodeId, warnings };
}

function previewMoves(
  parts: ClusterParts,
  { moves: views, replicaCount = 0 }: Extract<PreviewedCommand, { kind: "moves" }>,
): AdminOutcome {
  const { state } = parts.machine;
  const idsOf = (names: readonly string[]): NodeId[] =>
    names.flatMap((name) => memberOfName(state, name)?.nodeId ?? []);
  const byShard = new Map(views.map((view) => [view.shard, view]));
  const moves = shardsOf(parts).current.map(({ groupId, placement }) => {
    const { from = [], to = [] } = byShard.get(shardIdOf(groupId)) ?? {};
    const nodes = new Set([...placement?.nodes ?? firstHolders(state.members), ...idsOf(to)]);
    return { groupId, nodes: [...nodes.difference(new Set(idsOf(from)))] };
  });
  const warnings = pointWarnings(parts, {
    title: "moving the shards",
    end: { state, moves },
    steps: (isUp) => movingGroups(parts, { state, moves, isUp }),
  });
  const { dataNodeCount } = sizeOf(state.members);
  if (dataNodeCount < replicaCount) {
    warnings.push(
      `the cluster has data nodes for only ${dataNodeCount} of ${replicaCount} replicas`,
    );
  }
  return { isDone: true, warnings };
}

/** Returns a warning for each failure point that a change creates. */
function pointWarnings(parts: ClusterParts, { title, end, steps }: Course): string[] {
  const { state } = parts.machine;
  const lasting: FailurePoint[] = [];
  const passing: FailurePoint[] = [];
  // Removing a dead node changes nothing now, but may make its effect permanent.
  for (const isUp of [(nodeId: NodeId) => isReachable(parts, nodeId), () => true]) {
    const before = findFailurePoints(settledGroups(parts, { state, isUp }));
    const now = findFailurePoints(immediateGroups(parts, { state, isUp }));
    const after = findFailurePoints(settledGroups(parts, { ...end, isUp }));
    lasting.push(...addedPoints(before, after));
    passing.push(...addedPoints(after, addedPoints(now, findFailurePoints(steps(isUp)))));
  }
  const textsOf = (points: readonly FailurePoint[], when: string): string[] =>
    [...Map.groupBy(points, ({ kind, name }) => `${kind} ${name}`).values()]
      .map(([point]) => `${when}, ${failurePointText(point)}`);
  return [
    ...textsOf(lasting, `after ${title}`),
    ...textsOf(passing, `until the copies for ${title} are complete`),
  ];
}

/** Returns what a removal takes from the expected layout, if anything. */
function shortfallText(before: MetaState, after: MetaState): string | undefined {
  const expected = expectedLayoutOf(after);
  const [old, left] = [sizeOf(before.members), sizeOf(after.members)];
  const lacks = ([
    ["voters", old.voterCount, left.voterCount, expected.voterCount],
    ["replicas", old.dataNodeCount, left.dataNodeCount, expected.replicaCount],
  ] as const).filter(([, had, has, needs]) => has < Math.min(had, needs))
    .map(([what, , has, needs]) => `${has} of ${needs} ${what}`);
  if (lacks.length === 0) return undefined;
  return `the cluster has ${lacks.join(" and ")}, which is a problem until you add a node or run ` +
    "`ankylo cluster-settings --accept-layout`. A node that has joined to replace a live one " +
    "counts as growth, so accept the layout after such a replacement";
}

function drainedState(state: MetaState, drain: Pick<Member, "nodeId" | "isEmptying">): MetaState {
  return applyMeta(state, { kind: "drain", isDraining: true, ...drain }, 0).state;
}
