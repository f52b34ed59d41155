/**
 * Proposals of a group: they gather in batches, become entries, and get their answers.
 *
 * The fate of a batch is known by its index and term. Once an entry of a later term is applied at its index
 * or before, the batch can never be applied. Once a raft snapshot has gone past its index, its fate is
 * unknown.
 *
 * Invariants:
 *
 *  1. Headers are sealed in the order of the log, and only while this member leads.
 *  2. A proposal rejected with another code than `outcome_unknown` was not and will not be applied.
 *  3. While an entry is in flight, proposals gather for the next one. That follows before the first is
 *     committed only if a commit takes long, and never on a leader without followers.
 *
 * @module
 */
import {
  buggify,
  type ByteWriter,
  DurationHistogram,
  type DurationStatistics,
  invariant,
  type Timer,
} from "../../storage/env/mod.ts";
import { StorageError } from "../../storage/log/mod.ts";
import { ConsensusError, outcomeUnknown } from "../errors.ts";
import type { Entry, EntryId } from "../raft/types.ts";
import { FlowControl } from "./flow_control.ts";
import { type BatchReader, ProposalBatch } from "./proposal_batch.ts";
import type { GroupState } from "./state.ts";

/** Batches that are kept for another entry, with their memory. */
const freeBatchCountMax = 2;
/** Size from which the fixed cost of an entry is negligible. */
const amortizedSizeBytes = 32_768;

/** Multiple of `waitingSizeBytesMax` up to which urgent commands are accepted. */
const urgentHeadroom = 1.25;
/** Urgent batches between two ordinary ones. Without a bound, a stream of them would starve the backlog. */
const overtakenCountMax = 2;

/** Options of a proposal. */
export interface ProposeOptions {
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /** The command frees room: it has an entry of its own, even if the log or the machine takes no others. */
  readonly isUpkeep?: boolean;
  /** The command releases locks: it overtakes a backlog, and is accepted when other commands no longer are. */
  readonly isUrgent?: boolean;
  /** The part of an entry that the command takes by its work, whatever its size. With more than 1 it goes alone. */
  readonly share?: number;
}

export class GroupProposals<Result> {
  readonly #group: GroupState<Result>;
  readonly #free: ProposalBatch<Result>[] = [];
  /** Batches that gather, oldest first; only the last takes more. */
  readonly #queue: ProposalBatch<Result>[] = [];
  /** The header of the oldest of them, while the machine prepares it: that one takes no more. */
  #header: { isReady: boolean } | undefined;
  /** Batches that became entries and are not answered, in the order of the log. */
  readonly #inFlight: ProposalBatch<Result>[] = [];
  #isInWave = false;
  /** Settles once the machine, which slows its callers, lets the next batch pass; undefined otherwise. */
  #admitting: Promise<void> | undefined;
  #isAdmitted = false;
  /** Time of the last entry, on the monotonic clock. */
  #startedAtMs = -Infinity;
  #stop: ConsensusError | undefined;
  #onDecided: (() => void) | undefined;
  readonly #entryWait = new DurationHistogram();
  #throttleTimer: Timer | undefined;
  /** The throttle has just expired. One entry passes, even if the timer fired in the next pause. */
  #hasWaited = false;
  readonly flowControl: FlowControl;
  /** Memory of all proposals without an answer. */
  waitingBytes = 0;
  proposalCount = 0;
  entryCount = 0;
  entryBytes = 0;
  refusedCount = 0;
  droppedCount = 0;
  throttledMs = 0;

  constructor(group: GroupState<Result>) {
    this.#group = group;
    this.flowControl = new FlowControl(group.node);
  }

  /** Number of entries without an answer. */
  get inFlightCount(): number {
    return this.#inFlight.length;
  }

  /** Time between the first command of each entry and its append. */
  get entryWait(): DurationStatistics {
    return this.#entryWait.statistics();
  }

  /** See `RaftGroup.propose`. */
  propose(encode: (out: ByteWriter) => void, options: ProposeOptions): Promise<Result> {
    const { isLeading, node, clock, options: limits } = this.#group;
    if (this.#stop !== undefined) return this.#refuse("stopped", "the group is closed");
    if (!isLeading) {
      const { leaderId } = node;
      const who = leaderId === undefined ? "the group has no leader" : `node ${leaderId} leads`;
      return this.#refuse("not_leader", who);
    }
    const isUpkeep = options.isUpkeep === true;
    const isUrgent = options.isUrgent === true;
    let batch = isUpkeep
      ? this.#upkeepBatch()
      : isUrgent
      ? this.#urgentBatch()
      : this.#gatheringBatch();
    const sizeBytes = batch.encode(encode);
    const waitingBytes = this.waitingBytes + sizeBytes;
    if (sizeBytes > limits.proposalSizeBytesMax) {
      batch.discard();
      return this.#refuse(
        "proposal_too_large",
        `${sizeBytes} of ${limits.proposalSizeBytesMax} bytes`,
      );
    }
    const waitingBytesMax = limits.waitingSizeBytesMax * (isUrgent ? urgentHeadroom : 1);
    const isTooMuch = this.waitingBytes > 0 && waitingBytes > waitingBytesMax;
    if (isTooMuch || (!isUpkeep && buggify("proposal_refused"))) {
      batch.discard();
      return this.#refuse("overloaded", `${this.waitingBytes} bytes are already queued`);
    }
    const { share = 0 } = options;
    const isFull = batch.sizeBytes > limits.entrySizeBytesMax || batch.share + share > 1;
    if (batch.count > 0 && isFull) {
      const next = batch.isUrgent ? this.#newUrgentBatch() : this.#newBatch();
      batch.moveLastTo(next);
      batch = next;
    }
    if (batch.count === 0) {
      batch.gatheringSinceMs = clock.monotonicMs();
      this.#schedule();
    }
    batch.share += share;
    this.waitingBytes = waitingBytes;
    this.proposalCount++;
    return batch.join(options.deadlineMs);
  }

  /** Makes entries of the oldest batches, up to the number that may be in flight. */
  startNext(): void {
    if (this.#isInWave) this.#reviewWave();
    if (this.#queue.length === 0) return;
    if (this.#group.node.lacksRoom) this.#refuseGathering(membersFull(this.#group.log.shortage));
    while (this.#queue.length > 0 && this.#mayStart() && this.#isReady(this.#queue[0])) {
      this.#start(this.#queue[0]);
    }
  }

  /**
   * Returns a promise that resolves once all is decided that is on its way to the log: it is applied, or
   * never will be, or this member has lost the leadership. Undefined if nothing is.
   *
   * @throws {ConsensusError} `deadline_exceeded` (rejected).
   */
  whenCaughtUp(deadlineMs: number): Promise<void> | undefined {
    const last = this.#header === undefined ? this.#inFlight.at(-1) : this.#queue[0];
    if (last === undefined) return undefined;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    last.readers.push({ deadlineMs, resolve, reject });
    this.#group.watchDeadlines();
    return promise;
  }

  /** Frees the buffers that are kept for reuse. */
  trim(): void {
    this.#free.length = 0;
  }

  get isCaughtUp(): boolean {
    return this.#header === undefined && this.#inFlight.length === 0;
  }

  /** Returns the entry at an index if it is the oldest one in flight: the machine has let it pass. */
  own(index: number): Entry | undefined {
    const entry = this.#inFlight.at(0)?.entry;
    const isOwn = entry?.index === index && entry.term === this.#group.node.termOf(index);
    return isOwn ? entry : undefined;
  }

  /** Answers the proposals of an entry that was applied, and rejects those that it rules out. */
  applied({ index, term }: EntryId, results: readonly Result[] | undefined): void {
    for (;;) {
      const batch = this.#inFlight.at(0);
      const entry = batch?.entry;
      if (batch === undefined || entry === undefined) return;
      if (entry.index === index && entry.term === term) {
        invariant(results !== undefined, () => `Entry ${index} is a batch, and has results`);
        batch.resolve(results);
        this.#group.scheduler.committed(batch.startedAtMs, this.#group.clock.monotonicMs());
      } else if (entry.index <= index || entry.term < term) {
        // Terms never fall in a log: no entry of an earlier one comes after this one.
        this.droppedCount++;
        batch.reject(dropped());
      } else {
        return;
      }
      this.#inFlight.shift();
      this.#release(batch);
    }
  }

  /** Rejects entries that will never be applied: the log refused them, and this member leads on. */
  refused(fromIndex: number, error: unknown): void {
    while ((this.#inFlight.at(-1)?.entry?.index ?? 0) >= fromIndex) {
      const batch = this.#inFlight.pop();
      if (batch === undefined) return;
      this.#group.machine.abandon?.();
      this.#reject(batch, error);
    }
  }

  /** Refuses what gathers, as the leadership is lost. Entries wait for their fate. */
  lost(why: string): void {
    this.#isAdmitted = false;
    this.#header = undefined;
    for (const batch of this.#queue.splice(0)) {
      this.refusedCount += batch.count;
      this.#reject(batch, new ConsensusError("not_leader", `Cannot propose: ${why}`));
    }
    for (const batch of this.#inFlight) {
      batch.isOrphan = true;
      letReadersGo(batch);
    }
  }

  /** Rejects entries that a raft snapshot went past: it may hold them or not. */
  passed(index: number): void {
    while ((this.#inFlight.at(0)?.entry?.index ?? Infinity) <= index) {
      const batch = this.#inFlight.shift();
      if (batch !== undefined) {
        this.#reject(batch, outcomeUnknown("a raft snapshot superseded the entry"));
      }
    }
  }

  /** Rejects proposals whose deadline has passed. Returns whether others wait. */
  expire(nowMs: number): boolean {
    if (this.#inFlight.length + this.#queue.length === 0) return false;
    for (const batch of [...this.#inFlight, ...this.#queue]) expireReaders(batch, nowMs);
    for (const batch of [...this.#inFlight]) {
      batch.expireHanded(nowMs, () => outcomeUnknown("its deadline has passed"));
      if (!batch.isOrphan || !batch.isForgotten) continue;
      this.#inFlight.splice(this.#inFlight.indexOf(batch), 1);
      this.#release(batch);
    }
    for (const batch of this.#queue) {
      if (nowMs > batch.deadlineMs) this.#expireGathering(batch, nowMs);
    }
    return this.#inFlight.length + this.#queue.length > 0;
  }

  /** Resolves once no entry is in flight, or after a while. */
  async whenDecided(withinMs: number): Promise<void> {
    if (this.#inFlight.length === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#group.clock.setTimer(withinMs, resolve);
    this.#onDecided = resolve;
    await promise;
    timer.cancel();
  }

  /** Refuses all proposals that gather, and those to come. */
  stop(error: ConsensusError): void {
    this.#stop ??= error;
    this.#header = undefined;
    this.#throttleTimer?.cancel();
    for (const batch of this.#queue.splice(0)) this.#reject(batch, error);
  }

  /** Rejects the entries in flight: their fate will not be known. */
  abandonAll(cause: unknown): void {
    for (const batch of this.#inFlight.splice(0)) this.#reject(batch, outcomeUnknown(cause));
  }

  #refuse(
    code: "stopped" | "not_leader" | "proposal_too_large" | "overloaded",
    why: string,
  ): Promise<Result> {
    this.refusedCount++;
    return Promise.reject(new ConsensusError(code, `Cannot propose: ${why}`));
  }

  #gatheringBatch(): ProposalBatch<Result> {
    const last = this.#queue.at(-1);
    if (last === undefined || last.isUpkeep) return this.#newBatch();
    const isClosed = this.#header !== undefined && this.#queue.length === 1;
    return isClosed || (last.count > 0 && buggify("entry_alone")) ? this.#newBatch() : last;
  }

  #newBatch(): ProposalBatch<Result> {
    const batch = this.#free.pop() ??
      new ProposalBatch<Result>(this.#group.machine.headerSizeBytes);
    this.#queue.push(batch);
    return batch;
  }

  /** Returns a batch ahead of the backlog; the usual one if there is no backlog. */
  #urgentBatch(): ProposalBatch<Result> {
    const first = this.#header === undefined ? 0 : 1;
    if (this.#queue.length - first < 2) return this.#gatheringBatch();
    const place = this.#queue.findLastIndex(({ isUrgent }) => isUrgent);
    return place >= first ? this.#queue[place] : this.#newUrgentBatch();
  }

  /** Inserts a batch before the first ordinary one that may still be overtaken, or else at the end. */
  #newUrgentBatch(): ProposalBatch<Result> {
    const first = this.#header === undefined ? 0 : 1;
    const place = this.#queue.findIndex(({ isUpkeep, isUrgent, overtakenCount }, at) =>
      at >= first && !isUpkeep && !isUrgent && overtakenCount < overtakenCountMax
    );
    const batch = this.#newBatch();
    if (place === -1) return batch;
    batch.isUrgent = true;
    this.#queue[place].overtakenCount++;
    this.#queue.splice(place, 0, ...this.#queue.splice(-1));
    return batch;
  }

  /** Upkeep goes first: the machine may need it to take more again. */
  #upkeepBatch(): ProposalBatch<Result> {
    const batch = this.#newBatch();
    batch.isUpkeep = true;
    this.#queue.splice(this.#header === undefined ? 0 : 1, 0, ...this.#queue.splice(-1));
    return batch;
  }

  /** Starts an entry once the events already waiting have been handled: their proposals share it. */
  #schedule(): void {
    this.#group.watchDeadlines();
    this.#group.scheduler.proposed(this.#group);
  }

  /** Returns whether another entry may be in flight now. If only later, the loop runs again then. */
  #mayStart(): boolean {
    const { node, options, clock, isLeading } = this.#group;
    if (!isLeading || this.#stop !== undefined || node.transferTarget !== undefined) return false;
    let uncommittedCount = 0;
    for (let at = this.#inFlight.length - 1; at >= 0; at--) {
      if ((this.#inFlight[at].entry?.index ?? 0) <= node.commitIndex) break;
      uncommittedCount++;
    }
    if (uncommittedCount === 0) return true;
    const { voters, votersOutgoing, learners } = node.membership;
    const isAlone = voters.length + votersOutgoing.length + learners.length === 1;
    if (isAlone || uncommittedCount >= options.inFlightEntryCountMax) return false;
    if (this.#header !== undefined) return true;
    const paceMs = options.entryPaceMs + (this.#mayGrow() ? this.#group.scheduler.paceMs : 0);
    const dueMs = this.#startedAtMs + paceMs;
    if (dueMs <= clock.monotonicMs()) return true;
    this.#group.scheduler.pace(this.#group, dueMs);
    return false;
  }

  /** Returns whether the oldest batch gains from waiting for more commands. */
  #mayGrow(): boolean {
    const batch = this.#queue[0];
    return this.#queue.length === 1 && !batch.isUpkeep && batch.sizeBytes < amortizedSizeBytes;
  }

  #reviewWave(): void {
    const { node, scheduler, isLeading } = this.#group;
    if (isLeading && (this.#header !== undefined || node.commitIndex < node.lastIndex)) return;
    this.#isInWave = false;
    scheduler.leave(this.#group);
  }

  /** Returns whether a batch can become an entry now. If only later, the loop runs again then. */
  #isReady(batch: ProposalBatch<Result>): boolean {
    if (this.#header !== undefined) return this.#header.isReady;
    if (this.#isThrottled(batch)) return false;
    if (!this.#isLetPass(batch)) return false;
    if (this.#mayGrow()) {
      if (!this.#group.scheduler.join(this.#group)) return false;
      this.#isInWave = true;
    }
    const preparing = this.#group.machine.prepareHeader?.(batch.count);
    if (preparing === undefined) return true;
    const header = { isReady: false };
    this.#header = header;
    preparing.then(() => {
      header.isReady = true;
      this.#group.run();
    }, (error) => {
      if (this.#header === header) this.#refuseFirst(error);
      this.#group.run();
    });
    return false;
  }

  /** Returns whether a batch waits for a lagging follower. The loop runs again after the pause. */
  #isThrottled({ isUpkeep, isUrgent }: ProposalBatch<Result>): boolean {
    if (!this.flowControl.isThrottling || this.#hasWaited || isUpkeep || isUrgent) return false;
    const { clock } = this.#group;
    const delayMs = this.flowControl.delayMs(clock.monotonicMs());
    if (delayMs === 0) return false;
    this.#throttleTimer ??= clock.setTimer(delayMs, () => {
      this.#throttleTimer = undefined;
      this.#hasWaited = true;
      this.throttledMs += delayMs;
      this.#group.run();
    });
    return true;
  }

  /** Refuses the batch whose header could not be prepared. */
  #refuseFirst(error: unknown): void {
    this.#header = undefined;
    const batch = this.#queue.shift();
    if (batch === undefined) return;
    this.refusedCount += batch.count;
    this.#reject(batch, error);
  }

  /** Has the readers behind a batch that is given up wait for those before it. */
  #passReaders(batch: ProposalBatch<Result>): void {
    this.#inFlight.at(-1)?.readers.push(...batch.readers.splice(0));
  }

  /** Returns whether the machine takes a batch now. If only later, the loop runs again then. */
  #isLetPass(batch: ProposalBatch<Result>): boolean {
    if (batch.isUpkeep || this.#isAdmitted) return true;
    if (this.#admitting !== undefined) return false;
    let admission: Promise<void> | undefined;
    try {
      admission = this.#group.machine.admission?.();
    } catch (error) {
      this.#refuseGathering(error);
      return false;
    }
    if (admission === undefined) return true;
    const goOn = () => {
      this.#admitting = undefined;
      this.#group.run();
    };
    // Not waited for on close: a machine without room may hold back for ever.
    this.#admitting = admission.then(() => {
      // Not asked again: a machine that slows every caller a little would hold this one for ever.
      this.#isAdmitted = true;
      goOn();
    }, (error) => {
      this.#refuseGathering(error);
      goOn();
    });
    return false;
  }

  #start(batch: ProposalBatch<Result>): void {
    const { clock, machine, node } = this.#group;
    const nowMs = clock.monotonicMs();
    if (nowMs > batch.deadlineMs) this.#expireGathering(batch, nowMs);
    this.#queue.shift();
    this.#header = undefined;
    if (batch.count === 0) {
      this.#passReaders(batch);
      return this.#recycle(batch);
    }
    if (!batch.isUpkeep) this.#isAdmitted = false;
    this.#entryWait.observe(nowMs - batch.gatheringSinceMs);
    let payload: Uint8Array;
    try {
      payload = batch.seal(machine);
    } catch (error) {
      this.#reject(batch, outcomeUnknown(error));
      throw error;
    }
    const isDeferring = nowMs >= this.#group.promptUntilMs && !batch.isUpkeep &&
      node.membership.voters.length > 1 && this.#group.scheduler.defer(this.#group, nowMs);
    const entry = node.propose(payload, nowMs, isDeferring);
    if (entry === undefined) {
      machine.abandon?.();
      this.refusedCount += batch.count;
      const message = "Cannot propose: this member is no longer a voter";
      return this.#reject(batch, new ConsensusError("not_leader", message));
    }
    const before = this.#inFlight.at(-1)?.entry?.index ?? 0;
    invariant(before < entry.index, () => `Entry ${entry.index} follows ${before}`);
    batch.entry = entry;
    batch.startedAtMs = nowMs;
    this.#inFlight.push(batch);
    this.#startedAtMs = nowMs;
    this.#group.scheduler.started(this.#group);
    this.#hasWaited = false;
    this.entryCount++;
    this.entryBytes += payload.length;
  }

  /** Refuses what gathers, but for upkeep: nothing of it was sealed. */
  #refuseGathering(error: unknown): void {
    if (this.#stop !== undefined) return;
    const refusal = error instanceof ConsensusError ? error : machineRefusal(error);
    if (refusal === undefined) return this.#group.crash(error);
    const [first] = this.#queue;
    for (const batch of this.#queue.splice(0)) {
      if (batch.isUpkeep) this.#queue.push(batch);
      else this.#reject(batch, refusal);
    }
    if (this.#queue[0] !== first) this.#header = undefined;
  }

  #expireGathering(batch: ProposalBatch<Result>, nowMs: number): void {
    const bytesBefore = batch.waitingBytes;
    batch.expireGathering(nowMs, deadlineExceeded);
    this.waitingBytes -= bytesBefore - batch.waitingBytes;
  }

  #reject(batch: ProposalBatch<Result>, error: unknown): void {
    this.#passReaders(batch);
    batch.reject(error);
    this.#release(batch);
  }

  #release(batch: ProposalBatch<Result>): void {
    this.waitingBytes -= batch.waitingBytes;
    invariant(this.waitingBytes >= 0, () => `${this.waitingBytes} bytes wait`);
    if (this.#inFlight.length === 0) this.#onDecided?.();
    this.#recycle(batch);
  }

  #recycle(batch: ProposalBatch<Result>): void {
    letReadersGo(batch);
    batch.clear();
    if (this.#free.length < freeBatchCountMax) this.#free.push(batch);
  }
}

function letReadersGo(batch: { readonly readers: BatchReader[] }): void {
  for (const { resolve } of batch.readers.splice(0)) resolve();
}

function expireReaders(batch: { readers: BatchReader[] }, nowMs: number): void {
  if (batch.readers.length === 0) return;
  batch.readers = batch.readers.filter(({ deadlineMs, reject }) => {
    if (nowMs <= deadlineMs) return true;
    reject(new ConsensusError("deadline_exceeded", "Cannot read: the deadline has passed"));
    return false;
  });
}

/** Returns the answer to clients if the machine refuses writes; undefined if it cannot go on. */
function machineRefusal(error: unknown): ConsensusError | undefined {
  if (!(error instanceof StorageError)) return undefined;
  const { code, message } = error;
  if (code !== "disk_full" && code !== "io" && code !== "corruption") return undefined;
  return new ConsensusError(
    code === "disk_full" ? "disk_full" : "machine_failed",
    `Cannot propose: ${message}`,
    { cause: error },
  );
}

/** The members with room on their disks are no quorum. @param own Shortage of this member, if it has one. */
function membersFull(own: Error | undefined): ConsensusError {
  const why = own?.message ??
    "too few reachable members have free disk space to form a quorum";
  return new ConsensusError("disk_full", `Cannot propose: ${why}`, { cause: own });
}

function deadlineExceeded(): ConsensusError {
  return new ConsensusError("deadline_exceeded", "Cannot propose: the deadline has passed");
}

function dropped(): ConsensusError {
  return new ConsensusError(
    "proposal_dropped",
    "Cannot propose: another leader's entry took its place",
  );
}
