/**
 * Writes what the core wants to be durable into the node log, one append at a time.
 *
 * Records that come while an append is in progress wait for the next one. So an append that the log refuses
 * leaves no gap: the log was given nothing after it yet.
 *
 * Invariants:
 *
 *  1. At most one append is in progress.
 *  2. Messages that wait for durability leave in the order in which they came, once all records that came
 *     before them are durable.
 *
 * @module
 */
import type { Timer } from "../../storage/env/mod.ts";
import { ConsensusError } from "../errors.ts";
import type { LogRecord } from "../log/record.ts";
import { recordOverheadSizeBytesMax, recordSizeBytesMax } from "../log/record.ts";
import { isLoneVoter } from "../raft/membership.ts";
import type { Message } from "../raft/message.ts";
import type { Ready } from "../raft/ready.ts";
import type { HardState } from "../raft/types.ts";
import type { GroupState } from "./state.ts";

/** Records of one append, and what follows once they are durable. */
interface Step {
  readonly records: LogRecord[];
  sizeBytes: number;
  readonly messages: Message[];
  readonly waiters: PromiseWithResolvers<void>[];
}

/** Time without a newly applied entry after which the commit index is stored. */
const commitIdleMs = 500;

interface RefusedProposals {
  refused(fromIndex: number, error: unknown): void;
  abandonAll?(cause: unknown): void;
}

export class GroupPersistence {
  readonly #group: GroupState<unknown>;
  /** Gets the entries for which the log has no room. */
  readonly #proposals: RefusedProposals;
  readonly #appendSizeBytesMax: number;
  #queue: Step[] = [];
  #appending: Step | undefined;
  /** Settles with the append in progress. */
  #writing: Promise<void> = Promise.resolve();
  #hardState: HardState | undefined;
  #isStopped = false;
  #retryAtMs = -Infinity;
  #retryTimer: Timer | undefined;
  #commitTimer: Timer | undefined;
  /** Start of the append in progress, on the monotonic clock; undefined for none. */
  appendingSinceMs: number | undefined;
  /** The refusal of the last append, if the log had no room. */
  failure: ConsensusError | undefined;

  constructor(
    group: GroupState<unknown>,
    proposals: RefusedProposals,
  ) {
    this.#group = group;
    this.#proposals = proposals;
    const { log, groupId, options } = group;
    this.#hardState = log.storedLog(groupId).hardState;
    this.#appendSizeBytesMax = recordOverheadSizeBytesMax +
      Math.min(options.entrySizeBytesMax, log.payloadSizeBytesMax);
  }

  /** Stores what the core wants stored, and sends the messages that wait for it. */
  push({ hardState, entries, messagesAfterPersist }: Ready): void {
    const { groupId } = this.#group;
    // The commit index may lag: it is stored with the next entry.
    const isNews = hardState !== undefined && (entries.length > 0 ||
      hardState.term !== this.#hardState?.term || hardState.vote !== this.#hardState.vote);
    if (isNews) {
      this.#hardState = hardState;
      this.#add({ kind: "hardState", groupId, hardState });
    }
    for (const { index, term, kind, payload } of entries) {
      this.#add({ kind: "entry", groupId, term, index, entryKind: kind, payload });
    }
    if (messagesAfterPersist.length > 0) {
      const last = this.#queue.at(-1) ?? this.#appending;
      if (last === undefined) return this.#release(messagesAfterPersist);
      last.messages.push(...messagesAfterPersist);
    }
    this.#startNext();
  }

  /** Has the commit index stored once the group is idle, so that a restart replays everything without a leader. */
  applied(): void {
    if (this.#commitTimer !== undefined || this.#isStopped) return;
    const { clock, machine, node, nodeId, isWitness } = this.#group;
    // A lone voter commits its whole log when it starts.
    if (isWitness || isLoneVoter(node.membership, nodeId)) return;
    const { appliedIndex } = machine;
    this.#commitTimer = clock.setTimer(commitIdleMs, () => {
      this.#commitTimer = undefined;
      if (machine.appliedIndex === appliedIndex) this.#storeCommit(appliedIndex);
      else this.applied();
    });
  }

  /** Stores a record of the group's own; resolves once it is durable. @throws {ConsensusError} */
  store(record: LogRecord): Promise<void> {
    if (this.#isStopped) return Promise.reject(stopped());
    const waiter = Promise.withResolvers<void>();
    this.#add(record).waiters.push(waiter);
    // Tried even if there was no room a moment ago.
    this.#retryAtMs = -Infinity;
    this.#startNext();
    return waiter.promise;
  }

  /** Resolves once no append is in progress. */
  async whenIdle(): Promise<void> {
    while (this.#appending !== undefined) await this.#writing;
  }

  /** Takes nothing more. The append in progress goes on. */
  stop(): void {
    this.#isStopped = true;
    this.#retryTimer?.cancel();
    this.#commitTimer?.cancel();
    this.#drop(stopped());
  }

  #storeCommit(commit: number): void {
    const { groupId, machine, log } = this.#group;
    const stored = this.#hardState;
    if (stored === undefined || commit <= Math.max(stored.commit, machine.durableIndex)) return;
    // A refused append would cost a leader its role.
    if (this.failure !== undefined || log.shortage !== undefined || log.findsLostFiles()) return;
    this.#hardState = { ...stored, commit };
    this.#add({ kind: "hardState", groupId, hardState: this.#hardState });
    this.#startNext();
  }

  #add(record: LogRecord): Step {
    const sizeBytes = recordSizeBytesMax(record);
    let step = this.#queue.at(-1);
    if (step === undefined || step.sizeBytes + sizeBytes > this.#appendSizeBytesMax) {
      step = { records: [], sizeBytes: 0, messages: [], waiters: [] };
      this.#queue.push(step);
    }
    step.records.push(record);
    step.sizeBytes += sizeBytes;
    return step;
  }

  #startNext(): void {
    const step = this.#queue.at(0);
    if (step === undefined || this.#appending !== undefined || this.#isStopped) return;
    const { log, clock } = this.#group;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#retryAtMs && this.#isHeldBack(nowMs)) return;
    this.#queue.shift();
    this.#appending = step;
    this.appendingSinceMs = nowMs;
    this.#writing = log.append(step.records).then(
      () => this.#stored(step),
      (error) => this.#failed(step, error),
    );
  }

  /** After a refusal, a hard state alone is tried again after a while; entries are tried at once. */
  #isHeldBack(nowMs: number): boolean {
    if (this.#queue.some(({ records }) => records.some(({ kind }) => kind === "entry"))) {
      return false;
    }
    this.#retryTimer ??= this.#group.clock.setTimer(this.#retryAtMs - nowMs, () => {
      this.#retryTimer = undefined;
      this.#retryAtMs = -Infinity;
      this.#startNext();
    });
    return true;
  }

  #stored({ messages, waiters }: Step): void {
    this.#appending = undefined;
    this.appendingSinceMs = undefined;
    this.failure = undefined;
    // The next append is written while the messages of this one are handled.
    this.#startNext();
    for (const waiter of waiters) waiter.resolve();
    this.#release(messages);
  }

  /** Sends messages whose records are durable. Those to this member itself go to the core. */
  #release(messages: readonly Message[]): void {
    if (this.#isStopped) return;
    const { node, nodeId, clock } = this.#group;
    const nowMs = clock.monotonicMs();
    try {
      // `stored` comes first: an own vote may make a leader, which must know its log.
      for (const message of messages) if (message.kind === "stored") node.step(message, nowMs);
      for (const message of messages) {
        if (message.kind === "stored") continue;
        if (message.to === nodeId) node.step(message, nowMs);
        else this.#group.send(message);
      }
    } catch (error) {
      return this.#group.crash(error);
    }
    this.#group.run();
  }

  #failed(step: Step, error: unknown): void {
    this.#appending = undefined;
    this.appendingSinceMs = undefined;
    this.#queue.unshift(step);
    this.#drop(error);
    if (this.#isStopped) return;
    const code = error instanceof ConsensusError ? error.code : undefined;
    if (code === "disk_full") return this.#refused(error as ConsensusError);
    // The log takes nothing after these records, so they leave no gap even if a restart finds them.
    if (code === "outcome_unknown" && this.#group.log.hasLostFiles) {
      return this.#refused(error as ConsensusError);
    }
    // Any other failure of the log is one of the whole node, and the log has reported it.
    if (code === "proposal_too_large") this.#group.crash(error);
    else this.#group.stop(error);
  }

  /** Drops everything that is not stored: the log has no room for it. */
  #refused(error: ConsensusError): void {
    const { node, clock, log, groupId, options, isLeading } = this.#group;
    const nowMs = clock.monotonicMs();
    this.failure = error;
    this.#hardState = log.storedLog(groupId).hardState;
    this.#retryAtMs = nowMs + options.retryMs;
    try {
      const first = node.appendRefused(nowMs).at(0);
      // A leader goes on only without followers: no other member has these entries.
      if (first !== undefined && isLeading && node.role === "leader") {
        this.#proposals.refused(first.index, error);
      }
    } catch (caught) {
      return this.#group.crash(caught);
    }
    this.#group.run();
    // This member will never apply the entries that others may commit.
    if (log.hasLostFiles && node.role !== "leader") this.#proposals.abandonAll?.(error);
  }

  #drop(error: unknown): void {
    for (const { waiters } of this.#queue.splice(0)) {
      for (const waiter of waiters) waiter.reject(error);
    }
  }
}

function stopped(): ConsensusError {
  return new ConsensusError("stopped", "Cannot append: the group is closed");
}
