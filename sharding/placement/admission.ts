/**
 * The questions of a shard's leader before it adds a node to its group, and before it lets nodes go.
 *
 * A node that gives a shard up removes its log, and forgets its votes. So no group may count a node that the meta
 * group has let go, or will. The leader's copy of the meta state may be old, and so may that of the node.
 *
 * Invariants:
 *
 *  1. A node is added only by a list of shards that was the newest one during this leadership.
 *  2. It is added only once it has stored that list, or a later one: then no older one has it remove the replica.
 *  3. `moved` is proposed only if this node has led after it saw the placement. All later leaders see that too.
 *
 * @module
 */
import { coverageMark, type Deadline, raceWindow } from "../../storage/env/mod.ts";
import { ConsensusError, isCallFailure, type NodeId, PeerCallError } from "../../consensus/mod.ts";
import { jsonKind } from "../shard/rpc/group_calls.ts";
import { memberOfId, memberOfName, type MetaState } from "../cluster/state/meta_state.ts";
import type { AdminOutcome, ShardView } from "../cluster/state/member.ts";
import { type AdminGroup, type ClusterParts, groupsOf, proposeMeta } from "../cluster/parts.ts";
import type { PlacementChange } from "../cluster/state/placement_state.ts";
import { dataGroupId, type Placement, stepOf } from "../cluster/state/shards_state.ts";

/** What the admission of a new replica uses. */
export type AdmissionParts = ClusterParts & {
  readonly replicas: {
    /** Tells whether this node has a replica, and no list of shards before `step` will remove it. */
    keeps(groupId: number, step: number): boolean;
    loadOf(groupId: number): { readonly sizeBytes: number };
    freeBytes(): number | undefined;
  };
};

interface ReplicaQuestion {
  readonly groupId: number;
  readonly step: number;
  readonly sizeBytes: number;
}

/** Asks the leader of the meta group for the step of its list of shards. */
const stepKind = jsonKind<null, number>("shards_step");
/** Asks a node if it takes a replica. It answers with the reason if it never will as things are. */
const replicaKind = jsonKind<ReplicaQuestion, boolean | string>("takes_replica", {
  isForMembers: true,
});
const movedKind = jsonKind<PlacementChange, AdminOutcome>("moved");
const askMsMax = 1_000;

/** Answers the leaders of shards. */
export function serveAdmission(parts: AdmissionParts): void {
  const { calls, metaGroup, machine } = parts;
  calls.handle(stepKind, metaGroup, async (_, options) => {
    await metaGroup.confirmByQuorum(options);
    return stepOf(machine.state.shards);
  });
  calls.handle(
    movedKind,
    metaGroup,
    (change, options) => proposeMeta(parts, { kind: "place", change }, options),
  );
  calls.handle(
    replicaKind,
    metaGroup,
    ({ groupId, step, sizeBytes }) =>
      Promise.resolve(whyNoSpace(parts, sizeBytes) ?? parts.replicas.keeps(groupId, step)),
  );
}

/**
 * Returns the nodes that the leader of a shard may add now. If it has lost the leadership meanwhile, none.
 *
 * @param state That of the meta group by which they are to be added.
 */
export async function admit(
  parts: AdmissionParts,
  { group, state, added }: {
    readonly group: AdminGroup;
    readonly state: MetaState;
    readonly added: readonly NodeId[];
  },
): Promise<readonly NodeId[]> {
  const { calls, metaGroup, channel, clock, identity, logger } = parts;
  const { groupId, term } = group;
  // It draws versions of its own, and is never placed.
  if (identity.shardCount === 1 && groupId === dataGroupId) return added;
  const isPlaced = state.shards?.replicaCount !== undefined;
  const isAsked = (nodeId: NodeId) => isPlaced && memberOfId(state, nodeId)?.role === "data";
  const admitted = added.filter((nodeId) => !isAsked(nodeId));
  const asked = isSending(parts, group)
    ? []
    : added.filter((nodeId) => isAsked(nodeId) && channel.isConnected(nodeId));
  if (admitted.length + asked.length === 0) return [];
  const step = stepOf(state.shards);
  if (!await isNewest(parts, state)) return [];
  const deadlineMs = clock.monotonicMs() + askMsMax;
  for (const nodeId of asked) {
    const question = { groupId, step, sizeBytes: parts.replicas.loadOf(groupId).sizeBytes };
    const call = { kind: replicaKind, group: metaGroup, question };
    const answer = await calls.atNode(nodeId, call, { deadlineMs }).catch(failureOf);
    if (answer === true) admitted.push(nodeId);
    if (typeof answer === "string") logger.log("debug", "move_waits", { groupId, reason: answer });
  }
  return group.isLeader && group.term === term ? admitted : [];
}

/** Returns why a move cannot proceed, if that is known. It asks each destination about its largest shard. */
export async function whyMovesWait(
  parts: AdmissionParts,
  shards: readonly ShardView[],
  options: Deadline,
): Promise<string | undefined> {
  const { calls, metaGroup: group, identity, machine: { state } } = parts;
  const asked = new Set<string>();
  const bySize = shards.toSorted((left, right) => (right.sizeBytes ?? 0) - (left.sizeBytes ?? 0));
  for (const { id, leader, replicas, sizeBytes = 0 } of bySize) {
    for (const { node, isAlive } of replicas.filter(({ move }) => move === "coming")) {
      if (leader === undefined) return `shard ${id} has no leader`;
      if (!isAlive) return `${node} is unreachable`;
      const nodeId = memberOfName(state, node)?.nodeId;
      if (nodeId === undefined || asked.has(node)) continue;
      asked.add(node);
      const question = { groupId: dataGroupId + id - 1, step: stepOf(state.shards), sizeBytes };
      const answer = nodeId === identity.nodeId
        ? whyNoSpace(parts, sizeBytes)
        : await calls.atNode(nodeId, { kind: replicaKind, group, question }, options).catch(
          failureOf,
        );
      if (typeof answer === "string") return `shard ${id} cannot move: ${answer}`;
    }
  }
  return undefined;
}

/** Asks the leader of the meta group whether a state has its list of shards. @returns `false` without an answer. */
export async function isNewest(
  { calls, metaGroup: group, clock }: ClusterParts,
  { shards }: MetaState,
): Promise<boolean> {
  const options = { deadlineMs: clock.monotonicMs() + askMsMax, effect: "read" } as const;
  try {
    return await calls.atLeaderOnce({ kind: stepKind, group, question: null }, options) <=
      stepOf(shards);
  } catch (error) {
    if (!isCallFailure(error)) throw error;
    return false;
  }
}

/** Tells the meta group that a shard has no nodes but those of its placement. @returns `false` if that is not so. */
export async function tellMoved(
  parts: ClusterParts,
  { group, placement: { nodes, revision }, deadlineMs }: {
    readonly group: AdminGroup;
    readonly placement: Placement;
    readonly deadlineMs: number;
  },
): Promise<boolean> {
  const { calls, metaGroup, machine: { state } } = parts;
  const { groupId, term } = group;
  if (!hasOnlyPlacedReplicas(group, { nodes, state })) return false;
  await group.confirmByQuorum({ deadlineMs });
  if (!group.isLeader || group.term !== term) return false;
  const floor = { index: group.statistics().commitIndex, term };
  const question = { step: "moved", groupId, revision, floor } as const;
  const call = { kind: movedKind, group: metaGroup, question };
  await raceWindow("move end");
  const outcome = await calls.atLeaderOnce(call, { deadlineMs, effect: "idempotent" });
  coverageMark("race lost: move end", outcome?.isDone === false);
  return true;
}

/** Tells whether a shard's membership is stable, and has no data nodes but those of its placement. */
export function hasOnlyPlacedReplicas(
  { membership, isChanging }: Pick<AdminGroup, "membership" | "isChanging">,
  { nodes, state }: Pick<Placement, "nodes"> & { readonly state: Pick<MetaState, "members"> },
): boolean {
  const isWanted = (nodeId: NodeId) =>
    nodes.includes(nodeId) || (memberOfId(state, nodeId)?.role ?? "data") !== "data";
  return !isChanging && [...membership.voters, ...membership.learners].every(isWanted);
}

function whyNoSpace(
  parts: AdmissionParts,
  sizeBytes: number,
): string | undefined {
  // The copy, and the merges of its tables.
  const [neededBytes, freeBytes] = [2 * sizeBytes, parts.replicas.freeBytes() ?? Infinity];
  if (freeBytes >= neededBytes) return undefined;
  return `it needs up to ${neededBytes} bytes, and ${parts.identity.nodeName} has ${freeBytes} free`;
}

/** Tells whether this node sends another shard to a new holder. It sends one at a time. */
function isSending(parts: ClusterParts, but: AdminGroup): boolean {
  const { machine: { state }, channel } = parts;
  return groupsOf(parts).slice(1).some((group) =>
    group !== but && group.isLeader &&
    group.followers().some(({ nodeId, isFull }) =>
      group.membership.learners.includes(nodeId) && !isFull && channel.isConnected(nodeId) &&
      memberOfId(state, nodeId)?.role === "data"
    )
  );
}

/** Returns the failure of a call. @throws Any other error. */
function failureOf(error: unknown): ConsensusError | PeerCallError {
  if (isCallFailure(error)) return error;
  throw error;
}
