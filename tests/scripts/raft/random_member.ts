/**
 * One member in the random simulation: a core, its disk, its machine, and the driver between them.
 *
 * The disk gets what was handed out one after the other, later. A crash loses what is on its way, or
 * keeps a part of it without having said so; the machine goes back to what it had made durable.
 *
 * @module
 */
import type { Message, SnapshotOffer } from "../../../consensus/raft/message.ts";
import type { RaftOptions } from "../../../consensus/raft/raft_state.ts";
import { RaftNode } from "../../../consensus/raft/raft_node.ts";
import type { ConfirmedRead, Ready } from "../../../consensus/raft/ready.ts";
import type { Entry, EntryId, Membership, NodeId } from "../../../consensus/raft/types.ts";
import type { Random } from "../../../storage/env/mod.ts";
import { MemoryLog, raftConfig } from "../../consensus/raft/raft_fixture.ts";

/** Reports of a member to the simulation. */
export interface MemberEvents {
  send(message: Message): void;
  applied(member: Member, entry: Entry): void;
  read(member: Member, read: ConfirmedRead): void;
}

/** A machine's state that another member may install. */
export interface Snapshot extends EntryId {
  readonly membership: Membership;
  readonly state: readonly string[];
}

/** A member that crashes, and restarts from its disk. */
export class Member {
  readonly id: NodeId;
  readonly isWitness: boolean;
  readonly log: MemoryLog;
  node: RaftNode;
  isUp = true;
  /** Speed of its clock. */
  readonly clockRate: number;
  readonly queue: Ready[] = [];
  /** Applied entries by index. A witness only counts them. */
  state: string[] = [];
  appliedIndex = 0;
  durableIndex = 0;
  offer: SnapshotOffer | undefined;
  isPausedUntilMs = 0;
  /** Set if its disk has just refused an append. */
  isLogRefused = false;
  readonly #events: MemberEvents;
  readonly #random: Random;
  readonly #options: Partial<RaftOptions>;

  constructor(
    config: {
      readonly id: NodeId;
      readonly isWitness: boolean;
      readonly membership: Membership | undefined;
      readonly random: Random;
      readonly events: MemberEvents;
      readonly options: Partial<RaftOptions>;
    },
  ) {
    this.id = config.id;
    this.isWitness = config.isWitness;
    this.log = new MemoryLog(config.membership);
    this.#random = config.random;
    this.#events = config.events;
    this.#options = config.options;
    this.clockRate = 0.85 + 0.3 * config.random.fraction();
    this.node = this.#start(0);
  }

  /** The time on its own clock. */
  localMs(nowMs: number): number {
    return nowMs * this.clockRate;
  }

  /** Acts on the output of the core. Writes take their time: see `persist`. */
  pump(): void {
    for (;;) {
      const ready = this.isUp ? this.node.ready() : undefined;
      if (ready === undefined) return;
      for (const message of ready.messages) this.#events.send(message);
      const isToStore = ready.hardState !== undefined || ready.entries.length > 0;
      if (isToStore || ready.messagesAfterPersist.length > 0) this.queue.push(ready);
      for (const read of ready.reads) this.#events.read(this, read);
      if (ready.offer !== undefined) this.offer = ready.offer;
      this.#apply(ready.commitIndex);
    }
  }

  /** Completes the oldest write. */
  persist(nowMs: number): void {
    const ready = this.queue.shift();
    if (ready === undefined) return;
    this.log.store(ready);
    for (const message of ready.messagesAfterPersist) {
      if (message.to === this.id) this.node.step(message, this.localMs(nowMs));
      else this.#events.send(message);
    }
  }

  /** Refuses all writes that are on their way. */
  refuse(nowMs: number): void {
    this.pump();
    this.queue.length = 0;
    this.isLogRefused = true;
    this.node.appendRefused(this.localMs(nowMs));
  }

  /** Makes the applied entries durable in the machine. */
  flush(): void {
    this.durableIndex = this.appliedIndex;
    this.node.durable(this.durableIndex);
  }

  /** Truncates the log as far as allowed. */
  truncate(): void {
    const { witnesses } = this.node.membership;
    let index = this.isWitness ? this.appliedIndex : this.durableIndex;
    if (witnesses.length > 0 || this.isWitness) index = Math.min(index, this.node.safeIndex);
    index = Math.min(index, this.log.lastIndex);
    if (index > this.log.base.index) this.log.truncate(index);
  }

  /** Stops, and loses everything that is not on disk. */
  crash(): void {
    this.isUp = false;
    this.offer = undefined;
    const { queue } = this;
    let keptCount = this.#random.below(queue.length + 1);
    for (const ready of queue) {
      if (keptCount-- > 0) {
        this.log.store(ready);
        continue;
      }
      // Torn: the hard state stands first, and then some of the entries.
      if (this.#random.below(2) === 0) break;
      const entries = ready.entries.slice(0, this.#random.below(ready.entries.length + 1));
      this.log.store({ hardState: ready.hardState, entries });
      break;
    }
    queue.length = 0;
    this.appliedIndex = this.isWitness ? this.log.base.index : this.durableIndex;
    this.state.length = this.isWitness ? 0 : this.durableIndex;
  }

  /** Starts again from the disk. */
  restart(nowMs: number): void {
    this.isUp = true;
    this.node = this.#start(nowMs);
    this.node.durable(this.durableIndex);
  }

  /** Returns the raft snapshot that another member may install now. */
  snapshot(): Snapshot | undefined {
    const index = this.durableIndex;
    const term = this.node.termOf(index);
    if (term === undefined || index === 0) return undefined;
    return {
      index,
      term,
      membership: this.node.membershipAt(index),
      state: this.state.slice(0, index),
    };
  }

  /** Replaces machine and log with a snapshot, in one step. */
  install(snapshot: Snapshot, nowMs: number): void {
    const { index, term } = snapshot;
    this.offer = undefined;
    if (index <= this.appliedIndex || this.node.termOf(index) === term) {
      this.node.snapshotFailed(this.localMs(nowMs));
      return;
    }
    this.state = this.isWitness ? [] : [...snapshot.state];
    this.appliedIndex = index;
    this.durableIndex = index;
    this.node.snapshotInstalled(snapshot, this.localMs(nowMs));
    this.log.restart({ index, term }, snapshot.membership);
    this.node.durable(index);
  }

  #start(nowMs: number): RaftNode {
    return new RaftNode(raftConfig(this.log, {
      options: this.#options,
      id: this.id,
      isWitness: this.isWitness,
      appliedIndex: this.appliedIndex,
      random: this.#random,
      nowMs: this.localMs(nowMs),
    }));
  }

  #apply(commitIndex: number): void {
    while (this.appliedIndex < commitIndex) {
      const entries = this.node.entries(this.appliedIndex + 1, commitIndex, 200);
      for (const entry of entries) {
        if (entry.index !== this.appliedIndex + 1) throw new Error(`Gap before ${entry.index}`);
        this.appliedIndex = entry.index;
        if (!this.isWitness) this.state.push(textOf(entry));
        this.#events.applied(this, entry);
      }
    }
    if (this.isWitness) this.durableIndex = 0;
    this.node.applied(this.appliedIndex);
  }
}

/** Returns a text that is different for each entry. */
export function textOf(entry: Entry): string {
  return `${entry.term}:${entry.kind}:${new TextDecoder().decode(entry.payload)}`;
}
