/**
 * State of a member (Raft Figure 3.1). The other files of this folder are functions over it.
 *
 * Invariants, beside those of `check()`:
 *
 *  1. `term` never falls, and `vote` changes at most once in a term.
 *  2. Messages that tell of something not yet durable are in `messagesAfterPersist`.
 *  3. Time comes with each input, from a monotonic clock.
 *
 * @module
 */
import { buggify, invariant, type Random } from "../../storage/env/mod.ts";
import { ElectionTiming } from "./election_timing.ts";
import { isLoneVoter, membersOf } from "./membership.ts";
import type { Message, SnapshotOffer } from "./message.ts";
import { Progress } from "./progress.ts";
import type { EntryCacheBudget } from "./entry_cache_budget.ts";
import { RaftLog } from "./raft_log.ts";
import type { ConfirmedRead, EntryLoad, RoleState, StoredLog } from "./ready.ts";
import type { EntryId, Membership, NodeId, Role } from "./types.ts";

/** Election timeouts after which a removed member is forgotten, if it has not learned of its removal. */
const leaveElectionTimeouts = 10;

/** Tunables of a `RaftNode`. */
export interface RaftOptions {
  /**
   * Milliseconds without a message from the leader after which a follower stands for election. Each
   * member draws its own timeout between this value and 1.5 times this value, so that votes are rarely
   * split (Raft §3.4). Must be more than twice `heartbeatMs`; eight times is recommended. A lower
   * value replaces a dead leader sooner; one close to the round-trip time replaces healthy leaders.
   */
  readonly electionTimeoutMs: number;
  /**
   * Milliseconds between two rounds of heartbeats. Must be less than half of `electionTimeoutMs`; an eighth
   * is recommended: a leader's lease lasts a quarter, and lapses if the next round comes later.
   */
  readonly heartbeatMs: number;
  /**
   * Milliseconds without proposals or reads after which the group falls asleep: no heartbeats and no
   * election timers until somebody needs it. `Infinity` keeps it awake. Some seconds are recommended if
   * a node has many groups.
   */
  readonly quietAfterMs: number;
  /**
   * Lets the leader answer linearizable reads without a round of heartbeats while its lease lasts (Raft
   * §6.4.1). Requires that clocks of the members run at about the same rate. Off, each read costs a round.
   */
  readonly isLeaseOn: boolean;
  /**
   * Bytes of entries in one append; a larger entry travels alone. Larger appends cost less for each entry,
   * and delay the messages after them. 1 MiB is recommended.
   */
  readonly appendSizeBytesMax: number;
  /** Appends on their way to one follower without an answer. The leader waits when this many are. */
  readonly inFlightCountMax: number;
  /**
   * Bytes of entries on their way to one follower without an answer. Must be more than the bandwidth times
   * the round-trip time, or else the leader waits for answers while the network is idle.
   */
  readonly inFlightSizeBytesMax: number;
  /**
   * Bytes of durable entries kept in memory. Followers that keep up, and the state machine, get them from
   * there. Older ones are read from the log.
   */
  readonly cacheSizeBytes: number;
}

/** Dependencies of a `RaftNode`, and the state it starts from. */
export interface RaftConfig {
  readonly id: NodeId;
  /** The member keeps the log and no data. It leads only to hand over. */
  readonly isWitness: boolean;
  readonly log: StoredLog;
  /** The last entry that the state machine has applied. */
  readonly appliedIndex: number;
  /**
   * A committed entry, for a member that may have had another log of this group and has thrown it away. Who lacks
   * the entry may still count on that log, and gets nothing of this member.
   */
  readonly floor?: EntryId;
  /** Returns the current sync latency of the log; 0 by default. */
  readonly syncMs?: () => number;
  /** Limits the cached entries of this group and others together. */
  readonly cacheBudget?: EntryCacheBudget;
  readonly random: Random;
  /** Time on the monotonic clock. */
  readonly nowMs: number;
  readonly options: RaftOptions;
}

/** The host's reasons for a leader to fall asleep sooner. */
export interface SleepPolicy {
  /** So many groups are awake that an idle one should sleep at its next heartbeat. */
  readonly isCrowded: boolean;
  /** Returns whether the group may sleep without a follower. The host wakes it when that node returns. */
  isDown(nodeId: NodeId): boolean;
}

export class RaftState {
  readonly id: NodeId;
  readonly isWitness: boolean;
  /** It rises only for a recovery (`takeover.ts`). */
  floor: EntryId;
  /** Set if it has a floor, and had no entry when it was opened. */
  readonly isAnew: boolean;
  readonly options: RaftOptions;
  readonly random: Random;
  nowMs: number;

  // Persistent state on all members.
  readonly log: RaftLog;
  term: number;
  /** The candidate that got this member's vote in this term; 0 if none did. */
  vote: NodeId;

  // Volatile state on all members.
  commitIndex: number;
  appliedIndex: number;
  role: Role = "follower";
  /** The leader of this term; undefined if it is not known. */
  leaderId: NodeId | undefined;
  /** The cause of the role, or of the leader. */
  why = "started";

  /** Volatile state on leaders; undefined on all others. */
  leader: LeaderState | undefined;

  // Elections.
  /** Time of the last message from a leader. */
  heardAtMs = -Infinity;
  /** The transport has told that the leader's process is gone. */
  isLeaderLost = false;
  /** Another member should lead. */
  isReluctant = false;
  /** Election timeouts in which this member let others stand. */
  passedCount = 0;
  /** No vote is granted before: the member may have answered a leader before it restarted. */
  readonly guardUntilMs: number;
  electionTimeoutMs: number;
  electionDeadlineMs: number;
  readonly timing: ElectionTiming;
  /** Time of the leader's last message, if it has been expected to send heartbeats ever since. */
  silentSinceMs: number | undefined;
  /** Answers to the election in progress. */
  readonly votes: Map<NodeId, boolean> = new Map<NodeId, boolean>();
  /** The election in progress does not respect a living leader, as the leader or an operator asked for it. */
  forcedBy: "leader" | "operator" | undefined;

  // Rounds of heartbeats, and sleep.
  /** The last round. Numbers are never reused, so an answer confirms one round and those before it. */
  round = 0;
  isQuiet = false;
  /** The round that put this follower to sleep. */
  quietRound = 0;
  lastInputMs: number;
  sleepPolicy: SleepPolicy | undefined;

  /** The member's own machine is durable up to here. */
  durableIndex = 0;
  /** The machines of all data voters are durable up to here, as far as it is known. */
  safeIndex = 0;

  // Output for the next `ready()`.
  /** A follower may be due a message. */
  isPumpDue = false;
  messages: Message[] = [];
  messagesAfterPersist: Message[] = [];
  reads: ConfirmedRead[] = [];
  loads: EntryLoad[] = [];
  offer: SnapshotOffer | undefined;

  // Output of the last `ready()`.
  handedTerm: number;
  handedVote: NodeId;
  handedCommit: number;
  exposedCommit = 0;
  exposedRole: RoleState;
  exposedMembership: Membership;

  constructor(config: RaftConfig) {
    const { id, isWitness, options, random, nowMs, appliedIndex } = config;
    const { hardState } = config.log;
    const { term, vote, commit } = hardState ?? { term: 0, vote: 0, commit: 0 };
    this.id = id;
    this.isWitness = isWitness;
    this.floor = config.floor ?? { index: 0, term: 0 };
    this.isAnew = config.floor !== undefined && config.log.lastIndex === 0;
    this.options = options;
    this.random = random;
    this.timing = new ElectionTiming(options.electionTimeoutMs, config.syncMs);
    this.nowMs = nowMs;
    this.log = new RaftLog(config.log, {
      cacheSizeBytes: options.cacheSizeBytes,
      cacheBudget: config.cacheBudget,
      durableTerm: term,
    });
    // A snapshot may have brought an entry of a newer term than the member has seen. It has no vote there.
    this.term = Math.max(term, this.log.lastTerm);
    this.vote = this.term === term ? vote : 0;
    this.commitIndex = Math.max(commit, appliedIndex, this.log.base.index);
    this.appliedIndex = appliedIndex;
    this.guardUntilMs = hardState === undefined ? -Infinity : nowMs + options.electionTimeoutMs;
    this.electionTimeoutMs = this.#drawElectionTimeoutMs();
    this.electionDeadlineMs = nowMs + this.electionTimeoutMs;
    this.lastInputMs = nowMs;
    this.handedTerm = term;
    this.handedVote = vote;
    this.handedCommit = commit;
    this.exposedRole = { role: "follower", leaderId: undefined, term: this.term, why: this.why };
    this.exposedMembership = this.log.membership;
  }

  get membership(): Membership {
    return this.log.membership;
  }

  /**
   * The member is the only voter, and that is committed: it waits for nobody. Before the commit, a leader on
   * its way out may hold a lease by this member's answers.
   */
  get isAlone(): boolean {
    return isLoneVoter(this.membership, this.id) && this.log.membershipIndex <= this.commitIndex &&
      this.hasFloor(this.log);
  }

  /** Tells whether a log with this last entry has the floor. */
  hasFloor(last: { readonly lastIndex: number; readonly lastTerm: number }): boolean {
    const { index, term } = this.floor;
    return last.lastTerm > term || (last.lastTerm === term && last.lastIndex >= index);
  }

  /** Entries up to here may be applied: committed, and durable in the own log. */
  get appliableIndex(): number {
    return Math.min(this.commitIndex, this.log.storedIndex);
  }

  /** Term or vote have changed since the last `ready()`. */
  get isHardStateDue(): boolean {
    return this.term !== this.handedTerm || this.vote !== this.handedVote;
  }

  /** Sets the time. It never goes back. */
  at(nowMs: number): void {
    if (nowMs > this.nowMs) this.nowMs = nowMs;
  }

  commitTo(index: number): void {
    if (index > this.commitIndex) this.commitIndex = index;
  }

  send(message: Message): void {
    this.messages.push(message);
  }

  /** Sends once the term, the vote and the log as they are now are durable. */
  sendAfterPersist(message: Message): void {
    this.messagesAfterPersist.push(message);
  }

  /** Sends once the term is durable: mostly at once. */
  sendOnceTermIsDurable(message: Message): void {
    if (this.log.durableTerm === this.term) this.messages.push(message);
    else this.messagesAfterPersist.push(message);
  }

  /** Restarts the election timer with a new random timeout (Raft §3.4). */
  resetElectionTimer(): void {
    this.electionTimeoutMs = this.#drawElectionTimeoutMs();
    this.electionDeadlineMs = this.nowMs + this.electionTimeoutMs;
    this.silentSinceMs = undefined;
  }

  /** Gives an election that is in progress the time to finish. */
  awaitElection(): void {
    this.electionDeadlineMs = this.nowMs + this.electionTimeoutMs * this.timing.factor;
  }

  /** A witness waits twice as long, so that a member with data stands first. */
  #drawElectionTimeoutMs(): number {
    const spread = buggify("election_time_equal") ? 0 : this.random.fraction() / 2;
    return this.options.electionTimeoutMs * (1 + spread) * (this.isWitness ? 2 : 1);
  }
}

/** A transfer of the leadership in progress. */
export interface Transfer {
  readonly target: NodeId;
  readonly deadlineMs: number;
  /** The target was told to stand for election. */
  isSent: boolean;
}

/** Reads that a round of heartbeats confirms. */
export interface RoundReads {
  readonly round: number;
  readonly index: number;
  readonly contexts: readonly number[];
}

/** Volatile state on leaders, made anew after each election. */
export class LeaderState {
  /** The entry that opens the term. Reads and membership changes wait until it is committed. */
  startIndex: number;
  readonly sinceMs: number;
  /**
   * Progress of the other members, in rising order of ids. A removed member stays for a while, so that it
   * learns of its removal; it does not count.
   */
  followers: Progress[] = [];
  readonly byId: Map<NodeId, Progress> = new Map<NodeId, Progress>();
  heartbeatDueMs: number;
  /** Time of the last tick, or of the end of a sleep. */
  tickedAtMs: number;
  /**
   * Nothing is committed before: an older leader that an operator passed over may hold a lease until then.
   */
  commitHeldUntilMs = -Infinity;
  transfer: Transfer | undefined;
  /** When the lease was last in doubt: only rounds that are sent later count for it. */
  doubtedAtMs = -Infinity;
  /** A voter was told to stand for election. It may do so at any time, so there is no lease in this term. */
  hasSentTimeoutNow = false;
  /** Reads that wait for the first commit of the term. */
  waitingReads: number[] = [];
  /** Reads that wait for the next round. */
  freshReads: number[] = [];
  readonly roundReads: RoundReads[] = [];
  /** The first round that tells the group to sleep; 0 if there is none. */
  quietRound = 0;
  /** The safe index that this round carried. */
  quietSafeIndex = 0;
  /** Sending times of the last rounds, the newest last. */
  readonly roundTimes: number[] = [];
  /** The start of the last round to all followers, and such a round that no quorum has answered yet. */
  fullRoundAtMs = -Infinity;
  racedRound: number | undefined;
  /** Messages that no commit waits for may be deferred (`deferral.ts`). */
  isDeferring = false;
  /** Entries up to here go to every follower at once, and the payload of those after it. */
  undeferredIndex = 0;
  deferredBytes = 0;
  /** Time at which a read last asked for the lease. */
  leaseWantedAtMs = -Infinity;

  // Arguments of `quorumValue`, for each member. The leader's own log counts once it is durable.
  readonly matchOf: (nodeId: NodeId) => number;
  readonly roundOf: (nodeId: NodeId) => number;
  readonly roundSentAtOf: (nodeId: NodeId) => number;
  readonly heardAtOf: (nodeId: NodeId) => number;

  constructor(core: RaftState) {
    const { id, log, nowMs } = core;
    const { byId } = this;
    this.startIndex = log.lastIndex + 1;
    this.sinceMs = nowMs;
    this.heartbeatDueMs = nowMs;
    this.tickedAtMs = nowMs;
    this.matchOf = (nodeId) => nodeId === id ? log.storedIndex : byId.get(nodeId)?.matchIndex ?? 0;
    this.roundOf = (nodeId) => nodeId === id ? Infinity : byId.get(nodeId)?.round ?? 0;
    this.roundSentAtOf = (nodeId) =>
      nodeId === id ? Infinity : byId.get(nodeId)?.roundSentAtMs ?? -Infinity;
    this.heardAtOf = (nodeId) =>
      nodeId === id ? Infinity : byId.get(nodeId)?.heardOrAwaitedAtMs ?? -Infinity;
    this.syncFollowers(core);
  }

  /** Adds and removes followers after a change of the membership. */
  syncFollowers({ id, log, membership, nowMs, options }: RaftState): void {
    const members = membersOf(membership);
    for (const nodeId of members) {
      // One that was removed and comes back may have thrown its log away.
      if (nodeId !== id && this.byId.get(nodeId)?.leaveByMs !== Infinity) {
        this.byId.set(nodeId, new Progress(nodeId, log.lastIndex + 1, nowMs));
      }
    }
    const leaveByMs = nowMs + leaveElectionTimeouts * options.electionTimeoutMs;
    for (const progress of this.byId.values()) {
      if (members.includes(progress.nodeId)) continue;
      progress.leaveByMs = Math.min(progress.leaveByMs, leaveByMs);
    }
    this.#listFollowers();
  }

  /** Forgets removed members that know of their removal, or have not answered for long. */
  dismiss({ log, nowMs }: RaftState): void {
    let isChanged = false;
    for (const { nodeId, leaveByMs, matchIndex, commitSentIndex } of this.followers) {
      if (leaveByMs === Infinity) continue;
      const knows = Math.min(matchIndex, commitSentIndex) >= log.membershipIndex;
      if (!knows && nowMs < leaveByMs) continue;
      this.byId.delete(nodeId);
      isChanged = true;
    }
    if (isChanged) this.#listFollowers();
  }

  #listFollowers(): void {
    this.followers = [...this.byId.values()].sort((left, right) => left.nodeId - right.nodeId);
  }
}

/**
 * Checks the state after every input, in production too: a core that is wrong stops before it tells others.
 *
 * @throws {InvariantError}
 */
export function check(core: RaftState): void {
  const { log, role, leader, leaderId, commitIndex } = core;
  invariant(
    log.base.index <= log.storedIndex && log.storedIndex <= log.lastIndex,
    () => `The log is out of order: ${log.base.index}, ${log.storedIndex}, ${log.lastIndex}`,
  );
  invariant(
    commitIndex <= log.lastIndex,
    () => `Committed up to ${commitIndex}, but the log ends at ${log.lastIndex}`,
  );
  invariant(
    log.lastTerm <= core.term && log.durableTerm <= core.term,
    () => `Term ${core.term} is behind the log's ${log.lastTerm} or ${log.durableTerm}`,
  );
  invariant(
    (role === "leader") === (leader !== undefined) &&
      (role === "leader") === (leaderId === core.id),
    () => `A ${role} that knows ${leaderId} as its leader`,
  );
  invariant(
    core.exposedCommit <= log.storedIndex,
    () => `May be applied up to ${core.exposedCommit}, but is stored up to ${log.storedIndex}`,
  );
  if (leader === undefined) return;
  invariant(
    core.vote === core.id && log.durableTerm === core.term,
    () => `Leads in term ${core.term} without its own durable vote`,
  );
  for (const { nodeId, matchIndex, nextIndex } of leader.followers) {
    invariant(
      matchIndex < nextIndex && matchIndex <= log.lastIndex && nodeId !== core.id,
      () => `Node ${nodeId} has ${matchIndex}, gets ${nextIndex}, of ${log.lastIndex}`,
    );
  }
}
