/**
 * The way on for a group that has lost its majority for good. It is not Raft, and may lose committed entries.
 *
 * 1. Somebody outside chooses a term that no member has reached, and gives it to all survivors as their floor. No
 *    log has it. So nobody leads, follows or votes any more, and the logs stand still.
 * 2. It compares the logs, and names one member.
 * 3. That one appends a membership in the term of the floor. Now its log has the floor, and it is elected as usual.
 *
 * Invariant: nobody leads in the term of the floor, and it has one entry.
 *
 * @module
 */
import { encodeMembership } from "./membership.ts";
import type { RaftState } from "./raft_state.ts";
import { becomeFollower, stepDown } from "./roles.ts";
import type { EntryId, Membership } from "./types.ts";

/** The log of a member, as far as it is needed to compare it with others. Plain data. */
export interface LogStand {
  readonly term: number;
  /** Entries up to it are gone. */
  readonly baseIndex: number;
  /** The last entry that it knows to be committed. */
  readonly committed: EntryId;
  /** The last entry of each term behind that one, in order. */
  readonly tail: readonly EntryId[];
  readonly membership: Membership;
  /** True if a restart would find the same log. */
  readonly isStored: boolean;
}

export function standOf({ term, log, commitIndex }: RaftState): LogStand {
  const idOf = (index: number) => ({ index, term: log.termOf(index) ?? 0 });
  const tail: EntryId[] = [];
  for (let index = log.lastIndex; index > commitIndex;) {
    tail.unshift(idOf(index));
    index = log.lastIndexOfTerm(index, tail[0].term - 1);
  }
  return {
    term,
    baseIndex: log.base.index,
    committed: idOf(commitIndex),
    tail,
    membership: log.membership,
    isStored: log.storedIndex === log.lastIndex,
  };
}

/** Raises the floor to the beginning of a term. @returns `true` if that stops this member. */
export function fence(core: RaftState, term: number): boolean {
  if (term <= core.floor.term) return false;
  core.floor = { index: 0, term };
  if (core.hasFloor(core.log)) return false;
  core.offer = undefined;
  stepDown(core, "the majority is lost");
  return true;
}

/** Appends the entry that has the floor. Does nothing if the floor is another, or the log has it. */
export function takeOver(core: RaftState, term: number, membership: Membership): void {
  if (term !== core.floor.term || core.hasFloor(core.log)) return;
  const why = "forced recovery after quorum loss";
  becomeFollower(core, { term: Math.max(core.term, term), leaderId: undefined, why });
  const payload = encodeMembership(membership);
  core.log.append({ index: core.log.lastIndex + 1, term, kind: "membership", payload });
}
