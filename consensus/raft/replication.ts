/**
 * Log replication, the leader's side (Raft §3.5), and the rule of commitment (Raft §3.6.2).
 *
 * Inputs send nothing by themselves: `pump` looks at every follower once a turn. So the entries of a turn
 * share an append (Raft §10.2.2), and the commit index goes with the next one. If none follows, a heartbeat
 * of round 0 tells it, and is not answered.
 *
 * The leader sends entries while its own disk still writes them (Raft §10.2.1). It counts its own log once it
 * is durable.
 *
 * Answers may be late, doubled or overtaken. A follower keeps what it has accepted in this term, so the
 * leader believes any such answer; a refusal counts only if it can be about the last append. It names an
 * entry by index and term, and the leader skips all of its own entries of newer terms: one message for each
 * term that differs, not for each entry.
 *
 * @module
 */
import { buggify, coverageMark, invariant } from "../../storage/env/mod.ts";
import { canDefer, postponeHeartbeat, rankFollower } from "./deferral.ts";
import { bestDataVoter, reviewTransfer, reviewWitness, tellToCampaign } from "./leader_transfer.ts";
import { dataVotersOf, isJoint, quorumValue } from "./membership.ts";
import { continueChange } from "./membership_change.ts";
import type { AppendResponse } from "./message.ts";
import { mayNarrowRound, noteFullRound } from "./narrow_rounds.ts";
import type { Progress } from "./progress.ts";
import { entrySizeBytes } from "./raft_log.ts";
import type { LeaderState, RaftState } from "./raft_state.ts";
import { bindReads, confirmReads, releaseReads } from "./read_index.ts";
import type { EntryLoad } from "./ready.ts";
import { stepDown } from "./roles.ts";
import type { Entry } from "./types.ts";

/** Rounds whose sending time is kept, at least. */
const roundTimeCountMin = 1_024;

/** Appends that one load from the log fills at most. */
const loadAppendCountMax = 4;

const noEntries: readonly Entry[] = [];

/** Sends every follower the messages that it is due. */
export function pump(core: RaftState): void {
  if (!core.isPumpDue) return;
  core.isPumpDue = false;
  const { leader } = core;
  if (leader === undefined) return;
  if (leader.freshReads.length > 0) startRound(core, leader, false, mayNarrowRound(core, leader));
  for (const progress of leader.followers) {
    if (!canDefer(core, leader, progress)) sendDue(core, progress);
    else coverageMark("append deferred", progress.nextIndex <= core.log.lastIndex);
  }
  postponeHeartbeat(core, leader);
  if (leader.followers.length > 0) leader.dismiss(core);
}

/** Sends a follower the entries that were loaded for it; none if the load has failed. They are not kept. */
export function sendLoaded(core: RaftState, load: EntryLoad, entries: readonly Entry[]): void {
  const progress = core.leader?.byId.get(load.nodeId);
  if (progress === undefined || load.term !== core.term) return;
  progress.isLoading = false;
  sendDue(core, progress, entries);
}

/**
 * Sends a round of heartbeats. Once a quorum has answered it, the leadership is confirmed (Raft §6.4).
 *
 * @param isNarrow Sends it only to the fastest followers.
 */
export function startRound(
  core: RaftState,
  leader: LeaderState,
  isQuiet = false,
  isNarrow = false,
): void {
  const { nowMs } = core;
  const round = ++core.round;
  leader.roundTimes.push(nowMs);
  if (leader.roundTimes.length > 2 * roundTimeCountMin) {
    leader.roundTimes.splice(0, roundTimeCountMin);
  }
  if (!isNarrow) {
    leader.heartbeatDueMs = nowMs + core.options.heartbeatMs;
    noteFullRound(core, leader);
    reviewSafeIndex(core);
  }
  for (const progress of leader.followers) {
    if (!isNarrow || progress.isFastest) sendHeartbeat(core, progress, { round, isQuiet });
    else coverageMark("round for reads skips a follower");
  }
  bindReads(core, round);
  confirmReads(core);
}

/** Raises the index up to which the machines of all data voters are durable. */
export function reviewSafeIndex(core: RaftState): void {
  const { id, leader } = core;
  if (leader === undefined) return;
  let index = Infinity;
  for (const nodeId of dataVotersOf(core.membership)) {
    const member = nodeId === id ? core : leader.byId.get(nodeId);
    index = Math.min(index, member?.durableIndex ?? 0);
  }
  if (index !== Infinity) core.safeIndex = Math.max(core.safeIndex, index);
}

export function handleAppendResponse(core: RaftState, response: AppendResponse): void {
  const { leader } = core;
  const progress = leader?.byId.get(response.from);
  if (leader === undefined || progress === undefined) return;
  progress.heardAtMs = core.nowMs;
  progress.durableIndex = Math.max(progress.durableIndex, response.durableIndex);
  if (response.isAccepted) accepted(core, progress, response);
  else if (progress.state !== "snapshot") refused(core, progress, response);
  core.isPumpDue = true;
  // The leadership may have ended with the commit.
  if (core.leader !== leader) return;
  reviewWitness(core, leader);
  reviewTransfer(core, leader);
}

/**
 * Commits the entries that a quorum has (Raft §3.5). Only entries of the leader's own term are counted;
 * those of older terms are committed with them (Raft §3.6.2, Figure 3.7).
 */
export function advanceCommit(core: RaftState): void {
  const { leader } = core;
  if (leader === undefined || core.nowMs < leader.commitHeldUntilMs) return;
  const index = quorumValue(core.membership, leader.matchOf);
  if (index <= core.commitIndex || index < leader.startIndex) return;
  core.commitTo(index);
  core.isPumpDue = true;
  releaseReads(core);
  continueChange(core, leader);
  leaveIfRemoved(core, leader);
}

/** Returns whether too few members have room for writes: the leader is to take no more. */
export function lacksRoom(core: RaftState, leader: LeaderState): boolean {
  const { followers, byId } = leader;
  const { isShort } = core.log;
  if (followers.length === 0) return isShort;
  if (!isShort && !followers.some((progress) => progress.isFull || progress.isShort)) return false;
  const heardMs = core.nowMs - core.options.electionTimeoutMs;
  const hasRoom = (nodeId: number): number => {
    if (nodeId === core.id) return isShort ? 0 : 1;
    const progress = byId.get(nodeId);
    // A member that is away, or fetches a snapshot, takes nothing now.
    const isThere = progress !== undefined && progress.state !== "snapshot" &&
      progress.heardOrAwaitedAtMs >= heardMs;
    return isThere && !progress.isFull && !progress.isShort ? 1 : 0;
  };
  return quorumValue(core.membership, hasRoom) < 1;
}

function accepted(core: RaftState, progress: Progress, response: AppendResponse): void {
  const { log } = core;
  const { matchIndex, isFull } = response;
  invariant(
    matchIndex <= log.lastIndex,
    () => `Node ${progress.nodeId} has ${matchIndex}, the leader ${log.lastIndex}`,
  );
  progress.isFull = false;
  progress.isShort = isFull;
  const isNews = progress.accepted(matchIndex);
  const isFound = progress.state === "probe"
    ? matchIndex >= progress.matchIndex
    : progress.state === "snapshot" && log.termOf(progress.matchIndex) !== undefined;
  if (isFound) progress.replicate();
  if (isNews && core.leader !== undefined) rankFollower(core, core.leader, progress);
  if (isNews) advanceCommit(core);
}

function refused(core: RaftState, progress: Progress, response: AppendResponse): void {
  const { previousIndex, matchIndex: hintIndex, hintTerm } = response;
  if (response.isFull) {
    // The follower has dropped the entries that were not durable. It is asked again after its next answer to a heartbeat.
    progress.isFull = true;
    progress.probe(progress.matchIndex + 1);
    progress.isPaused = true;
    return;
  }
  // A late answer.
  if (previousIndex <= progress.matchIndex) return;
  // An append was lost on the way. The last entry that both logs have is known.
  if (progress.state === "replicate") return progress.probe(progress.matchIndex + 1);
  if (previousIndex !== progress.nextIndex - 1) return;
  const index = hintTerm > 0 ? core.log.lastIndexOfTerm(hintIndex, hintTerm) : hintIndex;
  progress.probe(Math.min(previousIndex, index + 1));
}

function sendDue(core: RaftState, progress: Progress, loaded?: readonly Entry[]): void {
  if (progress.state === "snapshot") return offerSnapshot(core, progress);
  let isSent = false;
  if (progress.isProbeDue || (progress.state === "probe" && !progress.isPaused)) {
    isSent = sendAppend(core, progress, loaded);
  }
  while (
    progress.state === "replicate" && progress.nextIndex <= core.log.lastIndex &&
    progress.hasRoom(core.options)
  ) {
    isSent = sendAppend(core, progress, loaded);
    if (!isSent) break;
  }
  if (isSent) return;
  const commitIndex = Math.min(core.commitIndex, progress.matchIndex);
  if (progress.commitSentIndex < commitIndex) {
    sendHeartbeat(core, progress, { round: 0, isQuiet: false });
  }
}

/**
 * Sends the entries from `nextIndex` on, or none to ask where the follower is. If the log lacks the entry
 * before, it offers a snapshot and returns false. It also returns false while the entries are being loaded.
 */
function sendAppend(core: RaftState, progress: Progress, loaded?: readonly Entry[]): boolean {
  const { log } = core;
  const { nextIndex, isFull, state, matchIndex } = progress;
  const previousIndex = nextIndex - 1;
  const previousTerm = log.termOf(previousIndex);
  if (previousTerm === undefined) {
    progress.waitForSnapshot();
    offerSnapshot(core, progress);
    return false;
  }
  // A follower whose disk was full is asked with a single entry.
  const isAsking = progress.isProbeDue && !isFull;
  const entries = isAsking || nextIndex > log.lastIndex
    ? noEntries
    : nextEntries(core, progress, loaded);
  if (entries === undefined) return false;
  const lastIndex = previousIndex + entries.length;
  invariant(
    entries.length === 0 || entries[0].index === nextIndex,
    () => `Wanted entry ${nextIndex}, got ${entries[0].index}`,
  );
  core.send({
    kind: "append",
    from: core.id,
    to: progress.nodeId,
    term: core.term,
    previousIndex,
    previousTerm,
    entries,
    commitIndex: core.commitIndex,
    safeIndex: core.safeIndex,
  });
  progress.isProbeDue = false;
  progress.sentAtMs = core.nowMs;
  if (state === "probe") {
    progress.isPaused = true;
  } else if (entries.length > 0) {
    let sizeBytes = 0;
    for (const entry of entries) sizeBytes += entrySizeBytes(entry);
    progress.sent(lastIndex, sizeBytes);
  }
  const commitIndex = Math.min(core.commitIndex, matchIndex, lastIndex);
  progress.commitSentIndex = Math.max(progress.commitSentIndex, commitIndex);
  return true;
}

/** Returns the entries of a follower's next append; undefined if they have to be loaded first. */
function nextEntries(
  core: RaftState,
  progress: Progress,
  loaded: readonly Entry[] | undefined,
): readonly Entry[] | undefined {
  const { log, options } = core;
  const { nextIndex, isFull } = progress;
  const sizeBytesMax = isFull || buggify("append_single") ? 1 : options.appendSizeBytesMax;
  // After a failed load, the synchronous read succeeds or reports the cause.
  if (nextIndex >= log.firstCachedIndex || loaded?.length === 0) {
    return log.entries(nextIndex, { to: log.lastIndex, sizeBytesMax });
  }
  const start = nextIndex - (loaded?.[0].index ?? 0);
  if (loaded?.[start] === undefined) return void requestLoad(core, progress);
  let end = start + 1;
  for (let sizeBytes = entrySizeBytes(loaded[start]); end < loaded.length; end++) {
    sizeBytes += entrySizeBytes(loaded[end]);
    if (sizeBytes > sizeBytesMax) break;
  }
  return loaded.slice(start, end);
}

/** Asks for about as many entries as a follower's window takes now. */
function requestLoad({ log, options, loads, term }: RaftState, progress: Progress): void {
  const { nodeId, nextIndex, state, inFlightBytes, isLoading } = progress;
  if (isLoading) return;
  progress.isLoading = true;
  const sizeBytesMax = Math.min(
    (state === "replicate" ? loadAppendCountMax : 1) * options.appendSizeBytesMax,
    Math.max(options.appendSizeBytesMax, options.inFlightSizeBytesMax - inFlightBytes),
  );
  loads.push({ nodeId, term, from: nextIndex, to: log.firstCachedIndex - 1, sizeBytesMax });
}

/**
 * Offers a snapshot (Raft §5), again after a while: the offer may be lost, or the follower may have
 * restarted.
 */
function offerSnapshot(core: RaftState, progress: Progress): void {
  // A witness has no data to give: such followers wait for another leader.
  if (core.isWitness) return;
  if (core.nowMs < progress.snapshotOfferedAtMs + core.options.electionTimeoutMs) return;
  progress.snapshotOfferedAtMs = core.nowMs;
  const { index, term: indexTerm } = core.log.base;
  core.send({
    kind: "snapshot",
    from: core.id,
    to: progress.nodeId,
    term: core.term,
    index,
    indexTerm,
    membership: core.log.membershipAt(index),
  });
}

function sendHeartbeat(
  core: RaftState,
  progress: Progress,
  { round, isQuiet }: { readonly round: number; readonly isQuiet: boolean },
): void {
  const commitIndex = Math.min(core.commitIndex, progress.matchIndex);
  progress.commitSentIndex = Math.max(progress.commitSentIndex, commitIndex);
  progress.sentAtMs = core.nowMs;
  core.send({
    kind: "heartbeat",
    from: core.id,
    to: progress.nodeId,
    term: core.term,
    commitIndex,
    safeIndex: core.safeIndex,
    round,
    isQuiet,
    note: 0,
    noteIndex: 0,
  });
}

/** Steps down after the commit of a membership without this member (Raft §4.2.2). */
function leaveIfRemoved(core: RaftState, leader: LeaderState): void {
  const { membership, log } = core;
  if (isJoint(membership) || log.membershipIndex > core.commitIndex) return;
  if (membership.voters.includes(core.id)) return;
  // The others learn of the commit, and the best of them does not wait for its election timeout.
  pump(core);
  const best = bestDataVoter(core, leader);
  if (best !== undefined && best.matchIndex === log.lastIndex) {
    tellToCampaign(core, leader, best.nodeId);
  }
  stepDown(core, "no longer a voter");
}
