/**
 * Plans the next membership of a Raft group, as pure functions. `keeper_decision.ts` decides when to apply it.
 *
 * A shard that moves between two threads of a machine swaps them in one change: with two votes of four, the loss of
 * that machine would stop it. So does a shard that moves within a zone whose loss it would otherwise not survive.
 *
 * @module
 */
import {
  type FollowerStatus,
  isSameList,
  type Membership,
  type MembershipTarget,
  type NodeId,
} from "../../../consensus/mod.ts";
import { machineOf, siblingsAmong } from "../../../sharding/cluster/state/machines.ts";
import type { Member } from "../../../sharding/cluster/state/member.ts";

/** The facts for the next step of a membership. */
export interface PlanInput {
  readonly members: readonly Member[];
  /** Removed ids. An id in neither list is not known yet, and stays. */
  readonly removedIds: readonly NodeId[];
  readonly membership: Membership;
  readonly followers: readonly FollowerStatus[];
  readonly lastIndex: number;
  /** True for the meta group: there a witness holds everything, and a router is a learner. */
  readonly isMeta: boolean;
  /** Set if only some nodes of the role `data` are to have the shard. */
  readonly placed?: {
    readonly nodes: readonly NodeId[];
    readonly leaderId: NodeId;
    /** Set until the leader knows that its replica is sound: no voter goes before. */
    readonly isUnread?: boolean;
  };
  /** Set if the voters are chosen by zone. The other data nodes are learners. */
  readonly chosen?: {
    readonly voters: readonly NodeId[];
    /** The leader, and the members that are connected to it. */
    readonly reachable: readonly NodeId[];
    readonly leaderId: NodeId;
  };
  /** Nodes that may be added; all by default. */
  readonly admitted?: readonly NodeId[];
  /** Removed nodes that stay as learners. */
  readonly needed?: readonly NodeId[];
}

/** Entries that a learner may lack when it becomes a voter, and a voter when it becomes the leader. */
export const catchUpEntryCount = 1_000;

/** Returns the next membership, or `undefined` if nothing is to change or a change is running. */
export function planMembership(input: PlanInput): MembershipTarget | undefined {
  const { members, membership, removedIds, isMeta } = input;
  if (membership.votersOutgoing.length > 0 || membership.voters.length === 0) return undefined;
  const voters = new Set<NodeId>();
  const learners = new Set<NodeId>();
  const isKnown = (nodeId: NodeId) => members.some((member) => member.nodeId === nodeId);
  for (const nodeId of [...membership.voters, ...membership.learners]) {
    if (input.needed?.includes(nodeId)) learners.add(nodeId);
    // A member that is not in this node's table yet.
    if (isKnown(nodeId) || removedIds.includes(nodeId)) continue;
    (membership.voters.includes(nodeId) ? voters : learners).add(nodeId);
  }
  const witnesses = new Set(membership.witnesses.filter((nodeId) => voters.has(nodeId)));
  const isDemoting = canDemote(input);
  for (const { nodeId, role, isExpected, machine } of members) {
    if (isExpected || (role === "router" && !isMeta)) continue;
    const isMember = membership.voters.includes(nodeId) || membership.learners.includes(nodeId);
    if (!isMember && input.admitted?.includes(nodeId) === false) continue;
    if (machine !== undefined && input.placed === undefined) {
      // If a shard has it all the same, the list here is old.
      if (isMeta || isMember) (membership.voters.includes(nodeId) ? voters : learners).add(nodeId);
      continue;
    }
    if (role === "data" && input.placed?.nodes.includes(nodeId) === false) {
      if (membership.voters.includes(nodeId) && isStillNeeded(nodeId, input)) voters.add(nodeId);
      continue;
    }
    const isChosen = input.chosen?.voters.includes(nodeId) !== false ||
      (membership.voters.includes(nodeId) && !isDemoting);
    const isVoter = (role === "data" || role === "witness") && isChosen;
    // A learner votes only in a shard that has gone on from its copy, until others have that.
    const votes = membership.voters.includes(nodeId)
      ? isVoter || (input.placed !== undefined && isStillNeeded(nodeId, input))
      : isVoter && hasCaughtUp(nodeId, input);
    (votes ? voters : learners).add(nodeId);
    if (votes && role === "witness" && !isMeta) witnesses.add(nodeId);
  }
  swapSiblings({ voters, learners }, input);
  swapInZone({ voters, learners }, input);
  if (![...voters].some((nodeId) => !witnesses.has(nodeId))) return undefined;
  const target = {
    voters: sorted(voters),
    learners: sorted(learners),
    witnesses: sorted(witnesses),
  };
  const isSame = isSameList(target.voters, membership.voters) &&
    isSameList(target.learners, membership.learners) &&
    isSameList(target.witnesses, membership.witnesses);
  return isSame ? undefined : target;
}

/**
 * Returns the target if a majority of its voters is reachable. Otherwise the voters stay, and only new learners are
 * added, which may later provide that majority.
 */
export function withReachableQuorum(
  target: MembershipTarget,
  { membership, isReachable }: Pick<PlanInput, "membership"> & {
    isReachable(nodeId: NodeId): boolean;
  },
): MembershipTarget | undefined {
  const { voters, learners, witnesses } = membership;
  if (isSameList(target.voters, voters)) return target;
  if (target.voters.filter(isReachable).length * 2 > target.voters.length) return target;
  const added = target.learners.filter((id) => !voters.includes(id) && !learners.includes(id));
  if (added.length === 0) return undefined;
  return { voters, learners: sorted(new Set([...learners, ...added])), witnesses };
}

/** Has each new voter take the place of the other threads of its machine, or wait as a learner. */
function swapSiblings(
  { voters, learners }: Record<"voters" | "learners", Set<NodeId>>,
  { members, membership, placed, removedIds }: PlanInput,
): void {
  const nodes = placed?.nodes.filter((nodeId) => !removedIds.includes(nodeId)) ?? [];
  // The shard is to be on this machine alone.
  if (placed === undefined || nodes.length === 1) return;
  for (const nodeId of nodes.filter((id) => voters.has(id) && !membership.voters.includes(id))) {
    const siblings = siblingsAmong(members, { nodeId, among: [...voters] });
    if (siblings.some((other) => other === placed.leaderId || placed.isUnread)) {
      voters.delete(nodeId);
      learners.add(nodeId);
    } else for (const other of siblings) voters.delete(other);
  }
}

/** Has a new voter take the place of one that leaves its zone, or wait as a learner. */
function swapInZone(
  { voters, learners }: Record<"voters" | "learners", Set<NodeId>>,
  input: PlanInput,
): void {
  const { membership, placed } = input;
  const added = [...voters].filter((nodeId) => !membership.voters.includes(nodeId));
  // Other changes of the voters come first.
  if (placed === undefined || membership.voters.some((nodeId) => !voters.has(nodeId))) return;
  for (const nodeId of added) {
    const giver = giverInZone(nodeId, input);
    if (giver === undefined) continue;
    if (giver === placed.leaderId || placed.isUnread || !voters.has(giver)) {
      voters.delete(nodeId);
      learners.add(nodeId);
    } else voters.delete(giver);
  }
}

/**
 * Returns the voter that a node replaces, if their zone would get half of the votes with both. The group must be
 * healthy: otherwise it needs the new vote at once, and may have no other node to lead the swap.
 */
function giverInZone(nodeId: NodeId, input: PlanInput): NodeId | undefined {
  const { members, membership: { voters }, placed, followers, lastIndex } = input;
  const memberOf = (id: NodeId) => members.find((member) => member.nodeId === id);
  const zoneOf = (id: NodeId) => {
    const member = memberOf(id);
    return member && members.find(({ name }) => name === machineOf(member))?.zone;
  };
  const zone = zoneOf(nodeId);
  if (!zone || placed === undefined || !placed.nodes.includes(nodeId)) return undefined;
  const near = voters.filter((id) => zoneOf(id) === zone);
  const isHealthy = voters.every((id) =>
    id === placed.leaderId ||
    followers.some((follower) => follower.nodeId === id && isAbreast(follower, lastIndex))
  );
  const hasHeir = voters.some((id) => placed.nodes.includes(id) && !memberOf(id)?.isDraining);
  const tips = near.length * 2 < voters.length && (near.length + 1) * 2 >= voters.length + 1;
  return isHealthy && hasHeir && tips
    ? near.find((id) => !placed.nodes.includes(id) && memberOf(id)?.role === "data")
    : undefined;
}

/** Tells whether a node is ready to take the leader's place in one change. Another leader has to swap them. */
export function isInTheWay(input: PlanInput): boolean {
  const { members, placed } = input;
  if (placed === undefined) return false;
  const siblings = siblingsAmong(members, { nodeId: placed.leaderId, among: placed.nodes });
  return placed.nodes.some((nodeId) =>
    hasCaughtUp(nodeId, input) &&
    (siblings.includes(nodeId) || giverInZone(nodeId, input) === placed.leaderId)
  );
}

/**
 * Tells whether the voters that were not chosen can go: all chosen ones vote by then, and a majority responds. While
 * a chosen one is down or lags, the others stay if the group survives more failures with them.
 */
function canDemote({ chosen, membership, removedIds, followers, lastIndex }: PlanInput): boolean {
  if (chosen === undefined) return false;
  const isReady = (nodeId: NodeId) =>
    chosen.reachable.includes(nodeId) &&
    (nodeId === chosen.leaderId ||
      followers.some((follower) => follower.nodeId === nodeId && isAbreast(follower, lastIndex)));
  if (chosen.voters.every(isReady)) return chosen.voters.length > 0;
  const spareCountOf = (ids: readonly NodeId[]) =>
    ids.filter(isReady).length - Math.floor(ids.length / 2) - 1;
  const others = membership.voters
    .filter((nodeId) => !chosen.voters.includes(nodeId) && !removedIds.includes(nodeId));
  return chosen.voters.every((nodeId) => membership.voters.includes(nodeId) || isReady(nodeId)) &&
    spareCountOf(chosen.voters) >= Math.max(0, spareCountOf([...chosen.voters, ...others]));
}

/** Tells whether a voter that is to give a shard up has to stay: until the others can do without it. */
function isStillNeeded(nodeId: NodeId, input: PlanInput): boolean {
  const { placed, membership: { voters }, removedIds, followers, lastIndex } = input;
  if (placed === undefined || nodeId === placed.leaderId || placed.isUnread) return true;
  const nodes = placed.nodes.filter((other) => !removedIds.includes(other));
  const ready = nodes.filter((other) =>
    other === placed.leaderId ||
    followers.some((follower) => follower.nodeId === other && isAbreast(follower, lastIndex))
  );
  return !nodes.every((other) => voters.includes(other)) || ready.length * 2 <= nodes.length;
}

function hasCaughtUp(nodeId: NodeId, { followers, membership, lastIndex }: PlanInput): boolean {
  if (!membership.learners.includes(nodeId)) return false;
  const status = followers.find((follower) => follower.nodeId === nodeId);
  return status !== undefined && isAbreast(status, lastIndex);
}

/** Tells whether a follower is close enough to the end of the log to vote or lead. */
export function isAbreast({ state, matchIndex }: FollowerStatus, lastIndex: number): boolean {
  return state === "replicate" && matchIndex + catchUpEntryCount >= lastIndex;
}

function sorted(ids: ReadonlySet<NodeId>): NodeId[] {
  return [...ids].sort((left, right) => left - right);
}
