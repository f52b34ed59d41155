/**
 * Slows the writers of a shard that is being split or merged, so that the copy converges.
 *
 * Every two bytes that the targets receive earn a byte of **credit**, and every byte written to the sources spends
 * one. Writes queue while there is no credit, so each copy round is about half as large as the previous one.
 *
 * A node that can lead a source has replicas of all sources and targets, and counts bytes as it applies them. That
 * includes index entries and change records, and needs no messages from the node that copies.
 *
 * - The throttle is inactive until the targets make progress, and expires when they stop.
 * - A write waits for at most a third of its remaining time. Then it is **overdue**, and proceeds without credit.
 * - Only if several rounds fail to shrink regardless are overdue writes rejected.
 *
 * @module
 */
import type { Clock, Timer } from "../../storage/env/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import type {
  ThrottledWrite,
  WritePermit,
  WriteThrottle,
} from "../shard/replica/write_throttle.ts";

/** The state of a copy on the local replicas. */
export interface CopyProgress {
  /** Cumulative bytes applied to the sources. */
  readonly writtenBytes: number;
  /** Cumulative bytes applied to the targets. */
  readonly copiedBytes: number;
  /** Rises at the end of each round; 0 if unknown. */
  readonly copiedVersion: number;
  readonly hasCeded: boolean;
}

/** Dependencies of a {@linkcode CopyThrottle}. */
export interface CopyThrottleConfig {
  readonly clock: Clock;
  /** Initial credit. */
  readonly burstBytes: number;
  progress(): CopyProgress;
}

/** Bytes that clients may write for each byte that is copied. */
export const writeRatio = 0.5;
/** A round is stalled if clients write more than this fraction of its size meanwhile. */
export const stalledRatio = 0.75;

const stalledCountMax = 4;
const expiryMs = 5_000;
const pollMs = 4;
/** Overdue writes add to the backlog, so a write that has the time waits long. */
const waitMsMax = 10_000;
/** The limit for a part of a transaction, whose locks in other shards delay readers. Stalled rounds raise it. */
const stepWaitMsMax = 250;
/** Number of recent keys from which the cost of a write is estimated. */
const sampleKeyCount = 1_024;

interface Waiter {
  readonly write: ThrottledWrite;
  readonly dueMs: number;
  readonly result: PromiseWithResolvers<WritePermit>;
}

/** The throttle of one attempt, shared by its sources on one node. */
export class CopyThrottle implements WriteThrottle {
  readonly #config: CopyThrottleConfig;
  #waiters: Waiter[] = [];
  #timer: Timer | undefined;
  #last: CopyProgress;
  #roundStart: CopyProgress;
  #activeUntilMs = -Infinity;
  #creditBytes: number;
  #stalledCount = 0;
  /** Keys that are proposed but not applied. Their estimated cost is reserved. */
  #pendingKeyCount = 0;
  readonly #sample = { keyCount: 1, sizeBytes: 1_024 };

  constructor(config: CopyThrottleConfig) {
    this.#config = config;
    this.#creditBytes = config.burstBytes;
    this.#last = this.#roundStart = config.progress();
  }

  acquire(write: ThrottledWrite, deadlineMs: number): WritePermit | Promise<WritePermit> {
    const { clock } = this.#config;
    const nowMs = clock.monotonicMs();
    if (this.#waiters.length === 0) {
      this.#account(nowMs);
      if (this.#isOpen(nowMs)) return this.acquireNow(write);
    }
    const stepMs = write.isStep === true ? stepWaitMsMax * 2 ** this.#stalledCount : Infinity;
    const dueMs = nowMs + Math.min(waitMsMax, stepMs, (deadlineMs - nowMs) / 3);
    const result = Promise.withResolvers<WritePermit>();
    this.#waiters.push({ write, dueMs, result });
    this.#timer ??= clock.setTimer(pollMs, () => this.#poll());
    return result.promise;
  }

  acquireNow({ touched }: ThrottledWrite): WritePermit {
    const keyCount = touched.writes.length;
    this.#pendingKeyCount += keyCount;
    return {
      release: () => {
        this.#pendingKeyCount -= keyCount;
        this.#sample.keyCount += keyCount;
      },
    };
  }

  /** Releases all waiting writes, in order. */
  close(): void {
    this.#timer?.cancel();
    for (const { write, result } of this.#waiters.splice(0)) {
      result.resolve(this.acquireNow(write));
    }
  }

  #poll(): void {
    const { clock } = this.#config;
    const nowMs = clock.monotonicMs();
    this.#account(nowMs);
    for (const waiter of this.#waiters.splice(0)) {
      const { write, dueMs, result } = waiter;
      const isOpen = this.#isOpen(nowMs);
      if (!isOpen && nowMs < dueMs) {
        this.#waiters.push(waiter);
      } else if (isOpen || this.#stalledCount < stalledCountMax) {
        result.resolve(this.acquireNow(write));
      } else {
        const message = "Cannot write: clients write faster than the shard can be split or merged";
        result.reject(new ShardError("overloaded", message));
      }
    }
    this.#timer = this.#waiters.length > 0 ? clock.setTimer(pollMs, () => this.#poll()) : undefined;
  }

  #isOpen(nowMs: number): boolean {
    const { keyCount, sizeBytes } = this.#sample;
    return nowMs >= this.#activeUntilMs || this.#last.hasCeded ||
      this.#creditBytes > this.#pendingKeyCount * sizeBytes / keyCount;
  }

  /** Updates the credit with what has been applied since the last call. */
  #account(nowMs: number): void {
    const progress = this.#config.progress();
    const writtenBytes = progress.writtenBytes - this.#last.writtenBytes;
    const copiedBytes = progress.copiedBytes - this.#last.copiedBytes;
    this.#last = progress;
    if (nowMs < this.#activeUntilMs) this.#creditBytes -= writtenBytes;
    if (copiedBytes > 0) this.#activeUntilMs = nowMs + expiryMs;
    this.#creditBytes += writeRatio * copiedBytes;
    this.#sample.sizeBytes += writtenBytes;
    if (this.#sample.keyCount > sampleKeyCount) {
      this.#sample.keyCount /= 2;
      this.#sample.sizeBytes /= 2;
    }
    if (progress.copiedVersion > this.#roundStart.copiedVersion) this.#endRound(progress);
  }

  #endRound(progress: CopyProgress): void {
    const writtenBytes = progress.writtenBytes - this.#roundStart.writtenBytes;
    const copiedBytes = progress.copiedBytes - this.#roundStart.copiedBytes;
    this.#roundStart = progress;
    if (this.#creditBytes < 0 && writtenBytes > stalledRatio * copiedBytes) this.#stalledCount++;
    // Credit saved during a long round would keep many short ones from shrinking.
    const savedBytesMax = Math.max(
      this.#config.burstBytes,
      (stalledRatio - writeRatio) * writtenBytes,
    );
    this.#creditBytes = Math.min(this.#creditBytes, savedBytesMax);
  }
}
