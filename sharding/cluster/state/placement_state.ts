/**
 * The placement of shards in the state of the meta group, and its changes as pure functions.
 *
 * At first all nodes with data hold all shards. Once an operator names a number of replicas, each shard is
 * **placed** on some nodes of the role `data`. Learners and witnesses stay in all groups.
 *
 * ```
 * move    names the nodes that are to have a shard. They open a replica; the leader changes the membership
 * moved   the leader tells that the group has these nodes and no others. The others remove their replicas
 * ```
 *
 * A move may take the place of another at any time: so it is given up. `tests/models/moves/` has a model of this.
 *
 * Invariants:
 *
 *  1. The holders of a shard include every node of the role `data` that its group counts, or may come to count.
 *     Only `moved` takes one away, and only if nothing was changed since the leader looked.
 *  2. The sources of a merge are to be on the same nodes. No source moves while it is copied.
 *
 * @module
 */
import type { EntryId, NodeId } from "../../../consensus/mod.ts";
import { isThread, machineOf, oneOnEach } from "./machines.ts";
import type { Member } from "./member.ts";
import type { ShardLayout } from "./shard_layout.ts";
import {
  firstShards,
  type Placement,
  recordsOf,
  type Recovery,
  type Refusal,
  shardIdOf,
  type ShardRecord,
  type ShardsState,
  stepOf,
} from "./shards_state.ts";

/** The nodes that a shard is to have. */
export interface ShardNodes {
  readonly groupId: number;
  readonly nodes: readonly NodeId[];
}

/** A change of the placement. */
export type PlacementChange =
  | {
    readonly step: "move";
    /** The meta group does not know the layout with which the cluster was made. */
    readonly layout: ShardLayout;
    /** The step of the list that was looked at. */
    readonly after: number;
    readonly replicaCount: number;
    readonly shards: readonly ShardNodes[];
    /** `these`: an operator has chosen their nodes. `none`: all shards and leaders may move again. */
    readonly pins?: "these" | "none";
    readonly reason: string;
  }
  | {
    readonly step: "moved";
    readonly groupId: number;
    /** That of the placement which the group has. */
    readonly revision: number;
    readonly floor: EntryId;
  }
  /** Gives the leader of a shard another place; none for the usual one. */
  | {
    readonly step: "lead";
    readonly layout: ShardLayout;
    readonly groupId: number;
    readonly leaderId?: NodeId;
    readonly reason: string;
  };

/** The shards after a change, and what operators are told of it. */
export interface PlacementChanged {
  readonly shards: ShardsState;
  /** The group that it is about; 0 for several. */
  readonly groupId: number;
  readonly reason: string;
}

/** The part of the meta group's state that a placement depends on. */
export interface PlacedState {
  readonly members: readonly Member[];
  readonly shards?: ShardsState;
}

const changing = { code: "changing", reason: "The shards have changed meanwhile: try again" };

/** Tells whether a member that has data at all keeps a replica of a shard. */
export function keeps(
  { placement }: ShardRecord,
  { nodeId, role, machine }: Pick<Member, "nodeId" | "role" | "machine">,
): boolean {
  if (placement === undefined) return machine === undefined;
  return role !== "data" || placement.holders.includes(nodeId);
}

/**
 * Returns a shard of which a node may be the only voter. While a single replica moves, that may be any of its
 * holders: what its leader has told is too old to say.
 */
export function onlyHeldBy(
  { members, shards }: PlacedState,
  nodeId: NodeId,
): ShardRecord | undefined {
  const isSingle = (nodes: readonly NodeId[]) =>
    members.filter((member) => nodes.includes(member.nodeId)).length <= 1;
  return shards?.current.find(({ placement }) =>
    placement?.holders.includes(nodeId) === true &&
    (isSingle(placement.nodes) || isSingle(placement.before ?? placement.nodes))
  );
}

/** Returns the entry that a log must have to count: that of the last move, or of a later recovery. */
export function floorOf(
  { floor, recovery }: Pick<Placement, "floor" | "recovery"> = {},
): EntryId | undefined {
  const term = recovery?.term ?? 0;
  return term > (floor?.term ?? 0) ? { index: 0, term } : floor;
}

/** Returns the members on which shards are placed. */
export function dataMembers(members: readonly Member[]): readonly Member[] {
  return members.filter(({ role, isExpected }) => role === "data" && !isExpected);
}

/** Returns those of them that hold the shards which are not placed: all but further threads. */
export function firstHolders(members: readonly Member[]): readonly NodeId[] {
  return dataMembers(members).filter((member) => !isThread(member)).map(({ nodeId }) => nodeId);
}

/** Applies a change. */
export function withPlacementChange(
  { members, shards: known }: PlacedState,
  change: PlacementChange,
): PlacementChanged | Refusal {
  const before = known ?? (change.step === "moved" ? undefined : firstShards(change.layout));
  if (before === undefined) return changing;
  if (change.step === "move") {
    if (change.after !== stepOf(before)) return changing;
    return withMoves(before, change, members);
  }
  const { groupId } = change;
  const record = recordsOf(before).find((other) => other.groupId === groupId);
  if (record === undefined) return changing;
  if (change.step === "lead") {
    const { leaderId, reason } = change;
    const shards = revised(before, (other) => other === record ? { ...other, leaderId } : other);
    return { shards, groupId, reason };
  }
  if (record.placement?.revision !== change.revision) return changing;
  const { nodes, isPinned, recovery } = record.placement;
  // A leader of before a recovery, which is not fenced yet.
  if (change.floor.term < (recovery?.term ?? 0)) return changing;
  const shards = revised(before, (other, revision) =>
    other !== record ? other : {
      ...other,
      placement: {
        nodes,
        holders: nodes,
        floor: change.floor,
        isPinned,
        revision,
        ...recovery && { recovery },
      },
    });
  const names = members.filter(({ nodeId }) => nodes.includes(nodeId)).map(({ name }) => name);
  return { shards, groupId, reason: `shard ${shardIdOf(groupId)} is on ${names.join(", ")}` };
}

/** Returns the shards after a learner has become a voter: it has all of them. */
export function withHolder(state: ShardsState, nodeId: NodeId): ShardsState {
  return revised(state, (record, revision) => {
    if (record.placement === undefined) return record;
    const { nodes, holders, before } = record.placement;
    const placement = {
      ...record.placement,
      nodes: united(nodes, [nodeId]),
      holders: united(holders, [nodeId]),
      before: before && united(before, [nodeId]),
      revision,
    };
    return { ...record, placement };
  });
}

/** Notes a step in the recovery of some shards. They move to those of their holders that are still members. */
export function withRecovery(
  { members, shards }: Required<PlacedState>,
  groupIds: readonly number[],
  recovery: Recovery,
): ShardsState {
  return revised(shards, (record, revision) => {
    if (record.placement === undefined || !groupIds.includes(record.groupId)) return record;
    const holders = record.placement.holders.filter((id) =>
      members.some(({ nodeId }) => nodeId === id)
    );
    // Of two threads of a machine the heir stays.
    const left = oneOnEach(members, [
      ...holders.filter((id) => id === recovery.heir?.nodeId),
      ...holders.filter((id) => id !== recovery.heir?.nodeId),
    ]);
    return { ...record, placement: { ...moving(record.placement, left, revision), recovery } };
  });
}

/** Has the second source of a merge move to the nodes of the first: one node copies both. */
export function withSourcesTogether(state: ShardsState): ShardsState {
  const [first, second] = state.current.filter(({ groupId }) =>
    state.job?.sources.includes(groupId)
  );
  const nodes = first?.placement?.nodes;
  if (nodes === undefined || second?.placement === undefined) return state;
  if (nodes.join() === second.placement.nodes.join()) return state;
  const placement = second.placement;
  return revised(
    state,
    (record, revision) =>
      record === second ? { ...record, placement: moving(placement, nodes, revision) } : record,
  );
}

function withMoves(
  state: ShardsState,
  { shards: moves, replicaCount, pins, reason }: Extract<PlacementChange, { step: "move" }>,
  members: readonly Member[],
): PlacementChanged | Refusal {
  const dataIds = dataMembers(members).map(({ nodeId }) => nodeId);
  const firstIds = firstHolders(members);
  const { job } = state;
  const isCopied = ({ groupId }: ShardNodes) =>
    job !== undefined && job.targets.length > 0 && job.sources.includes(groupId);
  if (moves.some(isCopied) || (job !== undefined && state.replicaCount === undefined)) {
    return { code: "resharding", reason: "A split or merge is still in progress" };
  }
  if (moves.some(({ nodes }) => nodes.length === 0 || nodes.some((id) => !dataIds.includes(id)))) {
    return changing;
  }
  for (const { groupId, nodes } of moves) {
    const single = oneOnEach(members, nodes);
    const twin = members.find(({ nodeId }) => nodes.includes(nodeId) && !single.includes(nodeId));
    if (twin === undefined) continue;
    const found = `The machine ${machineOf(twin)} already has or is receiving shard ${
      shardIdOf(groupId)
    }`;
    return { code: "already_there", reason: `${found}, and can hold only one replica` };
  }
  const first = state.replicaCountBefore ?? state.replicaCount ?? firstIds.length;
  const replicaCountBefore = first === replicaCount ? undefined : first;
  const shards = revised({ ...state, replicaCount, replicaCountBefore }, (record, revision) => {
    const before = record.placement ?? { nodes: firstIds, holders: firstIds, revision };
    const nodes = moves.find(({ groupId }) => groupId === record.groupId)?.nodes;
    const placement = nodes === undefined ? before : moving(before, nodes, revision);
    if (pins === "none") {
      return { ...record, leaderId: undefined, placement: { ...placement, isPinned: undefined } };
    }
    const isPinned = pins === "these" && nodes !== undefined;
    return { ...record, placement: isPinned ? { ...placement, isPinned } : placement };
  });
  const groupId = moves.length === 1 ? moves[0].groupId : 0;
  return { shards: withSourcesTogether(shards), groupId, reason };
}

function moving(placement: Placement, nodes: readonly NodeId[], revision: number): Placement {
  return {
    ...placement,
    nodes: united(nodes, []),
    holders: united(placement.holders, nodes),
    before: placement.before ?? placement.nodes,
    revision,
  };
}

/** Changes all shards that have a group, under a new revision. */
function revised(
  state: ShardsState,
  change: (record: ShardRecord, revision: number) => ShardRecord,
): ShardsState {
  const revision = (state.revision ?? 0) + 1;
  const all = (records: readonly ShardRecord[]) => records.map((one) => change(one, revision));
  const { replicaCountBefore, job, ...others } = state;
  const current = all(state.current);
  const isMoving = current.some(({ placement }) => placement?.before !== undefined);
  return {
    ...others,
    ...isMoving && replicaCountBefore !== undefined && { replicaCountBefore },
    revision,
    current,
    job: job && { ...job, targets: all(job.targets) },
  };
}

function united(left: readonly NodeId[], right: readonly NodeId[]): NodeId[] {
  return [...new Set([...left, ...right])].sort((one, other) => one - other);
}
