/**
 * Sends most rounds of a busy reader to a quorum only, which saves a node of three half of its messages for reads.
 *
 * A _full_ round goes to all followers, and those whose responses complete its quorum are the _fastest_. For a short
 * time, rounds that only confirm reads go to these. They do not postpone the next heartbeat, which confirms the reads if
 * one of the fastest has failed.
 *
 * To Raft this is message loss: a read still needs a quorum's responses to a round that began after it.
 *
 * @module
 */
import { quorumValue } from "./membership.ts";
import type { LeaderState, RaftState } from "./raft_state.ts";

/** The time after a full round from which the next one compares the followers again. */
const narrowMsMax = 10;
/** A round that is unconfirmed for this long suggests that one of the fastest has paused. */
const overdueMs = 2;

/** Returns whether a round for reads may go to the fastest followers only. */
export function mayNarrowRound(core: RaftState, leader: LeaderState): boolean {
  const { id, nowMs, membership } = core;
  if (nowMs - leader.fullRoundAtMs >= narrowMsMax || leader.quietRound !== 0) return false;
  const [oldest] = leader.roundReads;
  const oldestAtMs = oldest && leader.roundTimes.at(oldest.round - core.round - 1);
  if (oldest !== undefined && nowMs - (oldestAtMs ?? -Infinity) >= overdueMs) return false;
  const isFastest = (nodeId: number): number =>
    nodeId === id || leader.byId.get(nodeId)?.isFastest === true ? 1 : 0;
  return quorumValue(membership, isFastest) === 1;
}

/** Notes the start of a full round. */
export function noteFullRound({ round, nowMs }: RaftState, leader: LeaderState): void {
  leader.fullRoundAtMs = nowMs;
  leader.racedRound ??= round;
}

/** Chooses the fastest followers, if a quorum has just responded to a full round. */
export function rankByResponses({ membership }: RaftState, leader: LeaderState): void {
  const { racedRound } = leader;
  if (racedRound === undefined || quorumValue(membership, leader.roundOf) < racedRound) return;
  leader.racedRound = undefined;
  for (const progress of leader.followers) progress.isFastest = progress.round >= racedRound;
}
