/**
 * Memberships: majorities, and the two steps of a change (Raft §4.3).
 *
 * ```
 * C_old ──▶ C_old,new (joint: decisions need a majority of both) ──▶ C_new
 * ```
 *
 * If the voters stay the same, one step is enough: no decision depends on learners.
 *
 * Invariants:
 *
 *  1. Lists are in rising order, without repetition. No member is both voter and learner.
 *  2. At least one voter of each half keeps data.
 *  3. A voter with data never becomes a witness while it is a voter, nor the other way round.
 *
 * @module
 */
import { ByteReader, ByteWriter, MalformedBytesError } from "../../storage/env/mod.ts";
import type { Membership, MembershipTarget, NodeId } from "./types.ts";

// On disk and on the wire: never renumber.
const version = 1;

const memberCountMax = 1_024;

/** Reused by every call of `majorityValue`: calls do not nest. */
let scratch: number[] = [];

export type VoteOutcome = "won" | "lost" | "open";

/** Returns the highest value that a majority has reached; `Infinity` if there are no voters. */
export function majorityValue(
  voters: readonly NodeId[],
  valueOf: (nodeId: NodeId) => number,
): number {
  const count = voters.length;
  if (count === 0) return Infinity;
  if (count === 1) return valueOf(voters[0]);
  if (scratch.length < count) scratch = new Array(count).fill(0);
  // Insertion sort: a handful of numbers, and nothing is allocated.
  for (let place = 0; place < count; place++) {
    const value = valueOf(voters[place]);
    let at = place;
    while (at > 0 && scratch[at - 1] > value) {
      scratch[at] = scratch[at - 1];
      at--;
    }
    scratch[at] = value;
  }
  // In rising order, the values from this place on are a majority.
  return scratch[count - (Math.floor(count / 2) + 1)];
}

/** Returns the highest value that a quorum has reached: in a joint membership, a majority of both halves. */
export function quorumValue(membership: Membership, valueOf: (nodeId: NodeId) => number): number {
  const value = majorityValue(membership.voters, valueOf);
  if (membership.votersOutgoing.length === 0) return value;
  return Math.min(value, majorityValue(membership.votersOutgoing, valueOf));
}

/** Returns whether a quorum has granted its vote, or cannot do so any more. */
export function voteOutcome(
  membership: Membership,
  votes: ReadonlyMap<NodeId, boolean>,
): VoteOutcome {
  const value = quorumValue(membership, (nodeId) => {
    const isGranted = votes.get(nodeId);
    return isGranted === undefined ? 0 : isGranted ? 1 : -1;
  });
  if (value > 0) return "won";
  return value < 0 ? "lost" : "open";
}

/** Returns whether a change of voters is in progress. */
export function isJoint(membership: Membership): boolean {
  return membership.votersOutgoing.length > 0;
}

/** Returns whether a member is a voter of either half. */
export function isVoter(membership: Membership, nodeId: NodeId): boolean {
  return membership.voters.includes(nodeId) || membership.votersOutgoing.includes(nodeId);
}

export function isLoneVoter(membership: Membership, nodeId: NodeId): boolean {
  const { voters, votersOutgoing } = membership;
  return voters.length === 1 && voters[0] === nodeId && votersOutgoing.length === 0;
}

/** Returns whether a member is a voter without data. */
export function isWitness(membership: Membership, nodeId: NodeId): boolean {
  return membership.witnesses.includes(nodeId);
}

/** Returns all members, in rising order. */
export function membersOf({ voters, votersOutgoing, learners }: Membership): readonly NodeId[] {
  if (votersOutgoing.length + learners.length === 0) return voters;
  return sortedSet([...voters, ...votersOutgoing, ...learners]);
}

/** Returns the voters of both halves that keep data. */
export function dataVotersOf({ voters, votersOutgoing, witnesses }: Membership): readonly NodeId[] {
  if (votersOutgoing.length + witnesses.length === 0) return voters;
  return sortedSet([...voters, ...votersOutgoing]).filter((id) => !witnesses.includes(id));
}

export function isSameMembership(left: Membership, right: Membership): boolean {
  const others = listsOf(right);
  return listsOf(left).every((list, at) => isSameList(list, others[at]));
}

/** Returns the membership that a group begins with. */
export function initialMembership(target: MembershipTarget): Membership {
  return {
    voters: sortedSet(target.voters),
    votersOutgoing: [],
    learners: sortedSet(target.learners),
    witnesses: sortedSet(target.witnesses),
  };
}

/** Returns why a membership cannot become another one; undefined if it can. */
export function refusalOf(current: Membership, target: MembershipTarget): string | undefined {
  const { voters, learners, witnesses } = initialMembership(target);
  if (voters.length === 0) return "a group needs at least one voter";
  const both = voters.find((id) => learners.includes(id));
  if (both !== undefined) return `node ${both} cannot be voter and learner`;
  const stray = witnesses.find((id) => !voters.includes(id));
  if (stray !== undefined) return `node ${stray} cannot be a witness without being a voter`;
  if (witnesses.length === voters.length) return "at least one voter must store data";
  const turned = voters.find((id) =>
    isVoter(current, id) && isWitness(current, id) !== witnesses.includes(id)
  );
  if (turned === undefined) return undefined;
  return isWitness(current, turned)
    ? `node ${turned} is a witness and stores no data: remove it first`
    : `node ${turned} stores data: remove it before adding it as a witness`;
}

/**
 * Returns the membership to append on the way to a target: a joint one if voters come or go, else the target
 * itself.
 *
 * @param current Not joint.
 */
export function nextMembership(current: Membership, target: MembershipTarget): Membership {
  const wanted = initialMembership(target);
  if (isSameList(wanted.voters, current.voters)) return wanted;
  return {
    ...wanted,
    votersOutgoing: current.voters,
    witnesses: sortedSet([...current.witnesses, ...wanted.witnesses]),
  };
}

export function finalMembership({ voters, learners, witnesses }: Membership): Membership {
  const kept = witnesses.filter((id) => voters.includes(id));
  return { voters, votersOutgoing: [], learners, witnesses: kept };
}

/** Returns the bytes of a membership, owned by the caller. */
export function encodeMembership(membership: Membership): Uint8Array {
  const out = new ByteWriter(32);
  out.u8(version);
  for (const list of listsOf(membership)) {
    out.varint(list.length);
    for (const id of list) out.varint(id);
  }
  return out.copy();
}

/** Reads a membership. @throws {MalformedBytesError} on anything else. */
export function decodeMembership(bytes: Uint8Array): Membership {
  const reader = new ByteReader(bytes);
  const found = reader.u8();
  if (found !== version) throw new MalformedBytesError(`Invalid membership: version ${found}`);
  const voters = readList(reader);
  const votersOutgoing = readList(reader);
  const learners = readList(reader);
  const witnesses = readList(reader);
  if (reader.remaining > 0) {
    throw new MalformedBytesError(`Invalid membership: ${reader.remaining} trailing bytes`);
  }
  return { voters, votersOutgoing, learners, witnesses };
}

function listsOf(membership: Membership): (readonly NodeId[])[] {
  const { voters, votersOutgoing, learners, witnesses } = membership;
  return [voters, votersOutgoing, learners, witnesses];
}

function readList(reader: ByteReader): NodeId[] {
  const count = reader.varint();
  if (count > memberCountMax) throw new MalformedBytesError(`Invalid membership: ${count} members`);
  const list: NodeId[] = [];
  for (let place = 0; place < count; place++) {
    const id = reader.varint();
    if (id < 1 || (place > 0 && id <= list[place - 1])) {
      throw new MalformedBytesError(`Invalid membership: ${id} at position ${place}`);
    }
    list.push(id);
  }
  return list;
}

function sortedSet(ids: readonly NodeId[]): NodeId[] {
  return [...new Set(ids)].sort((left, right) => left - right);
}

export function isSameList(left: readonly NodeId[], right: readonly NodeId[]): boolean {
  return left.length === right.length && left.every((id, at) => id === right[at]);
}
