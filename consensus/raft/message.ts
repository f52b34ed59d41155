/**
 * Messages between the members of a group.
 *
 * They may be lost, doubled, delayed and overtaken: nothing relies on their order. `peers/message_codec.ts`
 * has their bytes.
 *
 * @module
 */
import type { Entry, Membership, NodeId } from "./types.ts";

export interface MessageHead {
  readonly from: NodeId;
  readonly to: NodeId;
  /** Term of the sender. A `preVote` and its grant have the term that the election would be in. */
  readonly term: number;
}

/** Asks for a vote (RequestVote, Raft §3.4), or whether there would be one (Pre-Vote, Raft §9.6). */
export interface VoteRequest extends MessageHead {
  readonly kind: "preVote" | "vote";
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The leader has asked for the election (a transfer), or an operator: a living leader does not count. */
  readonly isForced: boolean;
}

export interface VoteResponse extends MessageHead {
  readonly kind: "preVoteResponse" | "voteResponse";
  readonly isGranted: boolean;
  /** A number from the leader of the previous term, for its successor. Sent since protocol 16. */
  readonly handoverNote?: number;
}

/** Brings entries, or none to find out where the logs match (AppendEntries, Raft §3.5). */
export interface AppendRequest extends MessageHead {
  readonly kind: "append";
  readonly previousIndex: number;
  readonly previousTerm: number;
  readonly entries: readonly Entry[];
  readonly commitIndex: number;
  /** The machines of all data voters are durable up to here: a witness may drop the log before. */
  readonly safeIndex: number;
}

export interface AppendResponse extends MessageHead {
  readonly kind: "appendResponse";
  readonly isAccepted: boolean;
  /** The logs match up to here. After a refusal: the index to try next. */
  readonly matchIndex: number;
  /** After a refusal: term of the follower's entry at `matchIndex`; 0 if it has none. */
  readonly hintTerm: number;
  /** `previousIndex` of the request, so that the leader recognizes a late refusal. */
  readonly previousIndex: number;
  /** The follower's machine is durable up to here. */
  readonly durableIndex: number;
  /**
   * The follower's disk has no room: the reason of a refusal; if accepted, the log is running out of room.
   */
  readonly isFull: boolean;
}

/** Keeps followers from standing for election (an AppendEntries without entries, Raft §3.4). */
export interface Heartbeat extends MessageHead {
  readonly kind: "heartbeat";
  /** Committed, and known to be in the follower's log. */
  readonly commitIndex: number;
  readonly safeIndex: number;
  /**
   * Rises with every round of heartbeats. Answers to a round confirm the leadership for reads (Raft §6.4).
   * 0 if the heartbeat only tells the commit index, and is not answered.
   */
  readonly round: number;
  /** The group falls asleep, if the follower has everything. */
  readonly isQuiet: boolean;
  /** A number from the leader's machine, and the entry after which it holds; 0 if there is none. */
  readonly note: number;
  readonly noteIndex: number;
}

export interface HeartbeatResponse extends MessageHead {
  readonly kind: "heartbeatResponse";
  readonly round: number;
  readonly durableIndex: number;
  /** A number from the follower's machine for the leader's; 0 if there is none. */
  readonly note: number;
  /** Its last applied entry, and the current sync latency of its log. Reported since protocol 14. */
  readonly appliedIndex?: number;
  readonly syncMs?: number;
}

/** Tells that the leader's log lacks the entries needed: the follower fetches a raft snapshot (Raft §5). */
export interface SnapshotOffer extends MessageHead {
  readonly kind: "snapshot";
  /** The snapshot holds at least all entries up to this one. */
  readonly index: number;
  readonly indexTerm: number;
  /** Membership as of that entry. */
  readonly membership: Membership;
}

/** Makes a voter stand for election at once (TimeoutNow, Raft §3.10). */
export interface TimeoutNow extends MessageHead {
  readonly kind: "timeoutNow";
}

/** Tells the member itself that its own log is durable up to an entry. */
export interface Stored extends MessageHead {
  readonly kind: "stored";
  readonly index: number;
  readonly indexTerm: number;
}

export type Message =
  | VoteRequest
  | VoteResponse
  | AppendRequest
  | AppendResponse
  | Heartbeat
  | HeartbeatResponse
  | SnapshotOffer
  | TimeoutNow
  | Stored;
