/**
 * Tracks whether the state machine of a member is complete enough to answer reads without a leader.
 *
 * A member has **caught up** once it has led, or has applied what a leader had committed when it first heard of that
 * leader. Until then it may lack old entries:
 *
 * - A new member, or one that installed an older snapshot, may lack any of them.
 * - A restarted member may have applied its whole log before, but replays it only up to the stored commit index.
 *
 * @module
 */
import { membersOf } from "../raft/membership.ts";
import type { Message } from "../raft/message.ts";
import type { Entry, EntryId } from "../raft/types.ts";
import type { GroupState } from "./state.ts";

/** Limits of the unapplied entries that are read for `unapplied`. */
const entryCountMax = 512;
const sizeBytesMax = 8 * 1_048_576;

/** The catch-up of one member. */
export class GroupCatchUp {
  readonly #group: Pick<GroupState<unknown>, "node" | "machine" | "isLeading">;
  /** The end of the log at startup; undefined if the log says nothing about what the member has applied before. */
  #replayIndex: number | undefined;
  /** The commit index and the term of the leader, when it was first heard. */
  #target: EntryId | undefined;
  #appliedIndex: number;
  #isDone = false;

  constructor(group: Pick<GroupState<unknown>, "node" | "nodeId" | "machine" | "isLeading">) {
    const { node, nodeId, machine } = group;
    this.#group = group;
    this.#appliedIndex = machine.appliedIndex;
    // A log without the entry that added this member is still being fetched.
    const hasJoined = node.hasFloor && membersOf(node.membership).includes(nodeId);
    this.#replayIndex = node.lastIndex > 0 && hasJoined ? node.lastIndex : undefined;
  }

  /** True if the member has caught up, or has replayed the whole log with which it started. */
  get isDone(): boolean {
    this.review();
    return this.#isDone;
  }

  /** Takes a message after the core has. */
  heard(message: Message): void {
    const { term, from } = message;
    if (this.#isDone || term === this.#target?.term) return;
    const { node } = this.#group;
    if (term !== node.term || from !== node.leaderId) return;
    if (message.kind === "append") this.#target = { term, index: message.commitIndex };
    // A heartbeat's commit index stops at the end of this member's log.
    else if (message.kind === "heartbeat" && message.round > 0) {
      this.#target = { term, index: Math.max(message.commitIndex, message.noteIndex) };
    }
  }

  /** Checks the progress of the state machine. */
  review(): void {
    const { machine, isLeading } = this.#group;
    const { appliedIndex } = machine;
    if (appliedIndex < this.#appliedIndex) {
      this.#isDone = false;
      this.#replayIndex = this.#appliedIndex;
    }
    this.#appliedIndex = appliedIndex;
    if (this.#isDone) return;
    const target = this.#target;
    // A new leader knows the commit index only once an entry of its term is committed.
    this.#isDone = isLeading || appliedIndex >= (this.#replayIndex ?? Infinity) ||
      (target !== undefined && appliedIndex >= target.index && machine.appliedTerm >= target.term);
    if (this.#isDone) this.#target = undefined;
  }

  /**
   * Returns the entries that the member may have applied earlier and has not applied again; undefined if they are
   * unknown or too many.
   *
   * @throws {ConsensusError} `corruption`
   */
  unapplied(): readonly Entry[] | undefined {
    const { node, machine: { appliedIndex } } = this.#group;
    if (this.#replayIndex === undefined || appliedIndex === 0) return undefined;
    const to = Math.min(this.#replayIndex, node.lastIndex);
    if (to <= appliedIndex) return [];
    if (to - appliedIndex > entryCountMax || node.termOf(appliedIndex) === undefined) {
      return undefined;
    }
    const entries: Entry[] = [];
    for (let leftBytes = sizeBytesMax; appliedIndex + entries.length < to;) {
      const part = leftBytes > 0
        ? node.entries(appliedIndex + entries.length + 1, to, leftBytes)
        : [];
      if (part.length === 0) return undefined;
      for (const entry of part) leftBytes -= entry.payload.length;
      entries.push(...part);
    }
    return entries;
  }
}
