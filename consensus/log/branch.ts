/**
 * One possible log of a group: a base, and the entries after it.
 *
 * A group has several branches while it is not known which of its bases holds; `group_log.ts` has the
 * reason.
 *
 * Invariant: entries follow the base without a gap, and terms never fall.
 *
 * @module
 */
import type { StoredMembership } from "../raft/ready.ts";
import { type Membership, noMembership } from "../raft/types.ts";
import { EntryIndex } from "./entry_index.ts";
import type { LogBase, PlacedEntry } from "./record.ts";
import type { LogPlace } from "../../storage/log/mod.ts";

/** Base of a log from its beginning that no record tells of. */
export const baseNone: LogBase = { index: 0, term: 0, membership: noMembership };

export class LogBranch {
  base: LogBase;
  /** Segment of the newest record that tells of the base; 0 if there is none. */
  recordSegment: number;
  /** Index in that record: lower than the base's after a truncation; -1 if there is none. */
  recordIndex: number;
  /** Entries after the base. */
  index = new EntryIndex();
  /** Memberships in the entries held, oldest first. */
  memberships: StoredMembership[] = [];
  /** Nothing is known yet: the first entry to come tells where the log begins. */
  isOpen: boolean;
  /** Only the first entry told where the log begins. */
  isInferred = false;

  constructor(base: LogBase, recordSegment: number, isOpen = false) {
    this.base = base;
    this.recordSegment = recordSegment;
    this.recordIndex = recordSegment === 0 ? -1 : base.index;
    this.isOpen = isOpen;
  }

  get last(): number {
    return this.index.count === 0 ? this.base.index : this.index.last;
  }

  /** The base is an entry of which only the index is known. */
  get isBaseUnknown(): boolean {
    return this.base.index > 0 && this.base.term === 0;
  }

  termOf(index: number): number | undefined {
    if (index === this.base.index && !this.isBaseUnknown) return this.base.term;
    return this.index.termOf(index);
  }

  membershipAt(index: number): Membership {
    const found = this.memberships.findLast((stored) => stored.index <= index);
    return found?.membership ?? this.base.membership;
  }

  /** Returns whether an entry may be the next, or replace one that is held and all after it. */
  accepts({ index, term, previousTerm }: PlacedEntry): boolean {
    if (this.isOpen) return true;
    // At or below an inferred base, as the segments of the entries that were there may be gone.
    if (index <= this.base.index) return this.isInferred;
    const before = this.termOf(index - 1);
    if (previousTerm > 0 && before !== undefined && previousTerm !== before) return false;
    if (this.index.count > 0) return this.index.accepts(index, term);
    return index === this.base.index + 1 && term >= this.base.term;
  }

  add(entry: PlacedEntry, place: LogPlace): void {
    const { index, previousTerm, membership } = entry;
    if (index > 1 && (this.isOpen || index <= this.base.index)) {
      this.base = { ...baseNone, index: index - 1, term: previousTerm };
      this.recordSegment = 0;
      this.recordIndex = -1;
      this.isInferred = true;
    }
    this.isOpen = false;
    this.index.add(entry, place);
    while ((this.memberships.at(-1)?.index ?? 0) >= index) this.memberships.pop();
    if (membership !== undefined) this.memberships.push({ index, membership });
  }

  /** Moves the base up to an entry of the branch, or takes new facts about the same base. */
  begin(base: LogBase): void {
    this.base = base;
    this.isOpen = false;
    this.isInferred = false;
    this.index.dropThrough(base.index);
    this.memberships = this.memberships.filter(({ index }) => index > base.index);
  }

  /** Returns a branch with a base of its own and the entries that this one holds after it. */
  fork(base: LogBase, recordSegment: number): LogBranch {
    const branch = new LogBranch(base, recordSegment);
    branch.index = this.index.copy();
    branch.memberships = this.memberships;
    branch.begin(base);
    return branch;
  }
}
