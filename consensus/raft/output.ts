/**
 * Gathers the output of the core since the last call; `ready.ts` has the order in which to act on it.
 *
 * Whenever something is to be made durable, the core sends itself a `stored` message. It is the first of
 * the messages that wait: an own vote counts only for a term that is known to be durable.
 *
 * The commit index is logged beside entries only, and may lag: the core learns it again. An idle group
 * stores it by itself (`group/persistence.ts`).
 *
 * @module
 */
import type { Message } from "./message.ts";
import type { RaftState } from "./raft_state.ts";
import type { ConfirmedRead, EntryLoad, Ready, RoleState, StoredMembership } from "./ready.ts";
import { pump } from "./replication.ts";
import type { Entry, HardState } from "./types.ts";

/** By how much the commit index in the log may lag. */
const commitLagMax = 64;

const noEntries: readonly Entry[] = [];
const noMessages: readonly Message[] = [];
const noReads: readonly ConfirmedRead[] = [];
const noLoads: readonly EntryLoad[] = [];

/** Returns the next work, and counts it as begun; undefined if there is none. */
export function takeOutput(core: RaftState): Ready | undefined {
  pump(core);
  const { log, messages, messagesAfterPersist, reads, loads, offer } = core;
  const { exposedRole: told, exposedMembership } = core;
  const isRoleNew = core.role !== told.role || core.leaderId !== told.leaderId ||
    core.term !== told.term;
  const isMembershipNew = log.membership !== exposedMembership;
  const hardState = takeHardState(core);
  const isToStore = hardState !== undefined || log.hasUnhanded;
  const commitIndex = Math.max(core.exposedCommit, core.appliableIndex);
  const isIdle = !isToStore && messages.length === 0 && messagesAfterPersist.length === 0 &&
    reads.length === 0 && commitIndex === core.exposedCommit && offer === undefined &&
    !isRoleNew && !isMembershipNew && loads.length === 0;
  if (isIdle) return undefined;
  const entries = isToStore ? log.handOut(core.term) : noEntries;
  if (isToStore) {
    messagesAfterPersist.unshift({
      kind: "stored",
      from: core.id,
      to: core.id,
      term: core.term,
      index: log.lastIndex,
      indexTerm: log.lastTerm,
    });
  }
  // A list that is handed out is never changed again. An empty list is kept.
  if (messages.length > 0) core.messages = [];
  if (messagesAfterPersist.length > 0) core.messagesAfterPersist = [];
  if (reads.length > 0) core.reads = [];
  if (loads.length > 0) core.loads = [];
  core.offer = undefined;
  core.exposedCommit = commitIndex;
  return {
    role: isRoleNew ? takeRole(core) : undefined,
    membership: isMembershipNew ? takeMembership(core) : undefined,
    hardState,
    entries,
    messages: messages.length > 0 ? messages : noMessages,
    messagesAfterPersist: messagesAfterPersist.length > 0 ? messagesAfterPersist : noMessages,
    commitIndex,
    reads: reads.length > 0 ? reads : noReads,
    loads: loads.length > 0 ? loads : noLoads,
    // The log may have come further since.
    offer: offer !== undefined && offer.index > core.commitIndex ? offer : undefined,
  };
}

function takeRole(core: RaftState): RoleState {
  const { role, leaderId, term, why } = core;
  core.exposedRole = { role, leaderId, term, why };
  return core.exposedRole;
}

function takeMembership(core: RaftState): StoredMembership {
  const { membership, membershipIndex: index } = core.log;
  core.exposedMembership = membership;
  return { index, membership };
}

function takeHardState(core: RaftState): HardState | undefined {
  const commit = Math.max(core.handedCommit, core.appliableIndex);
  const isCommitDue = core.log.hasUnhanded && commit - core.handedCommit >= commitLagMax;
  if (!core.isHardStateDue && !isCommitDue) return undefined;
  core.handedTerm = core.term;
  core.handedVote = core.vote;
  core.handedCommit = commit;
  return { term: core.term, vote: core.vote, commit };
}
