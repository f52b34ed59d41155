/**
 * Leadership transfer (Raft §3.10).
 *
 * 1. The leader takes no proposals, and brings the target's log up to the end of its own.
 * 2. It tells the target to stand for election at once (TimeoutNow).
 * 3. It becomes a follower when it sees the newer term. If that does not happen within an election timeout,
 *    extended on slow disks, it gives up and goes on leading, without a lease (`read_index.ts`).
 *
 * A leader that an operator forced waits until it may commit before it tells anybody: its successor would not
 * wait for the end of the older leader's lease.
 *
 * A witness leads only to hand over, to the voter with data that has most of the log.
 *
 * @module
 */
import { isVoter, isWitness } from "./membership.ts";
import type { Progress } from "./progress.ts";
import type { LeaderState, RaftState } from "./raft_state.ts";
import type { NodeId } from "./types.ts";

/** The target syncs its last entries and then its vote, each behind syncs of other groups. */
const syncsPerTransfer = 6;

/** Returns the time that a transfer to a member may take; without a target, to the slowest one. */
export function transferTimeoutMs(core: RaftState, target?: NodeId): number {
  let slowestMs = 0;
  for (const { nodeId, syncMs = core.timing.syncMs() } of core.leader?.followers ?? []) {
    if (target === undefined || nodeId === target) slowestMs = Math.max(slowestMs, syncMs);
  }
  // Writes wait during a transfer, so a target with a stalled disk must not prolong it.
  const usualMs = core.isWitness ? slowestMs : Math.min(slowestMs, 2 * core.timing.syncMs());
  return core.options.electionTimeoutMs + syncsPerTransfer * usualMs;
}

/** Begins a transfer, or returns why it cannot. */
export function startTransfer(core: RaftState, target: NodeId): { refused: string } | undefined {
  const { leader, membership } = core;
  if (leader === undefined) return { refused: "this member is not the leader" };
  if (leader.transfer !== undefined) {
    return { refused: `a transfer to node ${leader.transfer.target} is in progress` };
  }
  if (target === core.id) return { refused: "this member is already the leader" };
  if (!mayLead(core, target)) return { refused: `node ${target} is not a voter` };
  if (isWitness(membership, target)) return { refused: `node ${target} stores no data` };
  const deadlineMs = core.nowMs + transferTimeoutMs(core, target);
  leader.transfer = { target, deadlineMs, isSent: false };
  reviewTransfer(core, leader);
  // An append to the target may have been lost: it is asked now, not after its next answer to a heartbeat.
  const progress = leader.byId.get(target);
  if (progress !== undefined && !leader.transfer.isSent) progress.isProbeDue = true;
  core.isPumpDue = true;
  return undefined;
}

/** Tells the target to stand for election once it has the whole log. Gives up after the deadline. */
export function reviewTransfer(
  core: RaftState,
  leader: LeaderState,
  options: { readonly isRepeated?: boolean } = {},
): void {
  const { transfer } = leader;
  if (transfer === undefined) return;
  if (core.nowMs >= transfer.deadlineMs || !mayLead(core, transfer.target)) {
    leader.transfer = undefined;
    core.isPumpDue = true;
    return;
  }
  if (transfer.isSent && options.isRepeated !== true) return;
  const progress = leader.byId.get(transfer.target);
  if (progress === undefined || progress.matchIndex < core.log.lastIndex) return;
  if (core.nowMs < leader.commitHeldUntilMs) return;
  transfer.isSent = true;
  tellToCampaign(core, leader, transfer.target);
}

export function tellToCampaign(core: RaftState, leader: LeaderState, to: NodeId): void {
  leader.hasSentTimeoutNow = true;
  core.send({ kind: "timeoutNow", from: core.id, to, term: core.term });
}

export function reviewWitness(core: RaftState, leader: LeaderState): void {
  if (!core.isWitness || leader.transfer !== undefined) return;
  const best = bestDataVoter(core, leader);
  if (best !== undefined) startTransfer(core, best.nodeId);
}

/** Returns the voter with data that answers and has most of the log. */
export function bestDataVoter(core: RaftState, leader: LeaderState): Progress | undefined {
  const heardMs = core.nowMs - core.options.electionTimeoutMs;
  let best: Progress | undefined;
  for (const progress of leader.followers) {
    const { nodeId, matchIndex, heardAtMs } = progress;
    if (!mayLead(core, nodeId) || isWitness(core.membership, nodeId)) continue;
    if (matchIndex === 0 || heardAtMs < heardMs) continue;
    if (best === undefined || matchIndex > best.matchIndex) best = progress;
  }
  return best;
}

/**
 * Returns whether a member may take over: a voter that stays. A witness hands over to voters on their way
 * out, too: they may be the only ones that can bring their data to the new voters.
 */
function mayLead(core: RaftState, nodeId: NodeId): boolean {
  const { membership } = core;
  return core.isWitness ? isVoter(membership, nodeId) : membership.voters.includes(nodeId);
}
