/**
 * Duties of a leader by time: heartbeats (Raft §3.4), check-quorum (Raft §6.2), and sleep.
 *
 * A leader that has not heard a quorum for an election timeout steps down: another member may lead already,
 * and clients must not wait for this one.
 *
 * A group without work falls asleep in two steps. The leader's heartbeats tell that it is quiet, and
 * followers that have everything stop their election timers. Once all have answered such a round, the
 * leader stops its heartbeats. From then on only the nodes watch each other (`group/liveness.ts`). Any
 * other input wakes the group, except for the rounds of `quiet_round.ts`. A follower whose node is down does not
 * keep it awake: the new connection wakes it.
 *
 * A group with a witness also wakes when its safe index rises, because no member truncates its log beyond that.
 *
 * @module
 */
import { buggify, coverageMark } from "../../storage/env/mod.ts";
import { reviewTransfer, reviewWitness, transferTimeoutMs } from "./leader_transfer.ts";
import { quorumValue } from "./membership.ts";
import { continueChange, isChanging } from "./membership_change.ts";
import type { HeartbeatResponse, Message } from "./message.ts";
import { rankByResponses } from "./narrow_rounds.ts";
import type { Progress } from "./progress.ts";
import type { LeaderState, RaftState } from "./raft_state.ts";
import { confirmReads } from "./read_index.ts";
import { advanceCommit, reviewSafeIndex, startRound } from "./replication.ts";
import { openTerm, stepDown } from "./roles.ts";
import type { NodeId } from "./types.ts";

/** Election timeouts that a witness leads at most. Another member may find a leader with data. */
const witnessElectionTimeouts = 5;

export function tickLeader(core: RaftState, leader: LeaderState): void {
  if (core.isQuiet) return;
  const { nowMs, isWitness } = core;
  const { electionTimeoutMs } = core.options;
  leader.tickedAtMs = nowMs;
  const silenceMsMax = electionTimeoutMs + core.timing.toleranceMs(nowMs);
  if (quorumValue(core.membership, leader.heardAtOf) < nowMs - silenceMsMax) {
    return stepDown(core, "check-quorum: no response from a quorum");
  }
  if (isWitness && nowMs >= leader.sinceMs + witnessElectionTimeouts * transferTimeoutMs(core)) {
    return stepDown(core, "a witness could not transfer leadership");
  }
  // The log may have had no room for the entry that opens the term.
  if (core.log.lastIndex < leader.startIndex) openTerm(core, leader);
  advanceCommit(core);
  if (core.leader !== leader) return;
  const isBeatDue = nowMs >= leader.heartbeatDueMs;
  reviewTransfer(core, leader, { isRepeated: isBeatDue });
  // A transfer that was given up may have held it back.
  if (core.commitIndex >= leader.startIndex) continueChange(core, leader);
  if (!isBeatDue) return;
  reviewWitness(core, leader);
  const isQuiet = mayBeQuiet(core, leader);
  startRound(core, leader, isQuiet);
  if (!isQuiet) leader.quietRound = 0;
  else if (leader.quietRound === 0) {
    leader.quietRound = core.round;
    leader.quietSafeIndex = core.safeIndex;
  }
  leader.dismiss(core);
}

export function nextLeaderTickMs(core: RaftState, leader: LeaderState): number {
  if (core.isQuiet) return Infinity;
  if (leader.followers.length > 0) {
    // Each round for reads puts the next heartbeat off. The other duties of a tick must not wait for ever.
    return Math.min(leader.heartbeatDueMs, leader.tickedAtMs + core.options.electionTimeoutMs / 2);
  }
  // Only a tick ends the hold. Another input may have moved the time past it.
  if (leader.commitHeldUntilMs > leader.tickedAtMs) return leader.commitHeldUntilMs;
  return core.log.lastIndex < leader.startIndex ? leader.heartbeatDueMs : Infinity;
}

export function handleHeartbeatResponse(core: RaftState, response: HeartbeatResponse): void {
  const { leader } = core;
  const { from, round, durableIndex, note } = response;
  const progress = leader?.byId.get(from);
  if (leader === undefined || progress === undefined) return;
  progress.heardAtMs = core.nowMs;
  progress.durableIndex = Math.max(progress.durableIndex, durableIndex);
  wakeForSafeIndex(core, leader);
  if (round > progress.round && round <= core.round) {
    progress.note = note;
    progress.appliedIndex = response.appliedIndex;
    progress.syncMs = response.syncMs;
    progress.round = round;
    // Undefined for a round that is long ago, or of an earlier term.
    progress.roundSentAtMs = leader.roundTimes.at(round - core.round - 1) ?? progress.roundSentAtMs;
    core.timing.observeDelay(core.nowMs - progress.roundSentAtMs, core.nowMs);
    resume(core, progress);
    rankByResponses(core, leader);
    confirmReads(core);
    fallAsleep(core, leader);
  }
  reviewWitness(core, leader);
}

/**
 * Returns messages that only tell the peers that this member is alive. They belong to no round, so they
 * confirm no read and extend no lease. Changes no state.
 */
export function keepAliveMessages(core: RaftState): Message[] {
  const { id: from, term, leader, leaderId } = core;
  if (core.isQuiet || leaderId === undefined || core.log.durableTerm < term) return [];
  const head = { from, term, round: 0, note: 0 };
  if (leader === undefined) {
    return [{ kind: "heartbeatResponse", ...head, to: leaderId, durableIndex: 0 }];
  }
  if (leader.quietRound !== 0) return [];
  const body = { commitIndex: 0, safeIndex: 0, isQuiet: false, noteIndex: 0 };
  return leader.followers.map(({ nodeId: to }) => ({ kind: "heartbeat", ...head, to, ...body }));
}

/** Ends the sleep of a leader. It is sure of nothing before a round has been answered. */
export function wakeLeader(core: RaftState, leader: LeaderState): void {
  core.lastInputMs = core.nowMs;
  leader.quietRound = 0;
  if (!core.isQuiet) return;
  core.isQuiet = false;
  leader.tickedAtMs = core.nowMs;
  for (const progress of leader.followers) {
    // Its silence must keep counting, or it would hold back VACUUM and truncation forever.
    if (progress.wasDownAtSleep) continue;
    progress.sinceMs = core.nowMs;
    // It told nothing in the sleep.
    progress.note = undefined;
  }
  startRound(core, leader);
  core.isPumpDue = true;
}

/** Makes this member's durable index known in a quiet group with a witness. Other groups need nothing. */
export function announceDurable(core: RaftState): void {
  const { id: from, term, leader, leaderId: to, durableIndex } = core;
  if (leader !== undefined) return wakeForSafeIndex(core, leader);
  if (!core.isQuiet || to === undefined || core.membership.witnesses.length === 0) return;
  // Round 0 confirms no read and extends no lease.
  const body = { round: 0, durableIndex, note: 0 };
  core.sendOnceTermIsDurable({ kind: "heartbeatResponse", from, to, term, ...body });
}

/** Ends or prevents the sleep of a leader whose followers have not been sent the current safe index. */
function wakeForSafeIndex(core: RaftState, leader: LeaderState): void {
  if (leader.quietRound === 0 || core.membership.witnesses.length === 0) return;
  reviewSafeIndex(core);
  if (core.safeIndex > leader.quietSafeIndex) wakeLeader(core, leader);
}

/** Asks a living follower where it is, if appends to it may be lost. */
function resume(core: RaftState, progress: Progress): void {
  const { state, matchIndex, stillIndex, isPaused, isShort } = progress;
  const isWaiting = state === "replicate" && matchIndex + 1 < progress.nextIndex;
  const isLost = isWaiting && stillIndex === matchIndex;
  // The answer to an append also tells whether a log that ran out of room has some again.
  if ((state === "probe" && isPaused) || isLost || isShort) progress.isProbeDue = true;
  progress.stillIndex = isWaiting ? matchIndex : -1;
  if (progress.isProbeDue || state === "snapshot") core.isPumpDue = true;
}

/** Returns whether the group has had no work for a while, and all members have everything. */
function mayBeQuiet(core: RaftState, leader: LeaderState): boolean {
  const { quietAfterMs, heartbeatMs, electionTimeoutMs } = core.options;
  const idleMs = core.nowMs - core.lastInputMs;
  const isHurried = idleMs >= heartbeatMs && quietAfterMs < Infinity && core.sleepPolicy?.isCrowded;
  const isDue = idleMs >= quietAfterMs || isHurried || buggify("sleep_early");
  if (!isDue || leader.followers.length === 0) return false;
  const { lastIndex, storedIndex, isShort } = core.log;
  if (Math.min(core.commitIndex, storedIndex, core.appliedIndex) < lastIndex) return false;
  // A leader short of room stays awake: it learns only from answers whether the others have some.
  if (isChanging(core) || isShort || leader.transfer !== undefined) return false;
  const { waitingReads, freshReads, roundReads } = leader;
  if (waitingReads.length + freshReads.length + roundReads.length > 0) return false;
  const upOf = (nodeId: NodeId): number => isDown(core, leader.byId.get(nodeId)) ? 0 : 1;
  if (quorumValue(core.membership, upOf) === 0) return false;
  return leader.followers.every((progress) =>
    isDown(core, progress) ||
    progress.matchIndex === lastIndex && !progress.isShort &&
      progress.heardAtMs >= core.nowMs - electionTimeoutMs
  );
}

function fallAsleep(core: RaftState, leader: LeaderState): void {
  const { quietRound } = leader;
  if (quietRound === 0 || core.isQuiet || !mayBeQuiet(core, leader)) return;
  if (leader.followers.some((one) => one.round < quietRound && !isDown(core, one))) return;
  for (const progress of leader.followers) progress.wasDownAtSleep = isDown(core, progress);
  coverageMark("sleep with a follower down", leader.followers.some((one) => one.wasDownAtSleep));
  coverageMark("sleep among many awake groups", core.sleepPolicy?.isCrowded === true);
  core.isQuiet = true;
}

/** A removed member does not count as down: only ticks dismiss it. */
function isDown(core: RaftState, progress: Progress | undefined): boolean {
  return progress?.leaveByMs === Infinity && core.sleepPolicy?.isDown(progress.nodeId) === true;
}
