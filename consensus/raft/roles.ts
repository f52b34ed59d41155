/**
 * Roles of a member, and the transitions between them (Raft Figure 3.3, with Pre-Vote, Raft §9.6).
 *
 * ```
 *              timeout                  majority would vote         majority votes
 *   follower ───────────▶ preCandidate ───────────────────▶ candidate ─────────────▶ leader
 *      ▲                        │                              │                       │
 *      └── a leader is heard, a newer term is seen, an election is lost, no quorum ────┘
 * ```
 *
 * A pre-candidate keeps its term, so a member that cannot win disturbs nobody.
 *
 * @module
 */
import { invariant } from "../../storage/env/mod.ts";
import { LeaderState, type RaftState } from "./raft_state.ts";
import type { NodeId, Role } from "./types.ts";

/**
 * A leader that an operator forced commits nothing for so many election timeouts: longer than an older leader
 * may hold its lease (`read_index.ts`).
 */
const forcedHoldElectionTimeouts = 0.75;

const noBytes = new Uint8Array(0);

/** Follows a leader, or waits for one. */
export function becomeFollower(
  core: RaftState,
  to: { readonly term: number; readonly leaderId: NodeId | undefined; readonly why: string },
): void {
  const { term, leaderId, why } = to;
  invariant(term >= core.term, () => `The term never falls: ${core.term} then ${term}`);
  if (core.role !== "follower" || leaderId !== core.leaderId) core.why = why;
  dropReads(core);
  if (term > core.term) {
    core.term = term;
    core.vote = 0;
    core.timing.termEntered();
  }
  core.leader = undefined;
  core.forcedBy = undefined;
  enter(core, "follower", leaderId);
}

/** Gives up the leadership or the election, in the same term. */
export function stepDown(core: RaftState, why: string): void {
  becomeFollower(core, { term: core.term, leaderId: undefined, why });
}

/** Asks whether an election could be won. */
export function becomePreCandidate(core: RaftState, why: string): void {
  invariant(core.role !== "leader", "A leader does not campaign");
  core.forcedBy = undefined;
  core.why = why;
  enter(core, "preCandidate", undefined);
}

/** Begins an election: a new term, with a vote for itself. */
export function becomeCandidate(
  core: RaftState,
  why: string,
  forcedBy?: RaftState["forcedBy"],
): void {
  invariant(core.role !== "leader", "A leader does not campaign");
  core.term++;
  core.vote = core.id;
  core.timing.campaignStarted(core.term, core.nowMs);
  core.forcedBy = forcedBy;
  core.why = why;
  enter(core, "candidate", undefined);
}

/** Leads, after a won election. */
export function becomeLeader(core: RaftState): void {
  invariant(core.role === "candidate", () => `A ${core.role} cannot become leader`);
  invariant(core.vote === core.id, () => `A leader has voted for itself, not for ${core.vote}`);
  const leader = new LeaderState(core);
  if (core.forcedBy === "operator" && !core.isAlone) {
    leader.commitHeldUntilMs = core.nowMs +
      forcedHoldElectionTimeouts * core.options.electionTimeoutMs;
  }
  core.leader = leader;
  core.forcedBy = undefined;
  core.lastInputMs = core.nowMs;
  enter(core, "leader", core.id);
  openTerm(core, leader);
}

/**
 * Appends the noop that opens the leader's term. Only an entry of its own term can be committed by counting
 * (Raft §3.6.2), and the leader knows the newest commit index only after that (Raft §6.4).
 */
export function openTerm(core: RaftState, leader: LeaderState): void {
  leader.startIndex = core.log.lastIndex + 1;
  core.log.append({ index: leader.startIndex, term: core.term, kind: "noop", payload: noBytes });
  core.isPumpDue = true;
}

function enter(core: RaftState, role: Role, leaderId: NodeId | undefined): void {
  core.role = role;
  core.leaderId = leaderId;
  if (leaderId !== undefined) core.isLeaderLost = false;
  if (leaderId !== undefined) core.timing.leaderFound();
  core.votes.clear();
  core.isQuiet = false;
  core.resetElectionTimer();
}

/** Answers all reads in progress: nothing is known, as the leadership is lost. */
function dropReads({ leader, reads }: RaftState): void {
  if (leader === undefined) return;
  const { roundReads, freshReads, waitingReads } = leader;
  const contexts = roundReads.flatMap((round) => round.contexts).concat(freshReads, waitingReads);
  for (const context of contexts) reads.push({ context, index: undefined });
}
