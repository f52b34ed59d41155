/**
 * The Raft core of a group: a pure state machine. Inputs change its state, `ready()` returns the work that
 * follows.
 *
 * No promise, no clock, no disk: the same inputs give the same outputs. Every input brings the time.
 *
 * | Raft                                                 | file                                          |
 * | ---------------------------------------------------- | --------------------------------------------- |
 * | state of a member (Figure 3.1)                       | `raft_state.ts`, `raft_log.ts`, `progress.ts` |
 * | terms (§3.3), roles (Figure 3.3)                     | `terms.ts`, `roles.ts`                        |
 * | leader election (§3.4, §3.6.1), Pre-Vote (§9.6)      | `election.ts`                                 |
 * | log replication (§3.5), commitment (§3.6.2)          | `replication.ts`, `follower.ts`               |
 * | leadership transfer (§3.10)                          | `leader_transfer.ts`                          |
 * | membership changes (§4)                              | `membership.ts`, `membership_change.ts`       |
 * | heartbeats (§3.4), check-quorum (§6.2)               | `heartbeat.ts`                                |
 * | linearizable reads (§6.4), leases (§6.4.1)           | `read_index.ts`                               |
 *
 * Invariants:
 *
 *  1. `Ready.commitIndex` and `commitIndex` never pass the durable end of the own log, as the
 *     `stored` messages say. A leader may know that the others have committed more; `commitIndex` follows
 *     once that is stored here. So a member applies only entries of its own log.
 *  2. No message that names a term, a vote or an entry leaves before that is durable. A leader's
 *     appends name its term, which is durable since it leads, and say nothing of its own log.
 *  3. After every input `check()` in `raft_state.ts` holds.
 *
 * @module
 */
import { countDeferred } from "./deferral.ts";
import {
  campaign,
  discountStall,
  handleStored,
  handleTimeoutNow,
  handleVoteRequest,
  handleVoteResponse,
  leaderLost,
  tickElection,
} from "./election.ts";
import {
  handleAppend,
  handleHeartbeat,
  handleOffer,
  hearLeader,
  snapshotInstalled,
  tellFull,
} from "./follower.ts";
import {
  announceDurable,
  handleHeartbeatResponse,
  keepAliveMessages,
  nextLeaderTickMs,
  tickLeader,
  wakeLeader,
} from "./heartbeat.ts";
import { startTransfer } from "./leader_transfer.ts";
import { isVoter } from "./membership.ts";
import { changeMembership, isChanging } from "./membership_change.ts";
import type { Message } from "./message.ts";
import { takeOutput } from "./output.ts";
import {
  acknowledgeQuietRound,
  hearQuietRound,
  type QuietRound,
  startQuietRound,
} from "./quiet_round.ts";
import { check, type RaftConfig, RaftState, type SleepPolicy } from "./raft_state.ts";
import { askRead, endorsedIndex, endorsementOf, leaseIndex, soleAtMs } from "./read_index.ts";
import type { EntryLoad, FollowerStatus, Ready } from "./ready.ts";
import {
  advanceCommit,
  handleAppendResponse,
  lacksRoom,
  reviewSafeIndex,
  sendLoaded,
  startRound,
} from "./replication.ts";
import { stepDown } from "./roles.ts";
import { fence, type LogStand, standOf, takeOver } from "./takeover.ts";
import { isOfLeader, settleTerm } from "./terms.ts";
import type {
  Endorsement,
  Entry,
  EntryId,
  Membership,
  MembershipTarget,
  NodeId,
  Role,
} from "./types.ts";

/** The core of one member of one group. */
export class RaftNode {
  readonly id: NodeId;
  readonly #core: RaftState;
  #hasInput = true;

  constructor(config: RaftConfig) {
    this.id = config.id;
    this.#core = new RaftState(config);
    check(this.#core);
  }

  get term(): number {
    return this.#core.term;
  }

  get role(): Role {
    return this.#core.role;
  }

  /** The leader of this term; undefined if it is not known. */
  get leaderId(): NodeId | undefined {
    return this.#core.leaderId;
  }

  /** The last entry that is committed, and durable here. */
  get commitIndex(): number {
    return this.#core.appliableIndex;
  }

  get lastIndex(): number {
    return this.#core.log.lastIndex;
  }

  /** Reading entries before this index blocks on the disk. */
  get firstCachedIndex(): number {
    return this.#core.log.firstCachedIndex;
  }

  /** The membership in force: the newest in the log, committed or not. */
  get membership(): Membership {
    return this.#core.membership;
  }

  /** The entry that brought the membership in force. */
  get membershipIndex(): number {
    return this.#core.log.membershipIndex;
  }

  get isQuiet(): boolean {
    return this.#core.isQuiet;
  }

  /** A change of the membership is in progress. */
  get isChanging(): boolean {
    return isChanging(this.#core);
  }

  /** The voter that is to take over the leadership. */
  get transferTarget(): NodeId | undefined {
    return this.#core.leader?.transfer?.target;
  }

  /** It leads, and too few members have room for writes. */
  get lacksRoom(): boolean {
    const { leader } = this.#core;
    return leader !== undefined && lacksRoom(this.#core, leader);
  }

  /** It leads, and an entry of its own term is committed. */
  get isReadyToLead(): boolean {
    const { leader, commitIndex } = this.#core;
    return leader !== undefined && commitIndex >= leader.startIndex;
  }

  /** The index up to which the machines of all data voters are durable, as far as it is known. */
  get safeIndex(): number {
    reviewSafeIndex(this.#core);
    return this.#core.safeIndex;
  }

  /** The cause of the role, or of the leader. */
  get why(): string {
    return this.#core.why;
  }

  /** The time of the next tick, on the monotonic clock; `Infinity` for none before another input. */
  get nextTickMs(): number {
    const core = this.#core;
    if (core.leader !== undefined) return nextLeaderTickMs(core, core.leader);
    if (core.isQuiet) return Infinity;
    if (core.isAlone && core.role === "follower") return core.nowMs;
    return core.electionDeadlineMs;
  }

  /** There was an input since the last `ready()`, which may have to return something. */
  get hasInput(): boolean {
    return this.#hasInput;
  }

  /** Returns the next work, and counts it as begun; undefined if there is none. */
  ready(): Ready | undefined {
    if (!this.#hasInput) return undefined;
    this.#hasInput = false;
    return takeOutput(this.#core);
  }

  /**
   * Lets time pass.
   *
   * @param options.isReluctant Set if another member should lead: this one lets them stand first.
   */
  tick(nowMs: number, options: { readonly isReluctant?: boolean } = {}): void {
    const core = this.#enter(nowMs);
    core.isReluctant = options.isReluctant === true;
    if (core.leader !== undefined) tickLeader(core, core.leader);
    else tickElection(core);
    check(core);
  }

  /** Records that this process could not read messages for a while. */
  stalled(stallMs: number, nowMs: number): void {
    this.#core.at(nowMs);
    discountStall(this.#core, stallMs);
  }

  /** Returns messages that tell the peers that this member is alive. Not an input. */
  keepAliveMessages(): Message[] {
    return keepAliveMessages(this.#core);
  }

  /** Takes a message, of another member or of its own. */
  step(message: Message, nowMs: number): void {
    const core = this.#enter(nowMs);
    if (message.to !== core.id) return;
    if (message.kind === "stored") {
      // Only this member can know.
      if (message.from !== core.id) return;
      core.log.acknowledge(message);
      handleStored(core);
      advanceCommit(core);
    } else if (!isForEarlierLog(core, message) && settleTerm(core, message)) {
      if (isOfLeader(message) && message.from !== core.id) hearLeader(core, message.from);
      this.#dispatch(message);
    }
    check(core);
  }

  /**
   * Appends a command to the log of a leader, and returns its entry.
   *
   * @param payload Not modified from now on.
   * @param isDeferring Lets messages that no commit needs wait for `sendDeferred`.
   * @returns Undefined if this member does not lead, or hands over.
   */
  propose(payload: Uint8Array, nowMs: number, isDeferring = false): Entry | undefined {
    const core = this.#enter(nowMs);
    const { leader } = core;
    if (leader === undefined || core.isWitness || leader.transfer !== undefined) {
      return undefined;
    }
    if (!isVoter(core.membership, core.id)) return undefined;
    wakeLeader(core, leader);
    const entry: Entry = {
      index: core.log.lastIndex + 1,
      term: core.term,
      kind: "command",
      payload,
    };
    core.log.append(entry);
    leader.isDeferring = isDeferring;
    countDeferred(core, leader, payload.length);
    core.isPumpDue = true;
    return entry;
  }

  /** Sends all deferred messages, and defers none until the next proposal allows it. */
  sendDeferred(nowMs: number): void {
    const core = this.#enter(nowMs);
    if (core.leader?.isDeferring !== true) return;
    core.leader.isDeferring = false;
    core.leader.deferredBytes = 0;
    core.isPumpDue = true;
  }

  /** False while the log lacks the floor: its membership is one of the past then. */
  get hasFloor(): boolean {
    return this.#core.hasFloor(this.#core.log);
  }

  /** Sends heartbeats now, and returns their round; undefined if this member does not lead. */
  startRound(nowMs: number): number | undefined {
    const core = this.#enter(nowMs);
    const { leader, isQuiet } = core;
    if (leader === undefined) return undefined;
    wakeLeader(core, leader);
    // A quiet leader starts a round as it wakes.
    if (!isQuiet) startRound(core, leader);
    check(core);
    return core.round;
  }

  /** Returns this member, and the followers that have responded to a round or a later one. */
  respondersSince(round: number): readonly NodeId[] {
    const followers = this.#core.leader?.followers ?? [];
    return [this.id, ...followers.filter((one) => one.round >= round).map(({ nodeId }) => nodeId)];
  }

  /** Begins to change the membership, or returns why it cannot. */
  changeMembership(target: MembershipTarget, nowMs: number): EntryId | { refused: string } {
    const core = this.#enter(nowMs);
    if (core.leader !== undefined) wakeLeader(core, core.leader);
    const outcome = changeMembership(core, target);
    check(core);
    return outcome;
  }

  /** Begins to hand over, or returns why it cannot. Takes no proposals until that is done or given up. */
  transfer(target: NodeId, nowMs: number): { refused: string } | undefined {
    const core = this.#enter(nowMs);
    if (core.leader !== undefined) wakeLeader(core, core.leader);
    const outcome = startTransfer(core, target);
    core.isPumpDue = true;
    check(core);
    return outcome;
  }

  /** Stands for election: at once if forced, else only while no leader is heard. */
  campaign(nowMs: number, options: { readonly isForced: boolean }): void {
    const core = this.#enter(nowMs);
    campaign(core, options);
    check(core);
  }

  /** Returns the end of the log, for a comparison with other survivors. */
  stand(): LogStand {
    return standOf(this.#core);
  }

  /** Takes no part any more with those whose logs lack a term. @returns `true` if its own log lacks it. */
  fence(term: number, nowMs: number): boolean {
    const core = this.#enter(nowMs);
    const isStopped = fence(core, term);
    check(core);
    return isStopped;
  }

  /** Has the group go on from this log with other members, in the term of its fence. */
  takeOver(term: number, membership: Membership, nowMs: number): void {
    const core = this.#enter(nowMs);
    takeOver(core, term, membership);
    check(core);
  }

  /** Takes note that the leader's process is gone. */
  leaderLost(nowMs: number): void {
    const core = this.#enter(nowMs);
    leaderLost(core);
    check(core);
  }

  /** Ends the group's sleep. */
  wake(nowMs: number): void {
    const core = this.#enter(nowMs);
    if (core.leader !== undefined) {
      wakeLeader(core, core.leader);
    } else if (core.isQuiet) {
      core.isQuiet = false;
      core.resetElectionTimer();
    }
    check(core);
  }

  useSleepPolicy(policy: SleepPolicy): void {
    this.#core.sleepPolicy = policy;
  }

  /** The members that get this leader's heartbeats. Cheaper than `followers`. */
  get recipients(): readonly { readonly nodeId: NodeId }[] {
    return this.#core.leader?.followers ?? [];
  }

  /** See `quiet_round.ts`. Its three steps count as inputs only if they confirm reads. */
  startQuietRound(context: number | undefined, nowMs: number): QuietRound | undefined {
    this.#core.at(nowMs);
    const round = startQuietRound(this.#core, context);
    this.#hasInput ||= this.#core.reads.length > 0;
    return round;
  }

  hearQuietRound(from: NodeId, term: number, nowMs: number): boolean {
    this.#core.at(nowMs);
    return hearQuietRound(this.#core, from, term);
  }

  acknowledgeQuietRound(
    round: QuietRound,
    response: { readonly from: NodeId; readonly note: number },
    nowMs: number,
  ): boolean {
    this.#core.at(nowMs);
    const isNoteNew = acknowledgeQuietRound(this.#core, round, response);
    this.#hasInput ||= this.#core.reads.length > 0;
    return isNoteNew;
  }

  /** Gives up the leadership, or the campaign for it. */
  stepDown(nowMs: number, reason: string): void {
    const core = this.#enter(nowMs);
    if (core.role === "follower") return;
    stepDown(core, reason);
    check(core);
  }

  /** Asks for a read to be confirmed, in `Ready.reads`; false if this member does not lead. */
  readIndex(context: number, nowMs: number): boolean {
    const core = this.#enter(nowMs);
    const isAsked = askRead(core, context);
    if (isAsked && core.leader !== undefined) wakeLeader(core, core.leader);
    return isAsked;
  }

  /** Returns the index to read at now; undefined without a lease. Not an input. */
  leaseIndex(nowMs: number): number | undefined {
    this.#core.at(nowMs);
    return leaseIndex(this.#core);
  }

  /** This follower's endorsement of its leader, if it can give one now. */
  get endorsement(): Endorsement | undefined {
    return endorsementOf(this.#core);
  }

  /** Returns the index for a read that began before an endorsement; undefined if it needs a round. */
  endorsedIndex(endorsement: Endorsement): number | undefined {
    return endorsedIndex(this.#core, endorsement);
  }

  /** Gives up the lease until a quorum has answered a round that is sent later than now. */
  doubtLease(nowMs: number): void {
    this.#core.at(nowMs);
    if (this.#core.leader !== undefined) this.#core.leader.doubtedAtMs = this.#core.nowMs;
  }

  /** The time until which it surely was the only leader; -Infinity if it does not lead. */
  get soleAtMs(): number {
    return soleAtMs(this.#core);
  }

  /** Takes note of what the machine has applied. */
  applied(index: number): void {
    this.#core.appliedIndex = Math.max(this.#core.appliedIndex, index);
  }

  /** Takes note of what the machine has made durable. */
  durable(index: number): void {
    this.#core.durableIndex = Math.max(this.#core.durableIndex, index);
  }

  /** Makes the durable index known to the members that wait for it, although the group is quiet. */
  announceDurable(nowMs: number): void {
    const core = this.#enter(nowMs);
    announceDurable(core);
    check(core);
  }

  /**
   * Drops and returns all entries that are not stored: the log had no room for them. Term and vote are
   * offered again. A leader with followers may have sent them already, so it steps down: one term must not
   * use an index twice.
   */
  appendRefused(nowMs: number): readonly EntryId[] {
    const core = this.#enter(nowMs);
    const dropped = core.log.dropUnstored();
    // They name entries that are not durable.
    core.messagesAfterPersist = [];
    core.handedTerm = -1;
    core.commitIndex = Math.min(core.commitIndex, core.log.lastIndex);
    const { leader } = core;
    if (leader === undefined) {
      tellFull(core);
    } else if (leader.followers.length > 0) {
      stepDown(core, "out of disk space");
    } else {
      leader.syncFollowers(core);
    }
    check(core);
    return dropped;
  }

  /** Takes note of a raft snapshot that the machine has installed. The stored log adopts its base afterwards. */
  snapshotInstalled(snapshot: EntryId & { readonly membership: Membership }, nowMs: number): void {
    const core = this.#enter(nowMs);
    snapshotInstalled(core, snapshot);
    check(core);
  }

  /** Takes note that a raft snapshot could not be fetched: the leader will offer one again. */
  snapshotFailed(nowMs: number): void {
    this.#enter(nowMs).offer = undefined;
  }

  /** Takes note that a message to a member was surely lost. */
  unreachable(nodeId: NodeId, nowMs: number): void {
    const core = this.#enter(nowMs);
    const progress = core.leader?.byId.get(nodeId);
    if (progress?.state !== "replicate") return;
    progress.probe(progress.matchIndex + 1);
    // Asked again when it answers a heartbeat.
    progress.isPaused = true;
  }

  /** Takes the result of one of `Ready.loads`. */
  entriesLoaded(load: EntryLoad, entries: readonly Entry[], nowMs: number): void {
    sendLoaded(this.#enter(nowMs), load, entries);
  }

  /** Reads entries: at least one, if there is one up to `to`. @throws {ConsensusError} `corruption` */
  entries(from: number, to: number, sizeBytesMax: number): Entry[] {
    return this.#core.log.entries(from, { to, sizeBytesMax });
  }

  /** Frees the memory of entries that are applied here and, on a leader, replicated to every follower. */
  uncacheApplied(appliedIndex: number): void {
    const { leader, log } = this.#core;
    let index = appliedIndex;
    if (leader !== undefined) {
      for (const { matchIndex } of leader.followers) index = Math.min(index, matchIndex);
    }
    log.uncache(index);
  }

  /** Returns the group's part of the shared cache budget, when it closes. */
  leaveCacheBudget(): void {
    this.#core.log.leaveBudget();
  }

  /** Returns the term of an entry; undefined if it is not known. */
  termOf(index: number): number | undefined {
    return this.#core.log.termOf(index);
  }

  /** Returns the membership in force as of an entry. */
  membershipAt(index: number): Membership {
    return this.#core.log.membershipAt(index);
  }

  /** Returns the progress of all followers; empty if this member does not lead. */
  followers(): FollowerStatus[] {
    const followers = this.#core.leader?.followers ?? [];
    return followers.map((progress) => ({
      nodeId: progress.nodeId,
      state: progress.state,
      matchIndex: progress.matchIndex,
      durableIndex: progress.durableIndex,
      note: progress.note,
      appliedIndex: progress.appliedIndex,
      syncMs: progress.syncMs,
      heardAtMs: progress.heardOrAwaitedAtMs,
      isFull: progress.isFull,
      isShort: progress.isShort,
    }));
  }

  /** Begins an input. Time never goes back. */
  #enter(nowMs: number): RaftState {
    this.#hasInput = true;
    this.#core.at(nowMs);
    return this.#core;
  }

  #dispatch(message: Message): void {
    const core = this.#core;
    switch (message.kind) {
      case "preVote":
      case "vote":
        // The sender has not heard the leader.
        if (core.leader !== undefined && isVoter(core.membership, message.from)) {
          wakeLeader(core, core.leader);
        }
        return handleVoteRequest(core, message);
      case "preVoteResponse":
      case "voteResponse":
        return handleVoteResponse(core, message);
      case "append":
        return handleAppend(core, message);
      case "appendResponse":
        return handleAppendResponse(core, message);
      case "heartbeat":
        return handleHeartbeat(core, message);
      case "heartbeatResponse":
        return handleHeartbeatResponse(core, message);
      case "snapshot":
        return handleOffer(core, message);
      case "timeoutNow":
        return handleTimeoutNow(core, message.from);
      case "stored":
        return;
    }
  }
}

/** Tells whether the sender of a message may count on a log that this member has thrown away. */
function isForEarlierLog(core: RaftState, message: Message): boolean {
  if (message.kind === "vote" || message.kind === "preVote") return !core.hasFloor(message);
  if (!isOfLeader(message)) return false;
  if (message.term < core.floor.term) return true;
  if (message.kind === "timeoutNow") return !core.hasFloor(core.log);
  // It names what the other log had. A log that began empty in this process has lost no entries.
  return message.kind === "heartbeat" && core.isAnew && message.commitIndex > core.log.lastIndex;
}
