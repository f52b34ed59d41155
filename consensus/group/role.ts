/**
 * Role of this member in its group: passed on to its machine and to observers.
 *
 * A new leader is not used before the first entry of its term is applied: until then its machine lacks what
 * earlier leaders have committed. The machine may delay it further (`succession.ts`).
 *
 * Invariant: `machine.lead(true)` and `machine.lead(false)` alternate, beginning with `true`.
 *
 * @module
 */
import type { RoleState, StoredMembership } from "../raft/ready.ts";
import { takeFollowersNotes } from "./notes.ts";
import type { GroupState } from "./state.ts";
import { GroupSuccession } from "./succession.ts";

/** A new role, leader or term. */
export interface RoleChange extends RoleState {
  /** This member leads, and takes proposals. */
  readonly isLeader: boolean;
}

/** A membership that is in force, or committed, from now on. */
export interface MembershipChange extends StoredMembership {
  readonly isCommitted: boolean;
}

/** Hears of changes. Must not throw. */
export interface GroupObserver {
  roleChanged?(change: RoleChange): void;
  /** Called when a membership comes into force, and again once it is committed. */
  membershipChanged?(change: MembershipChange): void;
}

export class GroupRole<Result> {
  readonly succession: GroupSuccession;
  readonly #group: GroupState<Result>;
  readonly #proposals: { lost(why: string): void };
  readonly #observers = new Set<GroupObserver>();
  #role: RoleState;
  #membership: MembershipChange;
  #ledAtMs = -Infinity;
  /** Number of times that this member came to lead. */
  leadCount = 0;

  /** @param proposals Its `lost` is called when the leadership is lost, after the machine knows. */
  constructor(group: GroupState<Result>, proposals: { lost(why: string): void }) {
    this.#group = group;
    this.#proposals = proposals;
    this.succession = new GroupSuccession(group);
    const { role, leaderId, term, why, membership, membershipIndex: index } = group.node;
    this.#role = { role, leaderId, term, why };
    this.#membership = { index, membership, isCommitted: group.machine.appliedIndex >= index };
  }

  /**
   * The last time at which this member surely was the only leader. All writes that were answered until
   * then are applied here. -Infinity for never.
   */
  get ledAtMs(): number {
    this.noteLed();
    return this.#ledAtMs;
  }

  /** See `RaftGroup.observe`. */
  observe(observer: GroupObserver): () => void {
    this.#observers.add(observer);
    return () => this.#observers.delete(observer);
  }

  /** Takes a new role. The machine hears of a lost leadership before anything else is done with it. */
  changed(role: RoleState): void {
    const group = this.#group;
    if (group.isLeading && (role.role !== "leader" || role.term !== this.#role.term)) {
      group.isLeading = false;
      this.succession.steppedDown(this.#role.term);
      group.machine.lead?.(false);
      const { leaderId, why } = role;
      this.#proposals.lost(leaderId === undefined ? why : `node ${leaderId} leads`);
    }
    this.#role = role;
    this.#tellRole();
  }

  /** Takes a new membership. */
  membershipChanged({ index, membership }: StoredMembership): void {
    const isCommitted = this.#group.machine.appliedIndex >= index;
    this.#membership = { index, membership, isCommitted };
    this.#tellMembership();
  }

  /** Begins to lead, or reports a membership as committed, once the necessary entries are applied. */
  applied(): void {
    const group = this.#group;
    const { node, machine } = group;
    const { role, term } = this.#role;
    const isReady = role === "leader" && !group.isLeading && !group.isWitness &&
      node.isReadyToLead && machine.appliedTerm === term;
    if (isReady && this.succession.mayLead()) {
      group.isLeading = true;
      this.leadCount++;
      machine.lead?.(true, this.succession.inheritedNote);
      // Before it seals anything.
      takeFollowersNotes(group, group.clock.monotonicMs());
      this.#tellRole();
    }
    if (!this.#membership.isCommitted && machine.appliedIndex >= this.#membership.index) {
      this.#membership = { ...this.#membership, isCommitted: true };
      this.#tellMembership();
    }
  }

  /** Notes that this member leads. The core forgets it with the leadership. */
  noteLed(): void {
    const { node, isLeading } = this.#group;
    // The core may lead in another term already, of which nothing is applied.
    const isLeadingOn = isLeading && node.role === "leader" && node.term === this.#role.term;
    if (isLeadingOn) this.#ledAtMs = Math.max(this.#ledAtMs, node.soleAtMs);
  }

  #tellRole(): void {
    const change = { ...this.#role, isLeader: this.#group.isLeading };
    for (const observer of this.#observers) observer.roleChanged?.(change);
  }

  #tellMembership(): void {
    for (const observer of this.#observers) observer.membershipChanged?.(this.#membership);
  }
}
