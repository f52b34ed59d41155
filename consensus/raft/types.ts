/**
 * Terms, entries and memberships.
 *
 * Properties that Raft guarantees at all times (Figure 3.2 of the thesis). The tests check them in
 * every run:
 *
 *  1. Election safety: at most one leader in a term.
 *  2. Leader append-only: a leader never replaces or removes entries of its own log.
 *  3. Log matching: two logs with an entry of the same index and term are equal up to it.
 *  4. Leader completeness: an entry committed in a term is in the logs of all later leaders.
 *  5. State machine safety: no two members apply different entries at one index.
 *
 * Source: D. Ongaro, "Consensus: Bridging Theory and Practice" (2014), cited as Raft with its section.
 *
 * @module
 */

/** Id of a member of the cluster, from 1. An id is never reused. */
export type NodeId = number;

/** Id of an entry. Two entries with the same id are equal, and so are all before them (log matching). */
export interface EntryId {
  /** From 1; 0 is before the first entry. */
  readonly index: number;
  readonly term: number;
}

/** State that a member must keep over a restart (Raft Figure 3.1). */
export interface HardState {
  /** The latest term the member has seen. */
  readonly term: number;
  /** The candidate that got its vote in that term; 0 if none did. */
  readonly vote: number;
  /** An index known to be committed. It may lag. */
  readonly commit: number;
}

/**
 * Kind of an entry: a `command` is for the state machine, a `membership` for the core, and a `noop` opens a
 * leader's term. On disk and on the wire as 0, 1, 2: never renumber.
 */
export type EntryKind = "command" | "membership" | "noop";

export interface Entry extends EntryId {
  readonly kind: EntryKind;
  /** Never modified. Empty in a `noop`. */
  readonly payload: Uint8Array;
}

/**
 * Members of a group, called a configuration by Raft. The newest one in the log is in force, committed or not
 * (Raft §4.1). All lists are in rising order, without repetition.
 */
export interface Membership {
  /** Members whose votes and logs count. */
  readonly voters: readonly NodeId[];
  /**
   * Voters of the old configuration during a change (joint consensus, Raft §4.3): decisions need a majority
   * of both lists. Empty otherwise.
   */
  readonly votersOutgoing: readonly NodeId[];
  /** Members that get the log and have no vote. May overlap `votersOutgoing`, never `voters`. */
  readonly learners: readonly NodeId[];
  /** Voters, old or new, that keep the log and no data. */
  readonly witnesses: readonly NodeId[];
}

/** Members that a group is to have. */
export interface MembershipTarget {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** Some of the voters, not all. */
  readonly witnesses: readonly NodeId[];
}

export const noMembership: Membership = {
  voters: [],
  votersOutgoing: [],
  learners: [],
  witnesses: [],
};

/** Role of a member in its group. */
export type Role = "follower" | "preCandidate" | "candidate" | "leader";

/** A member's statement that it follows the leader of a term (`read_index.ts`). */
export interface Endorsement {
  readonly nodeId: NodeId;
  readonly term: number;
}
