/**
 * Messages that a busy leader defers, because no commit waits for them.
 *
 * A commit notice can travel with the next append. A follower that acknowledges an entry after a quorum has done so is
 * _spare_: it receives the following entries in batches, which saves it messages and syncs. If it acknowledges a batch
 * first, it replaces the slower follower. All followers periodically get an entry at once, to find the fastest.
 *
 * To Raft this is message delay. The caller bounds it with `RaftNode.sendDeferred`.
 *
 * @module
 */
import { isJoint } from "./membership.ts";
import type { Progress } from "./progress.ts";
import type { LeaderState, RaftState } from "./raft_state.ts";

/** Entries between two comparisons of the followers. */
const raceEntryCount = 32;
/** Payload from which a larger batch saves nothing. */
const deferredSizeBytesMax = 49_152;
/** Time after a read for which heartbeats keep renewing the lease. */
const leaseWantedMs = 3_000;
/** Heartbeats also carry notes and reveal lost appends, so they are never rarer than this. */
const heartbeatMsMax = 150;

/** Returns whether everything that is due to a follower can wait. */
export function canDefer(core: RaftState, leader: LeaderState, progress: Progress): boolean {
  if (!leader.isDeferring || leader.transfer !== undefined) return false;
  if (progress.state !== "replicate" || progress.isProbeDue) return false;
  if (progress.commitSentIndex < core.log.membershipIndex) return false;
  return progress.nextIndex > core.log.lastIndex ||
    (progress.isSpare && progress.nextIndex > leader.undeferredIndex);
}

/** Counts a new entry, and releases the deferred ones if they are many. */
export function countDeferred(core: RaftState, leader: LeaderState, sizeBytes: number): void {
  const { lastIndex } = core.log;
  leader.deferredBytes += sizeBytes;
  const isRace = lastIndex % raceEntryCount === 0;
  if (leader.isDeferring && !isRace && leader.deferredBytes < deferredSizeBytesMax) return;
  leader.undeferredIndex = lastIndex;
  leader.deferredBytes = 0;
}

/** Lets small appends stand in for heartbeats, while no read needs the lease. */
export function postponeHeartbeat({ nowMs, options, log }: RaftState, leader: LeaderState): void {
  if (leader.undeferredIndex >= log.lastIndex || leader.undeferredIndex === 0) return;
  if (nowMs - leader.leaseWantedAtMs < leaseWantedMs || leader.transfer !== undefined) return;
  const { heartbeatMs } = options;
  let dueMs = (leader.roundTimes.at(-1) ?? -Infinity) + Math.min(3 * heartbeatMs, heartbeatMsMax);
  for (const { sentAtMs, heardAtMs } of leader.followers) {
    // Responses to appends wait for the disk, and the leader must keep hearing its quorum.
    dueMs = Math.min(dueMs, sentAtMs + heartbeatMs, heardAtMs + 2 * heartbeatMs);
  }
  leader.heartbeatDueMs = Math.max(leader.heartbeatDueMs, dueMs);
}

/** Decides whether a follower that has just acknowledged new entries is spare. */
export function rankFollower(core: RaftState, leader: LeaderState, progress: Progress): void {
  const { voters, witnesses } = core.membership;
  let aheadCount = 0;
  for (const other of leader.followers) {
    if (other === progress || other.isSpare || other.matchIndex < progress.matchIndex) continue;
    // A witness cannot replace a data node: it could not serve after a failover.
    if (voters.includes(other.nodeId) && !witnesses.includes(other.nodeId)) aheadCount++;
  }
  progress.isSpare = aheadCount >= voters.length >> 1 && voters.includes(progress.nodeId) &&
    !isJoint(core.membership);
}
