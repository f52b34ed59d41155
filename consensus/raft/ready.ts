/**
 * Output of the core, and what it reads: the whole contract between the pure core and the group that
 * runs it.
 *
 * ```
 * step, tick, propose …  ─▶  ready()  ─▶  1. act on `role` and `membership`
 *                                         2. send `messages`
 *                                         3. append `hardState` and `entries` to the node log
 *                                         4. once durable: send `messagesAfterPersist`; pass those to
 *                                            oneself to step()
 *                                         5. apply up to `commitIndex`, answer `reads`
 * ```
 *
 * Several may be in progress: their step 4 happens in the order in which they were returned.
 *
 * @module
 */
import type { Message, SnapshotOffer } from "./message.ts";
import type { Entry, EntryId, HardState, Membership, NodeId, Role } from "./types.ts";

/** Work for the group. Each field but `commitIndex` is undefined or empty if nothing is new. */
export interface Ready {
  readonly role: RoleState | undefined;
  /** The newest membership in the log, and its entry. */
  readonly membership: StoredMembership | undefined;
  /** To be made durable. */
  readonly hardState: HardState | undefined;
  /** To be made durable after the hard state; the first may replace the log's from its index on. */
  readonly entries: readonly Entry[];
  /** To be sent at once. */
  readonly messages: readonly Message[];
  /** To be sent once the above is durable. To oneself too: own votes and acknowledgements count then. */
  readonly messagesAfterPersist: readonly Message[];
  /** Entries up to it may be applied: committed, and durable in the own log. It never falls. */
  readonly commitIndex: number;
  /** Reads that are confirmed. */
  readonly reads: readonly ConfirmedRead[];
  /** A raft snapshot to be fetched from its sender; the newest offer holds. */
  readonly offer: SnapshotOffer | undefined;
  /** Entries to be loaded from the stored log, and passed to `entriesLoaded`. */
  readonly loads: readonly EntryLoad[];
}

/** Entries that a follower needs and that have left the leader's cache. */
export interface EntryLoad {
  readonly nodeId: NodeId;
  /** The leader's term. Within it, stored entries are never replaced. */
  readonly term: number;
  readonly from: number;
  readonly to: number;
  readonly sizeBytesMax: number;
}

/** The role of a member, and the leader that it knows. */
export interface RoleState {
  readonly role: Role;
  /** Undefined if no leader is known. */
  readonly leaderId: NodeId | undefined;
  readonly term: number;
  /** The cause, in a few words: "election time-out", "transfer from 2". */
  readonly why: string;
}

/** A read that may be answered once `index` has been applied. */
export interface ConfirmedRead {
  /** As passed to `readIndex`. */
  readonly context: number;
  /** Undefined if the leadership was lost: then nothing is known. */
  readonly index: number | undefined;
}

/** The durable part of a group's log. */
export interface StoredLog {
  /** The last hard state stored; undefined if there never was one. */
  readonly hardState: HardState | undefined;
  /** The entry before the first one in the log; (0, 0) if the log is complete. */
  readonly base: EntryId;
  /** The last durable entry; that of `base` if the log is empty. */
  readonly lastIndex: number;
  /** Returns the term of an entry or of the base; undefined if it is not known. */
  termOf(index: number): number | undefined;
  /**
   * Reads entries from an index on, at least one, up to `to` and about `sizeBytesMax`.
   *
   * @throws {ConsensusError} `corruption`. @throws {DiskError}
   */
  entries(from: number, options: { readonly to: number; readonly sizeBytesMax: number }): Entry[];
  /** Set if `entries` blocks. The core then asks for them through `Ready.loads`. */
  readonly isOnDisk?: boolean;
  /** The log is running out of room: the rest is kept for entries that free some. */
  readonly isShort: boolean;
  /** The memberships in the log, oldest first: the one as of `base`, then those of entries. */
  readonly memberships: readonly StoredMembership[];
}

/** A membership and the entry that brought it; index 0 of the one a group begins with. */
export interface StoredMembership {
  readonly index: number;
  readonly membership: Membership;
}

/** Progress of one follower. */
export interface FollowerStatus {
  readonly nodeId: NodeId;
  readonly state: "probe" | "replicate" | "snapshot";
  readonly matchIndex: number;
  readonly durableIndex: number;
  /** Undefined until it has told one in this term. */
  readonly note: number | undefined;
  /** Its last applied entry, and the current sync latency of its log. Reported since protocol 14. */
  readonly appliedIndex?: number;
  readonly syncMs?: number;
  /** Time of its last message, on the monotonic clock. Before the first, time since which one is awaited. */
  readonly heardAtMs: number;
  /** Its disk has no room. */
  readonly isFull: boolean;
  /** Set if it still appends entries, but has no disk space for ordinary writes. */
  readonly isShort?: boolean;
}
