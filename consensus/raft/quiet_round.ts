/**
 * Heartbeat rounds of a quiet group. They confirm reads and renew the lease without waking it.
 *
 * These are ordinary rounds (`read_index.ts`), except that they produce no messages: the host carries those of all
 * its groups in one call per peer (`group/quiet_heartbeats.ts`).
 *
 * Invariant: a follower acknowledges only the leader of its current, durable term, and then refuses to vote for as
 * long as after any other heartbeat.
 *
 * @module
 */
import type { RaftState } from "./raft_state.ts";
import { bindReads, confirmReads } from "./read_index.ts";
import type { NodeId } from "./types.ts";

/** A round, as its leader remembers it until the responses arrive. */
export interface QuietRound {
  readonly term: number;
  readonly round: number;
  readonly sentAtMs: number;
}

/** Starts a round, which confirms the reads of `context` if given. Undefined unless this is a quiet leader. */
export function startQuietRound(core: RaftState, context?: number): QuietRound | undefined {
  const { leader, term, nowMs } = core;
  if (leader === undefined || !core.isQuiet) return undefined;
  const round = ++core.round;
  // Times are looked up by their distance from the last round.
  leader.roundTimes.length = 0;
  if (context !== undefined) {
    leader.freshReads.push(context);
    bindReads(core, round);
    confirmReads(core);
  }
  return { term, round, sentAtMs: nowMs };
}

/** Returns whether a follower acknowledges a round. If not, the leader must wake the group. */
export function hearQuietRound(core: RaftState, from: NodeId, term: number): boolean {
  if (!core.isQuiet || core.leaderId !== from || core.term !== term) return false;
  if (core.log.durableTerm !== term || term < core.floor.term) return false;
  core.heardAtMs = core.nowMs;
  return true;
}

/** Records a follower's acknowledgement. Returns whether its note has changed. */
export function acknowledgeQuietRound(
  core: RaftState,
  { term, round, sentAtMs }: QuietRound,
  { from, note }: { readonly from: NodeId; readonly note: number },
): boolean {
  const progress = core.leader?.byId.get(from);
  if (progress === undefined || term !== core.term || round <= progress.round) return false;
  const isNoteNew = note !== progress.note;
  progress.note = note;
  progress.heardAtMs = core.nowMs;
  progress.round = round;
  progress.roundSentAtMs = sentAtMs;
  confirmReads(core);
  return isNoteNew;
}
