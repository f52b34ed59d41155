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
 *  4. The same holds while a header is being prepared (`header_queue.ts`).
 *  5. A refused batch takes the ordinary batches behind it with it. Its commands may be proposed again, and
 *     must not find later ones applied.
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
import { HeaderQueue } from "./header_queue.ts";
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
  /** The number of commands that it counts as in the header of its entry; 1 by default. */
  readonly operationCount?: number;
}

export class GroupProposals<Result> {
  readonly #group: GroupState<Result>;
  readonly #free: ProposalBatch<Result>[] = [];
  /** Batches that gather, oldest first; only the last takes more. */
  readonly #queue: ProposalBatch<Result>[] = [];
  /** The headers of the oldest of them, which take no more. */
  readonly #headers = new HeaderQueue(() => this.#group.run());
  /** Batches that became entries and are not answered, in the order of the log. */
  readonly #inFlight: ProposalBatch<Result>[] = [];
  #isInWave = false;
  /** Settles once the machine, which slows its callers, lets the next batch pass; undefined otherwise. */
  #admitting: Promise<void> | undefined;
  #isAdmitted = false;
  /** Times at which the last batch was closed, and the last entry started, on the monotonic clock. */
  #closedAtMs = -Infinity;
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
  rejectionCount = 0;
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
    return batch.join(options.deadlineMs, options.operationCount);
  }

  /** Makes entries of the oldest batches, up to the number that may be in flight. */
  startNext(): void {
    if (this.#isInWave) this.#reviewWave();
    if (this.#queue.length === 0) return;
    if (this.#group.node.lacksRoom) this.#refuseGathering(membersFull(this.#group.log.shortage));
    while (this.#queue.length > 0 && this.#advance());
  }

  /**
   * Returns a promise that resolves once all is decided that is on its way to the log: it is applied, or
   * never will be, or this member has lost the leadership. Undefined if nothing is.
   *
   * @throws {ConsensusError} `deadline_exceeded` (rejected).
   */
  whenCaughtUp(deadlineMs: number): Promise<void> | undefined {
    const { count } = this.#headers;
    const last = count === 0 ? this.#inFlight.at(-1) : this.#queue[count - 1];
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
    return this.#headers.count === 0 && this.#inFlight.length === 0;
  }

  /** Returns the entry at an index if it is the oldest one in flight: the machine has let it pass. */
  own(index: number): Entry | undefined {
    const entry = this.#inFlight.at(0)?.entry;
    const isOwn = entry?.index === index && entry.term === this.#group.node.termOf(index);
    return isOwn ? entry : undefined;
  }

  /** Returns whether proposals wait for the results of an entry. */
  awaits({ index, term }: EntryId): boolean {
    return this.#inFlight.some(({ entry }) => entry?.index === index && entry.term === term);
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
      this.#rejectWithLater(batch, error);
    }
  }

  /** Refuses what gathers, as the leadership is lost. Entries wait for their fate. */
  lost(why: string): void {
    this.#isAdmitted = false;
    this.#headers.clear();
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
    this.#headers.clear();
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
    this.rejectionCount++;
    return Promise.reject(new ConsensusError(code, `Cannot propose: ${why}`));
  }

  #gatheringBatch(): ProposalBatch<Result> {
    const last = this.#queue.at(-1);
    if (last === undefined || last.isUpkeep) return this.#newBatch();
    const isClosed = this.#headers.count === this.#queue.length;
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
    const first = this.#headers.count;
    if (this.#queue.length - first < 2) return this.#gatheringBatch();
    const place = this.#queue.findLastIndex(({ isUrgent }) => isUrgent);
    return place >= first ? this.#queue[place] : this.#newUrgentBatch();
  }

  /** Inserts a batch before the first ordinary one that may still be overtaken, or else at the end. */
  #newUrgentBatch(): ProposalBatch<Result> {
    const first = this.#headers.count;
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

  /** Upkeep goes first: the machine may need it to take more again. It overtakes no upkeep, which could then starve. */
  #upkeepBatch(): ProposalBatch<Result> {
    const batch = this.#newBatch();
    const first = this.#headers.count;
    const place = this.#queue.findIndex(({ isUpkeep }, at) => at >= first && !isUpkeep);
    batch.isUpkeep = true;
    this.#queue.splice(place, 0, ...this.#queue.splice(-1));
    return batch;
  }

  /** Starts an entry once the events already waiting have been handled: their proposals share it. */
  #schedule(): void {
    this.#group.watchDeadlines();
    this.#group.scheduler.proposed(this.#group);
  }

  /** Moves one batch a step toward the log. Returns false if all must wait; the loop then runs again later. */
  #advance(): boolean {
    const headers = this.#headers;
    const { first } = headers;
    if (first?.state === "failed") {
      this.#refuseFirst(first.error);
      return true;
    }
    const uncommittedCount = this.#uncommittedCount();
    if (!this.#mayStart(uncommittedCount)) return false;
    if (first?.state === "ready") {
      if (first.header.select()) this.#start(this.#queue[0]);
      else this.#renewHeaders();
      return true;
    }
    const batch = this.#queue.at(headers.count);
    if (batch === undefined || !this.#isDue(batch, uncommittedCount)) return false;
    const { length } = this.#queue;
    // If the machine has refused batches, the upkeep that remains may need a new header.
    if (!this.#mayClose(batch)) return this.#queue.length < length;
    this.#close(batch);
    return true;
  }

  /**
   * Requests all headers again, because a new one overtakes all later ones. The batches stay closed: if they
   * waited for admission again, so would the upkeep and the readers behind them.
   */
  #renewHeaders(): void {
    const closed = this.#queue.slice(0, this.#headers.count);
    this.#headers.clear();
    for (const { operationCount } of closed) {
      const header = this.#group.machine.prepareHeader?.(operationCount);
      invariant(header !== undefined, "A machine prepares all of its headers or none");
      this.#headers.push(header);
    }
  }

  #uncommittedCount(): number {
    const { commitIndex } = this.#group.node;
    let count = 0;
    for (let at = this.#inFlight.length - 1; at >= 0; at--) {
      if ((this.#inFlight[at].entry?.index ?? 0) <= commitIndex) break;
      count++;
    }
    return count;
  }

  /** Returns whether another entry may be in flight now. */
  #mayStart(uncommittedCount: number): boolean {
    const { node, options, isLeading } = this.#group;
    if (!isLeading || this.#stop !== undefined || node.transferTarget !== undefined) return false;
    if (uncommittedCount === 0) return true;
    const { voters, votersOutgoing, learners } = node.membership;
    const isAlone = voters.length + votersOutgoing.length + learners.length === 1;
    return !isAlone && uncommittedCount < options.inFlightEntryCountMax;
  }

  /** Returns whether a batch has waited long enough behind earlier ones. If not, the loop runs again in time. */
  #isDue(batch: ProposalBatch<Result>, uncommittedCount: number): boolean {
    const { options: { entryPaceMs, inFlightEntryCountMax }, clock, scheduler } = this.#group;
    const headerCount = this.#headers.count;
    if (uncommittedCount + headerCount === 0) return true;
    if (headerCount >= inFlightEntryCountMax) return false;
    const { minimumMs, queueingMs, paceMs } = scheduler;
    // Pipelining hides distance. Where the delay is queueing, more entries would only add to it.
    const isSaturated = 2 * queueingMs > minimumMs;
    let dueMs = (isSaturated ? Math.max(this.#closedAtMs, this.#startedAtMs) : this.#closedAtMs) +
      entryPaceMs;
    if (this.#mayGrow(batch)) {
      // The pauses of a full pipeline add up to a round trip, so that a burst does not fill it and then stall.
      const depth = Math.max(uncommittedCount, headerCount);
      const spreadMs = 2 * minimumMs * depth / inFlightEntryCountMax ** 2 - entryPaceMs;
      dueMs += Math.max(spreadMs, isSaturated && headerCount > 0 ? 2 * queueingMs : paceMs);
    }
    if (dueMs <= clock.monotonicMs()) return true;
    scheduler.pace(this.#group, dueMs);
    return false;
  }

  /** Returns whether a batch gains from waiting for more commands. */
  #mayGrow(batch: ProposalBatch<Result>): boolean {
    return batch === this.#queue.at(-1) && !batch.isUpkeep && batch.sizeBytes < amortizedSizeBytes;
  }

  #reviewWave(): void {
    const { node, scheduler, isLeading } = this.#group;
    if (isLeading && (this.#headers.count > 0 || node.commitIndex < node.lastIndex)) return;
    this.#isInWave = false;
    scheduler.leave(this.#group);
  }

  /** Returns whether nothing holds a batch back. Otherwise the loop runs again later. */
  #mayClose(batch: ProposalBatch<Result>): boolean {
    if (this.#isThrottled(batch)) return false;
    if (!this.#isLetPass(batch)) return false;
    if (this.#mayGrow(batch)) {
      if (!this.#group.scheduler.join(this.#group)) return false;
      this.#isInWave = true;
    }
    return true;
  }

  /** Requests the header of a batch, or starts its entry if the machine prepares none. */
  #close(batch: ProposalBatch<Result>): void {
    const { clock, machine } = this.#group;
    if (batch.count > 0) {
      if (!batch.isUpkeep) this.#isAdmitted = false;
      this.#hasWaited = false;
      this.#closedAtMs = clock.monotonicMs();
    }
    const header = machine.prepareHeader?.(batch.operationCount);
    if (header === undefined) this.#start(batch);
    else this.#headers.push(header);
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
    this.#headers.shift();
    const batch = this.#queue.shift();
    if (batch === undefined) return;
    this.refusedCount += batch.count;
    this.#rejectWithLater(batch, error);
  }

  /** Keeps invariant 5. Upkeep has no place in the order of proposals. */
  #rejectWithLater(batch: ProposalBatch<Result>, error: unknown): void {
    const { isUpkeep } = batch;
    this.#reject(batch, error);
    if (!isUpkeep) this.#rejectQueued(error);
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
    this.#headers.shift();
    if (batch.count === 0) {
      this.#passReaders(batch);
      return this.#recycle(batch);
    }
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
    this.entryCount++;
    this.entryBytes += payload.length;
  }

  /** Refuses what gathers, but for upkeep: nothing of it was sealed. */
  #refuseGathering(error: unknown): void {
    if (this.#stop !== undefined) return;
    const refusal = error instanceof ConsensusError ? error : machineRefusal(error);
    if (refusal === undefined) return this.#group.crash(error);
    this.#rejectQueued(refusal);
  }

  #rejectQueued(refusal: unknown): void {
    // Readers behind a refused batch do not wait for upkeep before it, so that needs a newer header.
    if (this.#queue.slice(0, this.#headers.count).some(({ isUpkeep }) => !isUpkeep)) {
      this.#headers.clear();
    }
    for (const batch of this.#queue.splice(0)) {
      if (batch.isUpkeep) this.#queue.push(batch);
      else this.#reject(batch, refusal);
    }
  }

  #expireGathering(batch: ProposalBatch<Result>, nowMs: number): void {
    const bytesBefore = batch.waitingBytes;
    batch.expireGathering(nowMs, deadlineExceeded);
    this.waitingBytes -= bytesBefore - batch.waitingBytes;
  }

  #reject(batch: ProposalBatch<Result>, error: unknown): void {
    this.rejectionCount++;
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
