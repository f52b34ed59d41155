/**
 * Admission control: decides when a data request starts, and sheds those that cannot finish in time.
 *
 * ```
 * arrival ─▶ upload queue ─▶ body is received ─▶ work queue ─▶ body is parsed, locks, Raft
 *            large bodies only                   window.ts, loop_budget.ts, memory_guard.ts
 * ```
 *
 * Each workload has a queue and a window for small requests, and another pair for those with a large
 * body. So a flood of one kind does not make the others wait. A body is received before its request
 * takes a slot: a slow client holds no capacity, and the cost is known.
 *
 * Nothing else passes through here. Raft, the timestamp oracle, later steps of a transaction, health
 * checks and administration thereby go before new work.
 *
 * Invariant: a request that is shed has not started, so it is certainly not applied.
 *
 * @module
 */
import type { Clock, Timer } from "../../../storage/env/mod.ts";
import type { ClusterAdmin } from "../../node/mod.ts";
import { RequestError } from "../../formats/errors.ts";
import { timeoutMsDefault } from "../../formats/limits.ts";
import { FairQueue, type Lane } from "./fair_queue.ts";
import { LoopBudget } from "./loop_budget.ts";
import type { MemoryGuard, MemoryStatus } from "./memory_guard.ts";
import { type GraceApplicant, ReshardingGrace } from "./resharding_grace.ts";
import { AdmissionWindow, windowMin } from "./window.ts";
import { zeroMs } from "./zero_ms.ts";
import { RequestCounts } from "../../telemetry/request_counts.ts";

/** Cost of a request without its body, by workload. */
const baseCosts = {
  read: 1,
  kvRead: 1,
  write: 1,
  transaction: 1,
  rangeTransaction: 1,
  batch: 1,
  queue: 1,
  scan: 8,
  stream: 16,
  query: 16,
  rangeDelete: 16,
} as const;

/** A kind of request whose members have similar cost and latency. */
export type Workload = keyof typeof baseCosts;

/** Values that a request has in memory. A chunk of a stream reads a block from every table that it merges. */
const readCounts: Partial<Record<Workload, number>> = {
  read: 1,
  kvRead: 1,
  rangeTransaction: 1,
  scan: 1,
  query: 1,
  stream: 3,
};
/** Size that is assumed for a read in progress, by the values that the node has seen recently. */
const assumedReadBytes = { small: 131_072, large: 1_048_576 };
/** After this time without a start, the reads in progress stop counting: they may wait for an unavailable shard. */
const stalledReadsMs = 2_000;

/** Size above which a body waits before it is received. */
export const smallBodyBytes = 16_384;
const bytesPerCost = 8_192;
/** Bodies of one workload that are being received or wait for a slot. The others stay in their sockets. */
const uploadBytesMax = 8 * 1_048_576;
const overtakingRatio = 4;
/** Time after which an unfinished upload stops counting, so that a slow client holds up nobody. */
const uploadMsMax = 250;
/** Near its limit a node pauses to collect garbage, which must not make every upload look slow. */
const collectingUploadMsMax = 1_000;
/** Least time that a request keeps for its work. A write that starts later may end in doubt. */
const workMsMin = 1_000;
/** The same with a large body. Its window allows more delay, and flushes add to it. */
const bulkWorkMsMin = 1_600;
/** Waits for locks end this long before the deadline. */
const answerMs = 50;
const sweepMs = 50;
const reviewMsMax = 2_000;

/** A request, as the controller sees it. */
export interface Applicant extends GraceApplicant {
  readonly request: { readonly signal: Pick<AbortSignal, "aborted"> };
  readonly caller: { readonly tenant: string };
  /** Set if its response has begun, so that it cannot be shed any more. */
  readonly isUnsheddable: boolean;
  /** Set for an eventual read, which must not queue behind requests that wait for a leader. */
  readonly needsNoLeader?: boolean;
  /** Set if an operator can cancel it. */
  readonly activity?: { readonly isCancelled: boolean };
  /** Returns the error with which a cancellation ends it. */
  cancellation?(): Error;
  /** Time spent in queues. This and the slot are set by the controller alone. */
  queuedMs: number;
  slot: Slot | undefined;
}

/** Capacity held by a request: bytes of an upload, or cost in a window. */
export interface Slot {
  readonly flow: Flow;
  readonly lane: Lane<Slot>;
  readonly applicant: Applicant;
  readonly isUpload: boolean;
  readonly sizeBytes: number;
  /** Start of its wait; once it is granted, of its work. */
  sinceMs: number;
  granted: PromiseWithResolvers<void> | undefined;
  /** Time at which a sweep next looks at its client and its deadline. */
  reviewAtMs: number;
}

/** The state of admission control, as `/v1/status` shows it. */
export interface AdmissionStatus extends Readonly<RequestCounts["admission"]>, MemoryStatus {
  readonly queuedCount: number;
  /** Time that the oldest queued request has waited. */
  readonly queueDelayMs: number;
}

/** Options of an {@linkcode AdmissionController}. */
export interface AdmissionOptions {
  /** Aborted when the server begins to stop. Queued requests are refused then. */
  readonly closing?: AbortSignal;
  readonly cluster?: Pick<ClusterAdmin, "resharding">;
  readonly counts?: RequestCounts["admission"];
}

/** The small or the large requests of a workload. */
class Flow {
  readonly baseCost: number;
  readonly isLarge: boolean;
  /** Reads that one request counts as. */
  readonly readCount: number;
  readonly isHeavy: boolean;
  readonly workMsMin: number;
  readonly window: AdmissionWindow;
  readonly work: FairQueue<Slot> = new FairQueue();
  readonly uploads: FairQueue<Slot> = new FairQueue();
  /** Uploads that count in `bufferedBytes`. */
  readonly receiving: Set<Slot> = new Set();
  bufferedBytes = 0;
  lastStartMs = 0;
  /** The part of the window that no longer counts against the memory plan. */
  stalledCost = 0;

  constructor(workload: Workload, isLarge: boolean) {
    const baseCost = this.baseCost = baseCosts[workload];
    this.isLarge = isLarge;
    this.readCount = readCounts[workload] ?? 0;
    this.isHeavy = isLarge || baseCost > 1;
    this.workMsMin = isLarge ? bulkWorkMsMin : workMsMin;
    this.window = new AdmissionWindow(this.isHeavy, isLarge);
  }
}

/** The admission controller of one thread. */
export class AdmissionController {
  readonly counts: RequestCounts["admission"];
  readonly memory: MemoryGuard;
  readonly #clock: Clock;
  readonly #closing: AbortSignal | undefined;
  readonly #loop: LoopBudget;
  readonly #grace: ReshardingGrace;
  readonly #flows = new Map<string, { readonly small: Flow; readonly large: Flow }>();
  /** Queues with waiters, served round-robin. */
  readonly #waiting = new Set<FairQueue<Slot>>();
  #timer: Timer | undefined;

  constructor(clock: Clock, memory: MemoryGuard, options: AdmissionOptions = {}) {
    this.counts = options.counts ?? new RequestCounts().admission;
    this.#closing = options.closing;
    this.#grace = new ReshardingGrace(options.cluster ?? { resharding: undefined });
    this.#clock = clock;
    this.memory = memory;
    this.#loop = new LoopBudget(clock, () => this.#startNext());
  }

  /**
   * Takes a slot for the work of a request. `release` must follow.
   *
   * @returns Undefined if it may start at once. Otherwise a promise, which rejects with a
   * {@linkcode RequestError} if the request is shed or its client leaves.
   */
  admit(
    applicant: Applicant,
    workload: Workload,
    sizeBytes: number,
    nowMs: number,
  ): Promise<void> | undefined {
    this.release(applicant, nowMs);
    return this.#enter(this.#newSlot(applicant, workload, sizeBytes, nowMs, false));
  }

  /** Takes a slot for receiving a large body. `admit` or `release` must follow. @returns As `admit`. */
  admitUpload(
    applicant: Applicant,
    workload: Workload,
    sizeBytes: number,
  ): Promise<void> | undefined {
    // A declared length proves nothing, so one upload never takes all.
    const countedBytes = Math.min(sizeBytes, uploadBytesMax / 4);
    const nowMs = this.#clock.monotonicMs();
    return this.#enter(this.#newSlot(applicant, workload, countedBytes, nowMs, true));
  }

  /** Frees the slot of a request, if it has one. @param status That of its response, if it has finished. */
  release(applicant: Applicant, nowMs: number, status?: number): void {
    const { slot } = applicant;
    if (slot === undefined) return;
    applicant.slot = undefined;
    slot.lane.activeCount--;
    const { flow } = slot;
    if (slot.isUpload) endUpload(slot);
    else endWork(slot, nowMs, status);
    if (flow.work.size + flow.uploads.size > 0) this.#loop.drain();
  }

  /** Runs one step of a response that has begun. It may wait, but is never shed. */
  async runChunk(caller: Applicant["caller"], work: () => Promise<void>): Promise<void> {
    const startedAtMs = this.#clock.monotonicMs();
    const applicant: Applicant = {
      request: { signal: { aborted: false } },
      caller,
      startedAtMs,
      deadlineMs: Infinity,
      isUnsheddable: true,
      queuedMs: 0,
      slot: undefined,
    };
    await this.admit(applicant, "stream", 0, startedAtMs);
    try {
      await work();
    } finally {
      this.release(applicant, this.#clock.monotonicMs(), 200);
    }
  }

  /** Returns the number of queued requests, and how long the oldest has waited. */
  queued(): Pick<AdmissionStatus, "queuedCount" | "queueDelayMs"> {
    const nowMs = this.#clock.monotonicMs();
    const slots = this.#queuedSlots();
    const sinceMs = slots.reduce((least, slot) => Math.min(least, slot.sinceMs), nowMs);
    return { queuedCount: slots.length, queueDelayMs: nowMs - sinceMs };
  }

  queuedApplicants(): Set<Applicant> {
    return new Set(this.#queuedSlots().map(({ applicant }) => applicant));
  }

  /** Rejects the queued requests that an operator has cancelled. */
  refuseCancelled(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const slot of this.#queuedSlots()) {
      if (slot.applicant.activity?.isCancelled !== true) continue;
      this.#leave(slot, nowMs);
      slot.granted?.reject(slot.applicant.cancellation?.());
    }
    if (this.#waiting.size > 0) this.#loop.drain();
  }

  #queuedSlots(): Slot[] {
    return [...this.#waiting].flatMap((queue) => queue.items());
  }

  #newSlot(
    applicant: Applicant,
    workload: Workload,
    sizeBytes: number,
    sinceMs: number,
    isUpload: boolean,
  ): Slot {
    const name = applicant.needsNoLeader === true ? `eventual ${workload}` : workload;
    let flows = this.#flows.get(name);
    if (flows === undefined) {
      flows = { small: new Flow(workload, false), large: new Flow(workload, true) };
      this.#flows.set(name, flows);
    }
    const flow = sizeBytes > smallBodyBytes ? flows.large : flows.small;
    const lane = (isUpload ? flow.uploads : flow.work).laneOf(applicant.caller.tenant);
    return {
      flow,
      lane,
      applicant,
      isUpload,
      sizeBytes,
      sinceMs,
      granted: undefined,
      reviewAtMs: zeroMs,
    };
  }

  #enter(slot: Slot): Promise<void> | undefined {
    const queue = queueOf(slot);
    const nowMs = slot.sinceMs;
    const mayStart = queue.size === 0 ? this.#fits(slot, nowMs) : this.#overtakes(slot, nowMs);
    if (mayStart && this.#loop.allows(nowMs, costOf(slot))) {
      this.#grant(slot, nowMs);
      return undefined;
    }
    slot.granted = Promise.withResolvers();
    queue.add(slot);
    if (!slot.isUpload) slot.flow.bufferedBytes += slot.sizeBytes;
    this.#waiting.add(queue);
    this.#timer ??= this.#clock.setTimer(sweepMs, () => this.#sweep());
    if (this.#fits(slot, nowMs)) this.#loop.drain();
    return slot.granted.promise;
  }

  /** Tells whether an upload may pass a queue of much larger ones, whose clients may be slow. */
  #overtakes({ flow, isUpload, sizeBytes }: Slot, nowMs: number): boolean {
    return isUpload && overtakingRatio * sizeBytes <= (flow.uploads.peek()?.sizeBytes ?? 0) &&
      flow.work.size === 0 && this.memory.allows(nowMs) &&
      flow.bufferedBytes < 2 * Math.min(uploadBytesMax, this.memory.plan.windowBytes);
  }

  #fits(slot: Slot, nowMs: number): boolean {
    const { flow, lane, isUpload, applicant } = slot;
    // A response that has begun frees its memory only by ending.
    if (!this.memory.allows(nowMs) && !(applicant.isUnsheddable && this.memory.refuses(nowMs))) {
      return false;
    }
    const { window, bufferedBytes, work } = flow;
    const limit = this.memory.isUnderPressure ? windowMin : window.limit;
    if (!this.#fitsPlan(slot, nowMs)) return false;
    if (isUpload) {
      // Behind a full window, half a window of bodies is enough. Others might be read only to be shed.
      const isFull = work.size > 0 || window.cost >= limit;
      return bufferedBytes < Math.min(uploadBytesMax, isFull ? limit * bytesPerCost / 2 : Infinity);
    }
    // No tenant waits for the requests of others to have one of its own in flight.
    return window.cost < limit || (lane.activeCount === 0 && window.cost < 2 * limit + 256);
  }

  /** A window grows until requests are delayed, by when the node may have run out of memory. */
  #fitsPlan({ flow, lane, isUpload }: Slot, nowMs: number): boolean {
    const { window, baseCost, bufferedBytes, isLarge, readCount } = flow;
    const { plan, hasLargeValues } = this.memory;
    // The first request of a tenant may exceed the plan, as it may the window.
    const windowBytes = (lane.activeCount === 0 && !isUpload ? 2 : 1) *
      (isLarge && !isUpload ? plan.writeBytes : plan.windowBytes);
    if (isLarge) return (isUpload ? bufferedBytes : window.cost * bytesPerCost) < windowBytes;
    const assumedBytes = hasLargeValues ? assumedReadBytes.large : assumedReadBytes.small;
    if (nowMs - flow.lastStartMs >= stalledReadsMs) flow.stalledCost = window.cost;
    return (window.cost - flow.stalledCost) / baseCost * readCount * assumedBytes < windowBytes;
  }

  #grant(slot: Slot, nowMs: number): void {
    const { flow, lane, applicant, sizeBytes } = slot;
    this.#grace.extend(applicant, nowMs - slot.sinceMs, nowMs);
    applicant.slot = slot;
    slot.sinceMs = nowMs;
    lane.activeCount++;
    if (slot.isUpload) {
      flow.receiving.add(slot);
      flow.bufferedBytes += sizeBytes;
    } else {
      flow.lastStartMs = nowMs;
      flow.window.start(costOf(slot), nowMs);
      this.memory.count(sizeBytes);
    }
  }

  #startNext(): boolean {
    const nowMs = this.#clock.monotonicMs();
    for (const queue of this.#waiting) {
      const slot = this.#nextOf(queue, nowMs);
      if (slot === undefined || !this.#fits(slot, nowMs)) continue;
      // A wait shorter than a sweep is pacing, not overload.
      if (nowMs - slot.sinceMs >= sweepMs && this.#evict(slot, nowMs)) return true;
      this.#leave(slot, nowMs);
      this.#grant(slot, nowMs);
      slot.granted?.resolve();
      return true;
    }
    return false;
  }

  /**
   * Returns the request to start next: the oldest, unless the queue is too long for all to start in time. Some are
   * shed in either order then, and the newest still has its whole timeout and a client that waits (adaptive LIFO).
   */
  #nextOf(queue: FairQueue<Slot>, nowMs: number): Slot | undefined {
    const oldest = queue.peek();
    if (oldest === undefined) return undefined;
    const waitMsMax = this.#shedAtMs(oldest, nowMs) - oldest.applicant.startedAtMs;
    const isTooLong = oldest.flow.window.drainMs(oldest.lane.items.size) > waitMsMax;
    return isTooLong ? queue.newestBeside(oldest) : oldest;
  }

  /** Returns the time after which a waiter is shed. */
  #shedAtMs(slot: Slot, nowMs: number): number {
    return latestStartMs(slot) + this.#grace.leftMs(slot.applicant, nowMs);
  }

  #leave(slot: Slot, nowMs: number): void {
    const queue = queueOf(slot);
    queue.remove(slot);
    if (!slot.isUpload) slot.flow.bufferedBytes -= slot.sizeBytes;
    this.countWait(slot.applicant, nowMs - slot.sinceMs);
    this.#waiting.delete(queue);
    if (queue.size > 0) this.#waiting.add(queue);
    if (this.#waiting.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Rejects a waiter if its client is gone, or too little time is left. Returns true if it did. */
  #evict(slot: Slot, nowMs: number): boolean {
    // The runtime begins to watch a connection when its signal is first read, which costs as much as a get.
    const isGone = nowMs - slot.sinceMs >= sweepMs && slot.applicant.request.signal.aborted;
    const shedAtMs = this.#shedAtMs(slot, nowMs);
    // Ever more rarely: thousands may wait, and each is checked again before it starts.
    slot.reviewAtMs = Math.min(shedAtMs, nowMs + Math.min(nowMs - slot.sinceMs, reviewMsMax));
    const isRefused = !slot.applicant.isUnsheddable &&
      (this.memory.refuses(nowMs, slot.sinceMs) || this.#closing?.aborted === true);
    if (!isGone && !isRefused && nowMs < shedAtMs) return false;
    this.#leave(slot, nowMs);
    if (isGone) slot.granted?.reject(this.#abandon());
    else if (isRefused || !slot.isUpload) slot.granted?.reject(this.shed());
    else slot.granted?.resolve(this.#shedUpload(slot.applicant, nowMs));
    return true;
  }

  /** Rejects shortly before the deadline. That paces a client that retries at once, each time with its whole body. */
  async #shedUpload(applicant: Applicant, nowMs: number): Promise<never> {
    const { startedAtMs, deadlineMs } = applicant;
    const endMs = startedAtMs + 0.95 * Math.min(deadlineMs - startedAtMs, timeoutMsDefault);
    if (endMs > nowMs) {
      applicant.queuedMs += endMs - nowMs;
      await this.#clock.sleep(endMs - nowMs);
    }
    throw this.shed();
  }

  #abandon(): RequestError {
    this.counts.abandonedCount++;
    return new RequestError("request_timeout", "Cannot start the request: the client disconnected");
  }

  /** Counts a wait for admission or for memory. */
  countWait(applicant: Applicant, waitedMs: number): void {
    applicant.queuedMs += waitedMs;
    this.counts.waitCount++;
    this.counts.waitMs += waitedMs;
  }

  /** Counts a request as shed, and returns its error. */
  shed(message?: string): RequestError {
    if (this.#closing?.aborted === true) {
      return new RequestError("stopping", "Cannot start the request: the server is stopping");
    }
    this.counts.shedCount++;
    const cause = this.memory.isUnderPressure ? "near its memory limit" : "overloaded";
    return new RequestError(
      "overloaded",
      message ?? `Cannot finish the request in time: the node is ${cause}; it was not applied`,
    );
  }

  #sweep(): void {
    this.#timer = this.#clock.setTimer(sweepMs, () => this.#sweep());
    const nowMs = this.#clock.monotonicMs();
    for (const queue of [...this.#waiting]) {
      const slots = queue.items();
      const [{ flow }] = slots;
      flow.window.widenIfStalled(nowMs);
      const uploadMs = this.memory.isReclaiming ? collectingUploadMsMax : uploadMsMax;
      for (const one of flow.receiving) if (nowMs - one.sinceMs >= uploadMs) endUpload(one);
      for (const slot of slots) if (nowMs >= slot.reviewAtMs) this.#evict(slot, nowMs);
    }
    if (this.#waiting.size > 0) this.#loop.drain();
  }
}

function queueOf({ flow, isUpload }: Slot): FairQueue<Slot> {
  return isUpload ? flow.uploads : flow.work;
}

function costOf({ flow, sizeBytes }: Slot): number {
  return flow.baseCost + Math.floor(sizeBytes / bytesPerCost);
}

function endUpload(slot: Slot): void {
  if (slot.flow.receiving.delete(slot)) slot.flow.bufferedBytes -= slot.sizeBytes;
}

/** Returns the last time at which a waiter can start and meet its current deadline. */
function latestStartMs({ flow, applicant, isUpload }: Slot): number {
  const { startedAtMs, deadlineMs, isUnsheddable } = applicant;
  if (isUnsheddable) return Infinity;
  // An extended deadline is for waiting, and must not raise the time reserved for the work.
  const timeoutMs = applicant.hasDefaultTimeout ? timeoutMsDefault : deadlineMs - startedAtMs;
  const workMs = Math.min(Math.max(flow.workMsMin, 3 * flow.window.latencyMs), 0.6 * timeoutMs);
  // An upload still has the work queue ahead.
  return deadlineMs - workMs - (isUpload ? 0.1 * timeoutMs : 0);
}

/** Tells the window how a request has ended. */
function endWork(slot: Slot, nowMs: number, status: number | undefined): void {
  const { flow: { window, isHeavy }, applicant: { startedAtMs, deadlineMs } } = slot;
  if (nowMs - slot.sinceMs >= stalledReadsMs) {
    slot.flow.stalledCost = Math.max(0, slot.flow.stalledCost - costOf(slot));
  }
  if (status === undefined) return window.end(costOf(slot), nowMs, undefined);
  // A batch has status 200 even if a part of it has waited until the deadline.
  const isTimedOut = status === 504 || nowMs >= deadlineMs - answerMs;
  // Its latency may be that of an unavailable shard, and not of load.
  if (status === 503 || (isTimedOut && !isHeavy)) return window.fail(costOf(slot), nowMs);
  const latencyMs = nowMs - slot.sinceMs;
  const isLate = isTimedOut || latencyMs > 0.4 * (deadlineMs - startedAtMs);
  // One client's very short timeout says nothing about the others.
  if (isLate && latencyMs >= workMsMin) window.noteLate(nowMs, latencyMs);
  window.end(costOf(slot), nowMs, latencyMs);
}
