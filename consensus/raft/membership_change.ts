/**
 * Membership changes through joint consensus, the leader's side (Raft §4.3).
 *
 * ```
 * change ─▶ C_old,new appended ─▶ committed by both majorities ─▶ C_new appended ─▶ committed by the new one
 * ```
 *
 * Invariants:
 *
 *  1. One change at a time: a membership is committed before the next one is appended.
 *  2. No change before an entry of the leader's own term is committed. Otherwise two leaders could each
 *     append a membership that the other does not know, and commit by majorities that do not overlap (the
 *     bug found in 2015 in changes of one server at a time).
 *  3. A membership is in force once it is appended, and no longer if its entry is replaced (Raft §4.1).
 *
 * @module
 */
import { invariant } from "../../storage/env/mod.ts";
import {
  dataVotersOf,
  encodeMembership,
  finalMembership,
  isJoint,
  isSameMembership,
  isVoter,
  nextMembership,
  refusalOf,
} from "./membership.ts";
import type { LeaderState, RaftState } from "./raft_state.ts";
import type { EntryId, Membership, MembershipTarget } from "./types.ts";

/** Returns whether a change is in progress: the newest membership is joint, or not committed. */
export function isChanging(core: RaftState): boolean {
  return isJoint(core.membership) || core.log.membershipIndex > core.commitIndex;
}

/** Begins a change, or returns why it cannot. */
export function changeMembership(
  core: RaftState,
  target: MembershipTarget,
): EntryId | { refused: string } {
  const { leader, membership } = core;
  if (leader === undefined) return { refused: "this member is not the leader" };
  if (core.isWitness) {
    return { refused: "the leader is a witness and is about to transfer leadership" };
  }
  if (leader.transfer !== undefined) return { refused: "a leadership transfer is in progress" };
  if (isChanging(core)) return { refused: "another change is in progress" };
  if (core.commitIndex < leader.startIndex) return { refused: "the leader is not ready yet" };
  const refused = refusalOf(membership, target);
  if (refused !== undefined) return { refused };
  const next = nextMembership(membership, target);
  if (isSameMembership(next, membership)) return { refused: "nothing would change" };
  if (next.witnesses.length > 0) {
    // A witness may have dropped entries that a new data voter lacks. The two alone could not go on.
    const droppedIndex = Math.max(core.safeIndex, core.durableIndex);
    const late = dataVotersOf(next).find((id) =>
      !isVoter(membership, id) && leader.matchOf(id) < droppedIndex
    );
    if (late !== undefined) {
      return { refused: `node ${late} needs entries that a witness has discarded` };
    }
  }
  return appendMembership(core, leader, next);
}

/** Appends the new membership once the joint one is committed. */
export function continueChange(core: RaftState, leader: LeaderState): void {
  if (!isJoint(core.membership) || core.log.membershipIndex > core.commitIndex) return;
  // The next leader does it: another entry would only delay the transfer.
  if (leader.transfer !== undefined || core.isWitness) return;
  appendMembership(core, leader, finalMembership(core.membership));
}

function appendMembership(core: RaftState, leader: LeaderState, membership: Membership): EntryId {
  const { log, commitIndex, term } = core;
  invariant(
    log.membershipIndex <= commitIndex,
    () => `Membership ${log.membershipIndex} is not committed`,
  );
  const id: EntryId = { index: log.lastIndex + 1, term };
  log.append({ ...id, kind: "membership", payload: encodeMembership(membership) });
  leader.syncFollowers(core);
  core.lastInputMs = core.nowMs;
  core.isPumpDue = true;
  return id;
}
