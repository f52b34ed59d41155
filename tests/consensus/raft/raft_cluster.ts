/**
 * A few cores under the control of a test: it decides about every message, every write and the time.
 *
 * Writes complete at once, unless the disk is held. Messages wait in the order in which they were sent until
 * they are delivered or dropped.
 *
 * @module
 */
import type { Message } from "../../../consensus/raft/message.ts";
import type { RaftOptions } from "../../../consensus/raft/raft_state.ts";
import { RaftNode } from "../../../consensus/raft/raft_node.ts";
import type { ConfirmedRead, Ready } from "../../../consensus/raft/ready.ts";
import type { Entry, EntryKind, Membership, NodeId } from "../../../consensus/raft/types.ts";
import type { SnapshotOffer } from "../../../consensus/raft/message.ts";
import type { Random } from "../../../storage/env/mod.ts";
import { FixedRandom, MemoryLog, raftConfig } from "./raft_fixture.ts";

/** A member under the control of a test. */
export interface ClusterMember {
  readonly id: NodeId;
  readonly log: MemoryLog;
  readonly isWitness: boolean;
  node: RaftNode;
  isUp: boolean;
  /** Set while its output waits. */
  isHeld: boolean;
  queue: Ready[];
  applied: Entry[];
  appliedIndex: number;
  durableIndex: number;
  reads: ConfirmedRead[];
  offer: SnapshotOffer | undefined;
}

/** Options of a cluster. */
export interface ClusterConfig {
  readonly membership: Membership;
  /** Nodes that are not members yet. */
  readonly others?: readonly NodeId[];
  readonly options?: Partial<RaftOptions>;
}

/** Deliveries that a cluster may need to become quiet. */
const deliveryCountMax = 20_000;

/** The cluster. */
export class RaftCluster {
  readonly members: Map<NodeId, ClusterMember> = new Map<NodeId, ClusterMember>();
  readonly options: Partial<RaftOptions>;
  nowMs = 0;
  messages: Message[] = [];
  /** Pairs whose messages are lost, as `from>to`. */
  readonly cut: Set<string> = new Set<string>();
  /** Told of every message that arrives. */
  onDelivery: (message: Message) => void = () => {};

  constructor(config: ClusterConfig) {
    this.options = config.options ?? {};
    const { voters, learners } = config.membership;
    for (const id of [...voters, ...learners]) this.#add(id, config.membership);
    for (const id of config.others ?? []) this.#add(id, undefined);
  }

  member(id: NodeId): ClusterMember {
    const member = this.members.get(id);
    if (member === undefined) throw new Error(`There is no node ${id}`);
    return member;
  }

  node(id: NodeId): RaftNode {
    return this.member(id).node;
  }

  get leader(): RaftNode | undefined {
    const leaders = [...this.members.values()].filter(({ isUp, node }) =>
      isUp && node.role === "leader"
    );
    return leaders.sort((left, right) => right.node.term - left.node.term).at(0)?.node;
  }

  /** Restarts a member with a log of entries of these terms. */
  seed(id: NodeId, seed: { readonly terms: readonly number[]; readonly term?: number }): void {
    const member = this.member(id);
    const entries = seed.terms.map((term, at) => entryOf(at + 1, term));
    const term = seed.term ?? seed.terms.at(-1) ?? 0;
    member.log.store({ hardState: { term, vote: 0, commit: 0 }, entries });
    member.node = this.#start(member);
  }

  /** Acts on the output of a core. */
  pump(id: NodeId): void {
    const member = this.member(id);
    for (;;) {
      const ready = member.isUp ? member.node.ready() : undefined;
      if (ready === undefined) return;
      this.messages.push(...ready.messages);
      member.reads.push(...ready.reads);
      if (ready.offer !== undefined) member.offer = ready.offer;
      member.queue.push(ready);
      this.#apply(member, ready.commitIndex);
      if (!member.isHeld) this.persist(id);
    }
  }

  /** Stores the output of a node on its disk. */
  persist(id: NodeId): void {
    const member = this.member(id);
    for (const ready of member.queue.splice(0)) {
      member.log.store(ready);
      for (const message of ready.messagesAfterPersist) {
        if (message.to === id) member.node.step(message, this.nowMs);
        else this.messages.push(message);
      }
    }
    this.pump(id);
  }

  /** Lets time pass without a tick. */
  pass(ms: number): void {
    this.nowMs += ms;
  }

  /** Lets time pass until the next tick of a member, and ticks it. */
  tick(id: NodeId): void {
    const { node } = this.member(id);
    if (node.nextTickMs !== Infinity) this.nowMs = Math.max(this.nowMs, node.nextTickMs);
    node.tick(this.nowMs);
    this.pump(id);
  }

  /** Lets time pass, with all ticks and messages that are due. */
  run(ms: number): void {
    const endMs = this.nowMs + ms;
    for (;;) {
      this.settle();
      const due = [...this.members.values()].filter(({ isUp }) => isUp)
        .sort((left, right) => left.node.nextTickMs - right.node.nextTickMs).at(0);
      if (due === undefined || due.node.nextTickMs > endMs) break;
      this.tick(due.id);
    }
    this.nowMs = endMs;
  }

  /** Makes a member the leader by an election, and delivers all messages. */
  elect(id: NodeId): void {
    // Nobody has heard a leader lately, and the others wait a little longer.
    this.pass(200);
    for (const [other, { node, isUp }] of this.members) {
      if (isUp && other !== id && node.role === "leader") node.stepDown(this.nowMs, "asked to");
    }
    this.node(id).campaign(this.nowMs, { isForced: false });
    this.pump(id);
    this.settle();
  }

  propose(id: NodeId, text: string): boolean {
    const isTaken = this.node(id).propose(new TextEncoder().encode(text), this.nowMs) !== undefined;
    this.pump(id);
    return isTaken;
  }

  /** Delivers the messages that wait now, of one pair or kind or all. New ones wait. */
  deliver(options: { readonly pair?: string; readonly kind?: string } = {}): void {
    const taken = this.#take(options);
    for (const message of taken) this.#arrive(message);
  }

  /** Drops and returns the messages that wait now. */
  drop(options: { readonly pair?: string; readonly kind?: string } = {}): Message[] {
    return this.#take(options);
  }

  /** Delivers messages until none waits. */
  settle(): void {
    for (const id of this.members.keys()) this.pump(id);
    for (let count = 0; this.messages.length > 0; count++) {
      if (count > deliveryCountMax) throw new Error("The cluster does not come to rest");
      const message = this.messages.shift();
      if (message !== undefined) this.#arrive(message);
    }
  }

  /** Cuts a member off from all others. */
  isolate(id: NodeId): void {
    for (const other of this.members.keys()) this.cutPair(id, other);
  }

  cutPair(left: NodeId, right: NodeId): void {
    this.cut.add(`${left}>${right}`);
    this.cut.add(`${right}>${left}`);
  }

  heal(): void {
    this.cut.clear();
  }

  /** Stops a member, which loses everything that is not on disk. */
  crash(id: NodeId): void {
    const member = this.member(id);
    member.isUp = false;
    member.queue = [];
    member.offer = undefined;
    member.applied.length = member.isWitness
      ? 0
      : Math.min(member.applied.length, member.durableIndex);
    member.appliedIndex = Math.max(member.log.base.index, member.durableIndex);
  }

  restart(id: NodeId): void {
    const member = this.member(id);
    member.isUp = true;
    member.isHeld = false;
    member.node = this.#start(member);
    member.node.durable(member.durableIndex);
    this.pump(id);
  }

  /** Makes the applied entries durable in the machine. */
  flush(id: NodeId): void {
    const member = this.member(id);
    member.durableIndex = member.appliedIndex;
    member.node.durable(member.durableIndex);
  }

  /** Drops the log up to an index, inclusive. */
  truncate(id: NodeId, index: number): void {
    this.flush(id);
    this.member(id).log.truncate(index);
  }

  /** Installs the snapshot that was offered. */
  install(id: NodeId): void {
    const member = this.member(id);
    const { offer } = member;
    if (offer === undefined) throw new Error(`Node ${id} was not offered a snapshot`);
    member.offer = undefined;
    const source = this.member(offer.from);
    this.flush(source.id);
    const index = source.durableIndex;
    const term = source.node.termOf(index) ?? 0;
    const { membership } = { membership: source.node.membershipAt(index) };
    const isMissing = member.node.termOf(index) !== term;
    member.node.snapshotInstalled({ index, term, membership }, this.nowMs);
    if (isMissing) {
      member.log.restart({ index, term }, membership);
      member.applied = [...source.applied];
      member.appliedIndex = index;
    }
    member.durableIndex = index;
    this.pump(id);
  }

  /** Refuses all writes of a member that wait. */
  refuse(id: NodeId): void {
    const member = this.member(id);
    member.queue = [];
    member.node.appendRefused(this.nowMs);
    this.pump(id);
  }

  #add(id: NodeId, membership: Membership | undefined): void {
    const log = new MemoryLog(membership);
    const isWitness = membership?.witnesses.includes(id) ?? false;
    const node = new RaftNode(raftConfig(log, { ...this.#common(id), isWitness }));
    this.members.set(id, {
      id,
      log,
      isWitness,
      node,
      isUp: true,
      isHeld: false,
      queue: [],
      applied: [],
      appliedIndex: 0,
      durableIndex: 0,
      reads: [],
      offer: undefined,
    });
  }

  #start(member: ClusterMember): RaftNode {
    const { id, log, isWitness, appliedIndex } = member;
    const { nowMs } = this;
    return new RaftNode(raftConfig(log, { ...this.#common(id), isWitness, appliedIndex, nowMs }));
  }

  /** A member with a lower id has a shorter election timeout. */
  #common(id: NodeId): { id: NodeId; random: Random; options: Partial<RaftOptions> } {
    return { id, random: new FixedRandom(Math.min(0.99, id / 10)), options: this.options };
  }

  #take(options: { readonly pair?: string; readonly kind?: string }): Message[] {
    const isWanted = (message: Message) =>
      (options.pair === undefined || options.pair === `${message.from}>${message.to}`) &&
      (options.kind === undefined || options.kind === message.kind);
    const taken = this.messages.filter(isWanted);
    this.messages = this.messages.filter((message) => !isWanted(message));
    return taken;
  }

  #arrive(message: Message): void {
    const target = this.members.get(message.to);
    if (target === undefined || !target.isUp) return;
    if (this.cut.has(`${message.from}>${message.to}`)) return;
    this.onDelivery(message);
    target.node.step(message, this.nowMs);
    this.pump(message.to);
  }

  #apply(member: ClusterMember, commitIndex: number): void {
    while (member.appliedIndex < commitIndex) {
      const entries = member.node.entries(member.appliedIndex + 1, commitIndex, 1_000);
      for (const entry of entries) {
        member.applied.push(entry);
        member.appliedIndex = entry.index;
      }
    }
    member.node.applied(member.appliedIndex);
  }
}

/** Returns an entry with a payload of its own. */
export function entryOf(index: number, term: number, kind: EntryKind = "command"): Entry {
  return { index, term, kind, payload: new TextEncoder().encode(`${index}@${term}`) };
}
