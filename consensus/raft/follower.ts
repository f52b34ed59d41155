/**
 * Log replication, the follower's side (Raft §3.5, §5).
 *
 * An answer that names entries leaves once they are durable. The answer to a heartbeat names none and waits
 * for the term only, so that a slow disk does not cost the leader its quorum.
 *
 * Invariants:
 *
 *  1. A committed entry is never replaced.
 *  2. The commit index passes only entries that are known to be the leader's.
 *
 * @module
 */
import { invariant } from "../../storage/env/mod.ts";
import { ConsensusError } from "../errors.ts";
import type { AppendRequest, AppendResponse, Heartbeat, SnapshotOffer } from "./message.ts";
import type { RaftState } from "./raft_state.ts";
import { becomeFollower } from "./roles.ts";
import type { EntryId, Membership, NodeId } from "./types.ts";

/** Takes note that the leader of this term is alive. */
export function hearLeader(core: RaftState, from: NodeId): void {
  const { id, term, role, leaderId, nowMs } = core;
  invariant(role !== "leader", () => `Nodes ${id} and ${from} both lead in term ${term}`);
  if (role !== "follower" || leaderId !== from) {
    becomeFollower(core, { term, leaderId: from, why: `follows ${from}` });
  }
  core.isLeaderLost = false;
  core.heardAtMs = nowMs;
  if (!core.isQuiet) core.timing.observeDelay(nowMs - (core.silentSinceMs ?? nowMs), nowMs);
  core.silentSinceMs = nowMs;
  core.electionDeadlineMs = nowMs + core.electionTimeoutMs + core.timing.toleranceMs(nowMs);
}

/** Adds the leader's entries, or answers where to go on (AppendEntries, Raft §3.5). */
export function handleAppend(core: RaftState, request: AppendRequest): void {
  core.isQuiet = false;
  core.safeIndex = Math.max(core.safeIndex, request.safeIndex);
  const { log } = core;
  const { from, previousIndex, previousTerm, entries } = request;
  if (previousIndex < core.commitIndex) {
    // Committed entries are the same everywhere: the leader goes on after them.
    respond(core, from, { isAccepted: true, matchIndex: core.commitIndex, previousIndex });
    return;
  }
  if (log.termOf(previousIndex) !== previousTerm) {
    const index = log.lastIndexOfTerm(Math.min(previousIndex, log.lastIndex), previousTerm);
    const hintTerm = log.termOf(index) ?? 0;
    const matchIndex = Math.max(index, 0);
    respond(core, from, { isAccepted: false, matchIndex, hintTerm, previousIndex });
    return;
  }
  let index = previousIndex;
  for (const entry of entries) {
    index++;
    invariant(entry.index === index, () => `Entry ${entry.index} has a gap`);
    if (index <= log.lastIndex) {
      if (log.termOf(index) === entry.term) continue;
      invariant(
        index > core.commitIndex,
        () => `Entry ${index} is committed, and would be replaced by term ${entry.term}`,
      );
      log.cut(index - 1);
    }
    log.append(entry);
  }
  core.commitTo(Math.min(request.commitIndex, index));
  respond(core, from, { isAccepted: true, matchIndex: index, previousIndex });
}

/**
 * Answers a round of heartbeats.
 *
 * @throws {ConsensusError} `lost_entries` if this member has acknowledged more than it has: the end of its
 * log is gone, and looked like a torn write.
 */
export function handleHeartbeat(core: RaftState, heartbeat: Heartbeat): void {
  const { id, log } = core;
  const { from, round, commitIndex, safeIndex } = heartbeat;
  core.safeIndex = Math.max(core.safeIndex, safeIndex);
  if (commitIndex > log.lastIndex) {
    throw new ConsensusError(
      "lost_entries",
      `Cannot use the log of node ${id}: it ends at ${log.lastIndex}, but previously ` +
        `reached ${commitIndex}. Its last entries are lost, or its data directory is an ` +
        "older copy. The node will resynchronize at the next start",
    );
  }
  core.commitTo(commitIndex);
  if (heartbeat.isQuiet) {
    if (commitIndex === log.lastIndex && !core.isQuiet) {
      core.isQuiet = true;
      core.quietRound = round;
    }
  } else if (round === 0 || round > core.quietRound) {
    core.isQuiet = false;
  }
  if (round === 0) return;
  core.sendOnceTermIsDurable({
    kind: "heartbeatResponse",
    from: id,
    to: from,
    term: core.term,
    round,
    durableIndex: core.durableIndex,
    note: 0,
  });
}

/** Keeps the offer of a snapshot, unless the log has its entries. */
export function handleOffer(core: RaftState, offer: SnapshotOffer): void {
  core.isQuiet = false;
  const { index, indexTerm } = offer;
  // The same entry, so all before it are the same, too (log matching).
  if (index > core.commitIndex && core.log.termOf(index) === indexTerm) core.commitTo(index);
  if (index <= core.commitIndex) tellMatch(core);
  else core.offer = offer;
}

/** Takes note that a snapshot has replaced the machine's state, and the log before it (Raft §5). */
export function snapshotInstalled(
  core: RaftState,
  snapshot: EntryId & { readonly membership: Membership },
): void {
  const { log } = core;
  const { index, term, membership } = snapshot;
  core.offer = undefined;
  // The new base would pass for a matching entry, and a divergent tail and its membership would survive.
  invariant(
    index <= core.commitIndex || log.base.index < index,
    "The stored log adopts a snapshot after the core",
  );
  const known = log.termOf(index);
  if (known !== term) {
    invariant(
      index > core.commitIndex,
      () => `A snapshot at ${index} of term ${term} contradicts entry ${index} of term ${known}`,
    );
    invariant(core.role !== "leader", "A leader lacks nothing that is committed");
    log.restart({ index, term }, membership);
    // The snapshot may be of a newer term than this member has seen.
    const why = `snapshot of term ${term}`;
    if (term > core.term) becomeFollower(core, { term, leaderId: undefined, why });
  }
  core.commitTo(index);
  core.appliedIndex = Math.max(core.appliedIndex, index);
  core.durableIndex = Math.max(core.durableIndex, index);
  tellMatch(core);
}

/** Tells the leader that the disk had no room for its entries. */
export function tellFull(core: RaftState): void {
  const { id, leaderId, log } = core;
  if (leaderId === undefined || leaderId === id) return;
  const { storedIndex } = log;
  respond(core, leaderId, {
    isAccepted: false,
    matchIndex: storedIndex,
    previousIndex: storedIndex,
    isFull: true,
  });
}

/** Answers an append, once the log is durable as it is now. */
export function respond(
  core: RaftState,
  to: NodeId,
  answer:
    & Pick<AppendResponse, "isAccepted" | "matchIndex">
    & Partial<Pick<AppendResponse, "hintTerm" | "previousIndex" | "isFull">>,
): void {
  const { isAccepted, matchIndex, hintTerm = 0, previousIndex = 0, isFull = false } = answer;
  core.sendAfterPersist({
    kind: "appendResponse",
    from: core.id,
    to,
    term: core.term,
    isAccepted,
    matchIndex,
    hintTerm,
    previousIndex,
    durableIndex: core.durableIndex,
    isFull: isFull || (isAccepted && core.log.isShort),
  });
}

function tellMatch(core: RaftState): void {
  const { id, leaderId, commitIndex: matchIndex } = core;
  if (leaderId === undefined || leaderId === id) return;
  respond(core, leaderId, { isAccepted: true, matchIndex, previousIndex: matchIndex });
}
