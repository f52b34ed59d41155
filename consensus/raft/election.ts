/**
 * Leader election (Raft §3.4), with Pre-Vote (Raft §9.6).
 *
 * ```
 * timeout ─▶ preVote to all ─▶ a majority would vote ─▶ term + 1, own vote ─(durable)─▶ vote to all
 * ```
 *
 * Requests for votes leave once the term, the own vote and the log are durable. Otherwise a candidate could
 * lose the end of its log in a crash, and then lead by votes for the longer log.
 *
 * A member that heard a leader within an election timeout takes part in no election (Raft §4.2.3): a member
 * that cannot hear the leader disturbs nobody. The leader's lease relies on this (Raft §6.4.1), so the member
 * does not stand for election itself either, and after a restart it waits as if it had just heard a leader.
 *
 * On slow disks and after failed elections the timeout grows (`election_timing.ts`).
 *
 * Two elections are forced, and pass over a living leader: one that the leader asked for, as it has given up
 * its lease for the rest of its term; and one that an operator asked for, after which the new leader waits
 * before it commits.
 *
 * @module
 */
import { buggify } from "../../storage/env/mod.ts";
import { isVoter, voteOutcome } from "./membership.ts";
import type { VoteRequest, VoteResponse } from "./message.ts";
import type { RaftState } from "./raft_state.ts";
import { becomeCandidate, becomeLeader, becomePreCandidate, stepDown } from "./roles.ts";

/** Election timeouts that a leader whose process is gone is still respected: longer than its lease. */
const lostElectionTimeouts = 0.75;

/** Election timeouts over which members spread their elections after the leader's process is gone. */
const lostSpreadElectionTimeouts = 0.25;

/** A reluctant member stands for election after so many timeouts: by then nobody else can lead. */
const reluctantElectionTimeouts = 4;

/** Extension of the timeout from which a follower yields to another candidate: a split vote costs more. */
const yieldFactorMin = 1.25;

export function tickElection(core: RaftState): void {
  if (core.isQuiet) return;
  if (core.isAlone && core.role !== "candidate") return startElection(core, "the only voter");
  if (core.nowMs < core.electionDeadlineMs) return;
  if (!mayStand(core)) {
    core.leaderId = undefined;
    core.resetElectionTimer();
  } else if (core.timing.isSyncing && core.log.isStoring) {
    // Its own vote is still on its way to a slow disk. In another term that would begin again.
    core.resetElectionTimer();
  } else if (hearsLeader(core)) {
    core.electionDeadlineMs = Math.max(core.guardUntilMs, core.nowMs + 1);
  } else if (core.isReluctant && ++core.passedCount % reluctantElectionTimeouts !== 0) {
    core.resetElectionTimer();
  } else {
    startPreVote(core, core.isLeaderLost ? "leader lost" : "election time-out");
  }
}

/** Restarts the timer once the term and vote are durable: only then can the other members respond. */
export function handleStored(core: RaftState): void {
  if (!core.timing.isSyncing || core.log.isStoring || core.isHardStateDue) return;
  core.timing.isSyncing = false;
  core.awaitElection();
}

/** Discounts time during which this process could not read messages from the silence of its peers. */
export function discountStall(core: RaftState, stallMs: number): void {
  const { leader, nowMs } = core;
  if (leader !== undefined) {
    for (const progress of leader.followers) {
      progress.sinceMs = Math.min(nowMs, progress.heardOrAwaitedAtMs + stallMs);
    }
    return;
  }
  // A closed connection is evidence that does not depend on the local event loop.
  if (core.isLeaderLost && core.role === "follower" && core.term === core.log.lastTerm) return;
  if (core.leaderId !== undefined) core.heardAtMs = Math.min(nowMs, core.heardAtMs + stallMs);
  const latestMs = nowMs + core.electionTimeoutMs * core.timing.factor;
  core.electionDeadlineMs += Math.max(0, Math.min(stallMs, latestMs - core.electionDeadlineMs));
}

/** Stands for election by request. Unless it is forced, a leader that is heard stays. */
export function campaign(core: RaftState, options: { readonly isForced: boolean }): void {
  if (core.role === "leader" || !mayStand(core)) return;
  if (core.isAlone) {
    if (core.role !== "candidate") startElection(core, "the only voter");
  } else if (options.isForced) {
    startElection(core, "forced by an operator", "operator");
  } else if (!hearsLeader(core)) {
    startPreVote(core, "asked to campaign");
  }
}

/** Stands for election as the leader hands over to this voter (Raft §3.10). */
export function handleTimeoutNow(core: RaftState, from: number): void {
  if (core.role === "leader" || !isVoter(core.membership, core.id)) return;
  startElection(core, `transfer from ${from}`, "leader");
}

/** Stands for election soon, as the transport tells that the leader's process is gone. */
export function leaderLost(core: RaftState): void {
  if (core.role !== "follower" || core.leaderId === undefined) return;
  const { nowMs, heardAtMs, random, isWitness } = core;
  const { electionTimeoutMs } = core.options;
  core.isQuiet = false;
  core.isLeaderLost = true;
  core.leaderId = undefined;
  core.why = "leader lost";
  const freeAtMs = Math.max(nowMs, heardAtMs + lostElectionTimeouts * electionTimeoutMs);
  const spreadMs = lostSpreadElectionTimeouts * electionTimeoutMs *
    (random.fraction() + (isWitness ? 1 : 0));
  core.electionDeadlineMs = Math.max(
    core.guardUntilMs,
    Math.min(nowMs + core.electionTimeoutMs, freeAtMs + spreadMs),
  );
}

/** Answers a request for a vote, or the question whether there would be one. */
export function handleVoteRequest(core: RaftState, request: VoteRequest): void {
  const { from, lastIndex, lastTerm } = request;
  const isPreVote = request.kind === "preVote";
  if (isPreVote) wakeFor(core, from);
  const isGranted = mayGrant(core, request) && core.log.isUpToDate({ lastIndex, lastTerm });
  const response: VoteResponse = {
    kind: isPreVote ? "preVoteResponse" : "voteResponse",
    from: core.id,
    to: from,
    // A granted Pre-Vote names the term that it is for.
    term: isPreVote && isGranted ? request.term : core.term,
    isGranted,
  };
  if (isPreVote && isGranted) yieldTo(core, request);
  if (isPreVote) return core.sendOnceTermIsDurable(response);
  if (isGranted) {
    core.vote = from;
    core.resetElectionTimer();
    core.timing.isSyncing ||= core.isHardStateDue;
  }
  core.sendAfterPersist(response);
}

export function handleVoteResponse(core: RaftState, response: VoteResponse): void {
  const { kind, from, isGranted } = response;
  if (kind === "voteResponse" && isGranted && core.role !== "candidate") {
    core.timing.lateVoteReceived(response.term, core.nowMs);
  }
  if (core.role !== (kind === "preVoteResponse" ? "preCandidate" : "candidate")) return;
  // A late refusal of an earlier try does not take a vote back.
  if (core.votes.get(from) !== true) core.votes.set(from, isGranted);
  countVotes(core);
}

/** Returns whether a member that hears its leader ignores an election (Raft §4.2.3). */
export function ignoresElection(core: RaftState, request: VoteRequest): boolean {
  return !request.isForced && hearsLeader(core);
}

/** Returns whether a leader may rely on this member: it heard one within an election timeout. */
function hearsLeader(core: RaftState): boolean {
  if (core.role === "leader" || core.isQuiet) return true;
  if (core.isAlone) return false;
  const { electionTimeoutMs } = core.options;
  const heardMs = core.isLeaderLost ? lostElectionTimeouts * electionTimeoutMs : electionTimeoutMs;
  if (core.nowMs < core.heardAtMs + heardMs) return true;
  return core.nowMs < core.guardUntilMs;
}

/**
 * Returns whether a member may stand for election: a voter, or one that was removed by a membership that is
 * not committed. The others may need its log to commit that, and it leads until then (Raft §4.2.2).
 */
function mayStand(core: RaftState): boolean {
  if (!core.hasFloor(core.log)) return false;
  if (isVoter(core.membership, core.id)) return true;
  const { membershipIndex } = core.log;
  return membershipIndex > core.commitIndex &&
    isVoter(core.log.membershipAt(membershipIndex - 1), core.id);
}

/** Returns whether the candidate may have the vote, if its log is up-to-date. */
function mayGrant(core: RaftState, request: VoteRequest): boolean {
  if (request.kind === "preVote") {
    if (buggify("vote_withheld")) return false;
    return request.term > core.term && !ignoresElection(core, request);
  }
  if (core.vote === request.from) return true;
  // One vote in a term (Raft §3.4).
  if (core.vote !== 0 || core.leaderId !== undefined) return false;
  return !ignoresElection(core, request);
}

/**
 * Ends the sleep of a follower: the voter that asks has not heard the leader. The leader gets time to
 * answer.
 */
function wakeFor(core: RaftState, from: number): void {
  if (!core.isQuiet || core.role === "leader" || !isVoter(core.membership, from)) return;
  core.isQuiet = false;
  core.heardAtMs = core.nowMs;
  core.resetElectionTimer();
}

/**
 * Postpones this member's campaign after it has granted a Pre-Vote. The request for the vote follows one sync
 * later, and on slow disks every member would be a candidate by then. Of two equal pre-candidates the lower
 * id continues. A member yields only once in a row, because the other one may be unable to win.
 */
function yieldTo(core: RaftState, { from, lastIndex, lastTerm }: VoteRequest): void {
  const { timing, log, role } = core;
  if (timing.hasYielded || role === "candidate") return;
  if (role === "follower" && timing.factor < yieldFactorMin) return;
  if (role === "preCandidate") {
    if (from > core.id && lastIndex === log.lastIndex && lastTerm === log.lastTerm) return;
    stepDown(core, `yields to ${from}`);
  }
  timing.hasYielded = true;
  core.awaitElection();
}

function startPreVote(core: RaftState, why: string): void {
  core.timing.hasYielded = false;
  becomePreCandidate(core, why);
  core.votes.set(core.id, true);
  requestVotes(core, "preVote");
  countVotes(core);
}

function startElection(core: RaftState, why: string, forcedBy?: RaftState["forcedBy"]): void {
  becomeCandidate(core, why, forcedBy);
  // The own vote counts once it is durable, too.
  core.sendAfterPersist({
    kind: "voteResponse",
    from: core.id,
    to: core.id,
    term: core.term,
    isGranted: true,
  });
  requestVotes(core, "vote");
}

function requestVotes(core: RaftState, kind: "preVote" | "vote"): void {
  const { voters, votersOutgoing } = core.membership;
  const { lastIndex, lastTerm } = core.log;
  const term = kind === "preVote" ? core.term + 1 : core.term;
  const isForced = core.forcedBy !== undefined;
  for (const to of new Set([...voters, ...votersOutgoing])) {
    if (to === core.id) continue;
    const request: VoteRequest = { kind, from: core.id, to, term, lastIndex, lastTerm, isForced };
    if (kind === "preVote") core.send(request);
    else core.sendAfterPersist(request);
  }
}

function countVotes(core: RaftState): void {
  const outcome = voteOutcome(core.membership, core.votes);
  if (outcome === "open") return;
  if (outcome === "lost") {
    const { electionDeadlineMs } = core;
    stepDown(core, `${core.role} refused`);
    core.electionDeadlineMs = electionDeadlineMs;
  } else if (core.role === "preCandidate") {
    startElection(core, core.why);
  } else {
    becomeLeader(core);
  }
}
