/**
 * Moves of shards, on the leader of the meta group: by an operator's order, and for the balancer.
 *
 * An order only notes where shards are to be. Their leaders move them (`keeper.ts`), one at a time each, and go on
 * after any restart.
 *
 * @module
 */
import { coverageMark, type Deadline, raceWindow } from "../../storage/env/mod.ts";
import type { NodeId } from "../../consensus/mod.ts";
import { machineOf, oneOnEach } from "../cluster/state/machines.ts";
import type { AdminCommand, AdminOutcome, MoveView } from "../cluster/state/member.ts";
import {
  applyMeta,
  memberOfId,
  memberOfName,
  type MetaState,
} from "../cluster/state/meta_state.ts";
import { type ClusterParts, proposeMeta, shardsOf } from "../cluster/parts.ts";
import { place } from "./placement.ts";
import type { ShardLoads } from "./shard_loads.ts";
import {
  dataMembers,
  firstHolders,
  type PlacementChange,
  type ShardNodes,
} from "../cluster/state/placement_state.ts";
import { layoutFrom } from "../cluster/state/shard_layout.ts";
import {
  dataGroupId,
  type Refusal,
  shardIdOf,
  type ShardRecord,
  stepOf,
  unknownShard,
} from "../cluster/state/shards_state.ts";

/** Moves, and what the meta group is to note with them. */
export interface MovePlan
  extends Pick<Extract<PlacementChange, { step: "move" }>, "replicaCount" | "shards" | "pins"> {
  readonly why: string;
}

/** Options of {@linkcode planMoves}. */
export interface PlanOptions {
  readonly replicaCount: number;
  /** `needed` moves only what must. `even` evens the nodes out, and `all` does so with pinned shards too. */
  readonly extent: "needed" | "even" | "all";
  /** A hypothetical state of the meta group; the current one by default. */
  readonly state?: MetaState;
  /** Without them, all shards weigh the same. */
  readonly loads?: ShardLoads;
  /** Returns the time for which a member has been away. */
  awayMsOf?(nodeId: NodeId): number;
}

/** Time after which a move to a node that is away goes elsewhere. */
const comingMsMax = 60_000;
const namedCountMax = 4;

/** Begins the moves of an order, or tells what they would be. */
export function orderMoves(
  parts: ClusterParts,
  command: Extract<AdminCommand, { kind: "move" | "rebalance" }>,
  { loads, ...options }: { readonly deadlineMs: number; readonly loads?: ShardLoads },
): Promise<AdminOutcome> {
  const plan = command.kind === "move"
    ? planMove(parts, command)
    : planRebalance(parts, command, { loads });
  if ("code" in plan) return Promise.resolve({ isDone: false, ...plan });
  return beginMoves(parts, plan, { ...options, isDry: command.isDry });
}

/** Has all shards that move go back to their nodes, and stay there. The number of replicas is that of before. */
export function cancelMoves(parts: ClusterParts, options: Deadline): Promise<AdminOutcome> {
  const { current, job, replicaCount: now = 0, replicaCountBefore } = shardsOf(parts);
  const replicaCount = replicaCountBefore ?? now;
  const shards = current.flatMap(({ groupId, placement }) => {
    const nodes = placement?.before?.filter((id) => memberOfId(parts.machine.state, id)) ?? [];
    const isBack = nodes.length === 0 || nodes.join() === placement?.nodes.join();
    return isBack ? [] : [{ groupId, nodes }];
  });
  if (shards.length === 0) {
    const reason = job === undefined
      ? "No shard is being split, merged or moved"
      : "No shard is being moved; `split --cancel` cancels the split or merge";
    return Promise.resolve({ isDone: false, code: "not_resharding", reason });
  }
  const why = "an operator has cancelled the moves";
  return beginMoves(parts, { shards, replicaCount, pins: "these", why }, options);
}

/** Returns the shards that are to be on other nodes than now. */
export function planMoves(
  parts: ClusterParts,
  { replicaCount, extent, loads, awayMsOf = () => 0, state = parts.machine.state }: PlanOptions,
): readonly ShardNodes[] {
  const { channel, identity } = parts;
  const { members, settings } = state;
  const { current, job } = state.shards ?? shardsOf(parts);
  const nodes = dataMembers(members).map((member) => {
    const { nodeId, isDraining, isEmptying = false } = member;
    const machine = machineOf(member);
    return {
      nodeId,
      machine,
      zone: (memberOfName(state, machine) ?? member).zone,
      // A node that drains is about to be stopped.
      isAway: isDraining || (nodeId !== identity.nodeId && !channel.isConnected(nodeId)),
      isLeaving: isEmptying || awayMsOf(nodeId) >= (settings.autoReplaceAfterMs || Infinity),
    };
  });
  const shards = current.map((record) => {
    const { groupId, placement } = record;
    // The second source of a merge goes where the first one does.
    const isFixed = job?.sources.includes(groupId) === true &&
      (job.targets.length > 0 || job.sources[0] !== groupId);
    const isPinned = (placement?.isPinned === true && extent !== "all") ||
      (extent === "even" && job?.sources.includes(groupId) === true);
    const isLate = (nodeId: NodeId) =>
      placement?.before?.includes(nodeId) === false && awayMsOf(nodeId) >= comingMsMax;
    const wanted = nodesOf(state, record);
    // The givers count again: no other node may be there to take the shard.
    const isGivenUp = !isFixed && wanted.some(isLate);
    return {
      groupId,
      nodes: isGivenUp
        ? oneOnEach(members, [...wanted, ...placement?.before ?? []].filter((id) => !isLate(id)))
        : wanted,
      load: loads?.get(shardIdOf(groupId)),
      holders: placement?.holders,
      hold: isFixed ? "fixed" as const : isPinned ? "pinned" as const : undefined,
    };
  });
  return place({ nodes, shards, replicaCount, isEvened: extent !== "needed" })
    .filter(({ nodes }, at) =>
      nodes.length > 0 && nodes.join() !== nodesOf(state, current[at]).join() &&
      nodes.every((id) => memberOfId(state, id))
    );
}

/** Notes moves in the meta group. @throws {ConsensusError} */
export async function beginMoves(
  parts: ClusterParts,
  { why, ...plan }: MovePlan,
  options: { readonly deadlineMs: number; readonly isDry?: boolean },
): Promise<AdminOutcome> {
  const { machine: { state }, identity } = parts;
  const moves = plan.shards.map((shard) => moveViewOf(parts, shard));
  const what = moves.length === 0
    ? "no shard moves"
    : moves.length > namedCountMax
    ? `${moves.length} shards move`
    : moves.map(textOf).join("; ");
  const change = {
    step: "move",
    layout: layoutFrom(identity),
    after: stepOf(state.shards),
    ...plan,
    reason: `${what}: ${why}`,
  } as const;
  await raceWindow("move plan");
  const outcome = options.isDry === true
    ? applyMeta(state, { kind: "place", change }, 0).outcome
    : await proposeMeta(parts, { kind: "place", change }, { deadlineMs: options.deadlineMs });
  coverageMark("race lost: move plan", !outcome.isDone && outcome.code === "changing");
  return outcome.isDone ? { isDone: true, moves } : outcome;
}

function planMove(
  parts: ClusterParts,
  { shard, from, to }: Extract<AdminCommand, { kind: "move" }>,
): MovePlan | Refusal {
  const { machine: { state }, channel, identity } = parts;
  const { current, replicaCount, job } = shardsOf(parts);
  const record = current.find(({ groupId }) => shardIdOf(groupId) === shard);
  if (record === undefined) return unknownShard(shard, current);
  if (replicaCount === undefined) return notPlaced;
  if (job?.sources.includes(record.groupId)) {
    return { code: "resharding", reason: `Shard ${shard} is being split or merged` };
  }
  const [giver, taker] = [memberOfName(state, from), memberOfName(state, to)];
  if (giver === undefined || taker === undefined) {
    return { code: "unknown_member", reason: `${giver === undefined ? from : to} is not a member` };
  }
  const nodes = nodesOf(state, record);
  const refused = (code: string, reason: string) => ({ code, reason });
  if (giver.role !== "data" || taker.role !== "data") {
    return refused("no_target", "Shards can move only between data nodes");
  }
  if (!nodes.includes(giver.nodeId)) return refused("not_there", `${from} has no shard ${shard}`);
  if (nodes.includes(taker.nodeId)) {
    return refused("already_there", `${to} already has or is receiving shard ${shard}`);
  }
  if (taker.isDraining) return refused("draining", `${to} is draining and accepts no shards`);
  if (taker.nodeId !== identity.nodeId && !channel.isConnected(taker.nodeId)) {
    return refused("no_target", `${to} is not connected`);
  }
  const moved = nodes.map((nodeId) => nodeId === giver.nodeId ? taker.nodeId : nodeId);
  const shards = [{ groupId: record.groupId, nodes: moved }];
  return { shards, replicaCount, pins: "these", why: "requested by an operator" };
}

function planRebalance(
  parts: ClusterParts,
  command: Extract<AdminCommand, { kind: "rebalance" }>,
  { loads }: Pick<PlanOptions, "loads">,
): MovePlan | Refusal {
  const { current, replicaCount: known } = shardsOf(parts);
  const { replicaCount = known } = command;
  if (replicaCount === undefined) return notPlaced;
  if (!Number.isSafeInteger(replicaCount) || replicaCount < 1) {
    return { code: "invalid", reason: "A shard needs at least one replica" };
  }
  if (parts.identity.shardCount === 1 && current[0].groupId === dataGroupId) {
    const reason = "The cluster has only its initial shard, which is on all nodes: split it first";
    return { code: "one_shard", reason };
  }
  const shards = planMoves(parts, { replicaCount, extent: "all", loads });
  const why = `an operator requested a rebalance with ${replicaCount} replicas`;
  return { shards, replicaCount, pins: "none", why };
}

const notPlaced: Refusal = {
  code: "not_placed",
  reason: "All data nodes hold all shards: run `rebalance --replicas N` first",
};

/** Returns the nodes that are to have a shard now. */
function nodesOf({ members }: MetaState, { placement }: ShardRecord): readonly NodeId[] {
  return placement?.nodes ?? firstHolders(members);
}

/** Returns the nodes that a move takes a shard from, and those that get it. */
export function moveViewOf(parts: ClusterParts, { groupId, nodes }: ShardNodes): MoveView {
  const record = shardsOf(parts).current.find((other) => other.groupId === groupId);
  const before = record === undefined ? [] : nodesOf(parts.machine.state, record);
  const namesOf = (some: readonly NodeId[], but: readonly NodeId[]) =>
    some.filter((nodeId) => !but.includes(nodeId))
      .map((nodeId) => memberOfId(parts.machine.state, nodeId)?.name ?? `node ${nodeId}`);
  return { shard: shardIdOf(groupId), from: namesOf(before, nodes), to: namesOf(nodes, before) };
}

function textOf({ shard, from, to }: MoveView): string {
  const [givers, takers] = [from.join(" and "), to.join(" and ")];
  if (to.length === 0) return `shard ${shard} leaves ${givers}`;
  return `shard ${shard} ${from.length === 0 ? "is copied" : `moves from ${givers}`} to ${takers}`;
}
