/**
 * Judges the replicas of a shard that are left after nodes were lost, as pure functions: whether they can go on by
 * themselves, and else which one the shard goes on from.
 *
 * Invariant: the chosen log has every entry that any survivor knows to be committed. So no survivor has applied
 * what the shard lacks afterwards. If the survivors are a majority, it has all committed entries.
 *
 * @module
 */
import type { EntryId, LogStand, Membership, NodeId } from "../../../consensus/mod.ts";

/** A replica on a node that is left. */
export interface Survivor extends LogStand {
  readonly nodeId: NodeId;
  readonly groupId: number;
  /** Absent on a witness. */
  readonly data?: {
    /** False on the target of a split or a merge that lacks a part of its sources. */
    readonly isWhole: boolean;
    readonly lastVersion: number;
  };
}

/** The replicas that a shard goes on from. */
export interface Heirs {
  /** The one with the best log. */
  readonly log: Survivor;
  /** The same, unless that is a witness: then the copy to which it hands over. */
  readonly copy: Survivor;
}

/** Tells whether the survivors can elect a leader, and keep their data, by the rules of Raft. */
export function canGoOn(survivors: readonly Survivor[], floor: EntryId | undefined): boolean {
  return survivors.some((candidate) => {
    const { voters, votersOutgoing } = candidate.membership;
    const willing = survivors.filter((other) => compare(lastOf(other), lastOf(candidate)) <= 0);
    const among = (half: readonly NodeId[]) =>
      willing.filter(({ nodeId }) => half.includes(nodeId));
    return reaches(candidate, floor) && voters.includes(candidate.nodeId) &&
      among(voters).some(({ data }) => data !== undefined) &&
      [voters, votersOutgoing].every((half) =>
        half.length === 0 || among(half).length * 2 > half.length
      );
  });
}

/**
 * Returns the replicas that a shard goes on from, or why there are none.
 *
 * @param floor That of its last move. A log without it is of a node that was still getting the shard.
 */
export function heirsOf(
  survivors: readonly Survivor[],
  floor: EntryId | undefined,
): Heirs | "no_copy" | "witness_ahead" {
  const isCopy = (one: Survivor) => one.data !== undefined && reaches(one, floor);
  if (!survivors.some((one) => isCopy(one) && one.data?.isWhole)) return "no_copy";
  const [committed] = survivors.map((one) => one.committed)
    .sort((left, right) => right.index - left.index);
  const ranked = survivors.toSorted((left, right) =>
    compare(lastOf(right), lastOf(left)) || Number(isCopy(right)) - Number(isCopy(left)) ||
    left.nodeId - right.nodeId
  );
  // A later last term is not enough: that entry may have been replaced by an older one (Raft §3.6.2).
  for (const log of ranked.filter((one) => has(one, committed))) {
    // A witness can bring a copy nothing but the entries that it still has.
    const copy = isCopy(log)
      ? log
      : ranked.find((one) => isCopy(one) && one.committed.index >= log.baseIndex);
    if (copy !== undefined && (log === copy || log.data === undefined)) return { log, copy };
  }
  return "witness_ahead";
}

/** Returns the first membership after a recovery. All other replicas are added to it as after a move. */
export function membershipOf({ log, copy }: Heirs): Membership {
  return {
    voters: [...new Set([log.nodeId, copy.nodeId])].sort((left, right) => left - right),
    votersOutgoing: [],
    learners: [],
    witnesses: log === copy ? [] : [log.nodeId],
  };
}

function lastOf({ committed, tail }: LogStand): EntryId {
  return tail.at(-1) ?? committed;
}

/** Tells whether a log has any entry, and the floor. */
function reaches(stand: LogStand, floor: EntryId = { index: 1, term: 0 }): boolean {
  return compare(lastOf(stand), floor) >= 0;
}

/** Tells whether a log has a committed entry. */
function has({ committed, tail }: LogStand, { index, term }: EntryId): boolean {
  return index <= committed.index || tail.find((end) => end.index >= index)?.term === term;
}

function compare(left: EntryId, right: EntryId): number {
  return left.term - right.term || left.index - right.index;
}
