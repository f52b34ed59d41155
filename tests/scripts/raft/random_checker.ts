/**
 * Checks the properties in `consensus/raft/types.ts` after every step of a random run.
 *
 * @module
 */
import { quorumValue } from "../../../consensus/raft/membership.ts";
import type { Entry, NodeId } from "../../../consensus/raft/types.ts";
import { type Member, textOf } from "./random_member.ts";

interface Leading {
  readonly term: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
}

/** Checks that all members agree. */
export class Checker {
  readonly #members: readonly Member[];
  readonly #leaderOf = new Map<number, NodeId>();
  readonly #leading = new Map<NodeId, Leading>();
  readonly #terms = new Map<NodeId, number>();
  readonly #committed: (string | undefined)[] = [];
  readonly #committedTerms: number[] = [];
  committedIndex = 0;
  electionCount = 0;

  constructor(members: readonly Member[]) {
    this.#members = members;
  }

  /** Checks that an applied entry is the same on all members, and durable on a quorum. */
  applied(member: Member, entry: Entry): void {
    const { index } = entry;
    const known = this.#committed[index];
    const text = textOf(entry);
    if (known !== undefined) {
      if (known !== text) throw new Error(`Entry ${index} is ${known} and ${text}`);
      return;
    }
    this.#committed[index] = text;
    this.#committedTerms[index] = entry.term;
    this.committedIndex = Math.max(this.committedIndex, index);
    const durableOf = (nodeId: NodeId) => {
      const log = this.#members.find(({ id }) => id === nodeId)?.log;
      if (log === undefined) return 0;
      return log.termOf(index) === entry.term || log.base.index >= index ? 1 : 0;
    };
    const { node } = member;
    const isDurable = quorumValue(node.membershipAt(index), durableOf) >= 1 ||
      quorumValue(node.membership, durableOf) >= 1 || this.#anyQuorum(durableOf);
    if (!isDurable) throw new Error(`Entry ${index} is applied, but durable on no quorum`);
  }

  /** Checks the invariants after a step. */
  check(): void {
    for (const member of this.#members) {
      if (!member.isUp) {
        this.#leading.delete(member.id);
        continue;
      }
      const { node } = member;
      // The term in memory may be lost; the one on disk may not.
      const term = member.log.hardState?.term ?? 0;
      if (term < (this.#terms.get(member.id) ?? 0)) throw new Error(`Term fell on ${member.id}`);
      this.#terms.set(member.id, term);
      if (node.role === "leader") this.#checkLeader(member);
      else this.#leading.delete(member.id);
    }
  }

  /** Checks log matching: logs with an entry of the same index and term are equal up to it. */
  checkMatching(): void {
    const logs = this.#members.map((member) => this.#logOf(member));
    for (let left = 0; left < logs.length; left++) {
      for (let right = left + 1; right < logs.length; right++) {
        let isEqualBelow = false;
        const to = Math.min(logs[left].length, logs[right].length) - 1;
        for (let index = to; index > 0; index--) {
          const [one, other] = [logs[left][index], logs[right][index]];
          if (one === undefined || other === undefined) break;
          if (one === other) isEqualBelow = true;
          else if (isEqualBelow || one.split(":")[0] === other.split(":")[0]) {
            throw new Error(`Logs differ at ${index}: ${one} and ${other}`);
          }
        }
      }
    }
  }

  /** Checks that all members have applied the same entries. */
  checkStates(): void {
    for (const { state } of this.#members) {
      state.forEach((text, at) => {
        if (this.#committed[at + 1] !== text) throw new Error(`State differs at ${at + 1}`);
      });
    }
  }

  #checkLeader(member: Member): void {
    const { node } = member;
    const { term, lastIndex } = node;
    const known = this.#leaderOf.get(term);
    if (known === undefined) {
      this.#leaderOf.set(term, member.id);
      this.electionCount++;
      this.#checkComplete(member);
    } else if (known !== member.id) {
      throw new Error(`Nodes ${known} and ${member.id} lead in term ${term}`);
    }
    const before = this.#leading.get(member.id);
    if (before !== undefined && before.term === term && !member.isLogRefused) {
      if (lastIndex < before.lastIndex || node.termOf(before.lastIndex) !== before.lastTerm) {
        const isGone = node.termOf(before.lastIndex) === undefined &&
          member.log.base.index >= before.lastIndex;
        if (!isGone) throw new Error(`Leader ${member.id} of term ${term} changed its log`);
      }
    }
    member.isLogRefused = false;
    this.#leading.set(member.id, { term, lastIndex, lastTerm: node.termOf(lastIndex) ?? 0 });
  }

  /** Checks that a new leader has every entry that was committed in an earlier term. */
  #checkComplete(member: Member): void {
    for (let index = this.committedIndex; index > member.log.base.index; index--) {
      if (this.#committed[index] === undefined) continue;
      if (this.#committedTerms[index] > member.node.term) continue;
      const term = member.node.termOf(index);
      if (term !== this.#committedTerms[index]) {
        throw new Error(`Leader ${member.id} of term ${member.node.term} lacks entry ${index}`);
      }
    }
  }

  #anyQuorum(durableOf: (nodeId: NodeId) => number): boolean {
    return this.#members.some(({ node, isUp }) =>
      isUp && node.role === "leader" && quorumValue(node.membership, durableOf) >= 1
    );
  }

  #logOf(member: Member): (string | undefined)[] {
    const { log } = member;
    const texts: (string | undefined)[] = new Array(log.base.index + 1).fill(undefined);
    const from = log.base.index + 1;
    if (from > log.lastIndex) return texts;
    for (const entry of log.entries(from, { to: log.lastIndex, sizeBytesMax: Infinity })) {
      texts.push(textOf(entry));
    }
    return texts;
  }
}
