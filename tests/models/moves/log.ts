/**
 * Raft logs and memberships of the model. Equal logs are one object, so that a number names a log.
 *
 * @module
 */

/** Nodes, a bit for each. */
export type Nodes = number;

export interface Membership {
  readonly voters: Nodes;
  /** The old half of a joint membership. */
  readonly outgoing: Nodes;
  readonly learners: Nodes;
}

/** A log, as its last entry. All logs of a run grow from one empty log. */
export class Log {
  readonly id: number;
  readonly index: number;
  readonly term: number;
  readonly membership: Membership;
  readonly membershipIndex: number;
  readonly #prefixes: readonly Log[];
  readonly #longer = new Map<string, Log>();
  #count = 0;

  constructor(before?: Log, entry?: { term: number; membership?: Membership }) {
    this.#prefixes = before === undefined ? [this] : [...before.#prefixes, this];
    this.id = this.#prefixes[0].#count++;
    this.index = this.#prefixes.length - 1;
    this.term = entry?.term ?? 0;
    this.membership = entry?.membership ?? before?.membership ??
      { voters: 0, outgoing: 0, learners: 0 };
    this.membershipIndex = entry?.membership ? this.index : before?.membershipIndex ?? 0;
  }

  /** Returns the log with one more entry: a membership, or else a noop or a write. */
  with(term: number, membership?: Membership): Log {
    const name = `${term} ${membership?.voters} ${membership?.outgoing} ${membership?.learners}`;
    const log = this.#longer.get(name) ?? new Log(this, { term, membership });
    this.#longer.set(name, log);
    return log;
  }

  upTo(index: number): Log {
    return this.#prefixes[index];
  }

  has(prefix: Log): boolean {
    return this.#prefixes[prefix.index] === prefix;
  }

  /** Returns the last index up to which both logs are the same. */
  sharedIndex(other: Log): number {
    return this.#prefixes.findLastIndex((prefix) => other.has(prefix));
  }

  isBehind({ term, index }: { readonly term: number; readonly index: number }): boolean {
    return this.term < term || this.term === term && this.index < index;
  }
}

export function votersOf({ voters, outgoing }: Membership): Nodes {
  return voters | outgoing;
}

export function membersOf({ voters, outgoing, learners }: Membership): Nodes {
  return voters | outgoing | learners;
}

export function isQuorum({ voters, outgoing }: Membership, nodes: Nodes): boolean {
  const isMajority = (half: Nodes) => 2 * idsOf(half & nodes).length > idsOf(half).length;
  return isMajority(voters) && (outgoing === 0 || isMajority(outgoing));
}

export const letters = "abcd";

const idLists = Array.from(
  { length: 1 << letters.length },
  (_, nodes) => [...letters].map((_, id) => id).filter((id) => has(nodes, id)),
);

export function idsOf(nodes: Nodes): readonly number[] {
  return idLists[nodes];
}

export function has(nodes: Nodes, id: number): boolean {
  return (nodes & 1 << id) !== 0;
}

export function nodesOf(text: string): Nodes {
  return [...letters].reduce((nodes, name, id) => text.includes(name) ? nodes | 1 << id : nodes, 0);
}

export function textOf(nodes: Nodes): string {
  return idsOf(nodes).map((id) => letters[id]).join("");
}
