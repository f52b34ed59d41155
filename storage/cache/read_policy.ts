/**
 * Decides whether a table read may block the thread.
 *
 * A synchronous read from the page cache is several times cheaper than a trip through the thread pool, but the
 * runtime cannot say whether a page is cached. Synchronous reads are therefore timed, and slow ones are charged to
 * a token bucket. While it is empty, reads are asynchronous. The first read after it refills probes the disk again.
 * Unlike an average, this also limits the stalls from a page cache that rarely misses. A probe that is slow again
 * is charged more, so that a disk which stays slow is probed less often.
 *
 * The block of a large value takes milliseconds even from the page cache, and a small request may need one in every
 * shard. Such a block is read synchronously only while the turn of the event loop has time left. Otherwise it joins a
 * queue, which bounds the memory of these loads and ends them within the budget of later turns.
 *
 * @module
 */
import { buggify, type Clock, Semaphore } from "../env/mod.ts";

/** A read that takes less than this, plus the time to copy its bytes, is cheaper than an asynchronous one. */
const cachedReadMsMax = 0.04;
const copiedBytesPerMs = 1_048_576;

/** The share of the thread's time that slow reads may take, and how much of it one turn may use. */
const blockedShare = 0.05;
const burstMs = 1;

/** Limits on the debt from a series of reads and from a single one, which may include a process pause. */
const debtMsMax = 100;
const chargeMsMax = 1_000;

/** A slow probe is charged this many times its duration, up to a charge that delays the next one by 200 ms. */
const slowProbeFactor = 8;
const slowProbeMsMax = 10;

/** One delay of this length after so many fast reads is attributed to preemption or garbage collection. */
const pauseMsMax = 20;
const fastCountMin = 128;

/** How long the disk still counts as slow after the debt is repaid. */
const slowForMs = 1_000;

/** The large blocks that are being loaded at once. */
const largeLoadsBytesMax = 4 * 1_048_576;

/** The part of a clock that a policy uses. */
export type PolicyClock = Pick<Clock, "monotonicMs" | "yield" | "isTurnSpent">;

/** The budget for synchronous table reads. Shared by all trees of a thread. */
export class ReadPolicy {
  /** Tests force one path with `sync` or `async`. */
  mode: "adaptive" | "sync" | "async" = "adaptive";
  readonly clock: PolicyClock;
  /** The most that the entries which are about to be applied may pin. */
  readonly prefetchBytesMax: number;
  readonly #largeLoads = new Semaphore(largeLoadsBytesMax);
  /** The last read of a large block; undefined if that is long ago. */
  #largeReadAtMs: number | undefined;
  /** The time at which the bucket is no longer empty. */
  #repaidAtMs = -Infinity;
  #wasExhausted = false;
  /** Fast reads since the last slow one. */
  #fastCount = 0;

  constructor(clock: PolicyClock, { prefetchBytesMax = Infinity } = {}) {
    this.clock = clock;
    this.prefetchBytesMax = prefetchBytesMax;
  }

  /** True if the budget ran out recently, so that prefetching is likely to pay off. */
  get isSlow(): boolean {
    if (!this.mayBlock()) return true;
    return this.mode === "adaptive" && (this.#wasExhausted || this.#defersLargeReads);
  }

  /** True if large blocks are being read, and the next one would have to wait. */
  get #defersLargeReads(): boolean {
    if (this.#largeReadAtMs === undefined) return false;
    const nowMs = this.clock.monotonicMs();
    if (nowMs - this.#largeReadAtMs < slowForMs) {
      return this.#largeLoads.hasWaiting || this.clock.isTurnSpent?.(nowMs) === true;
    }
    this.#largeReadAtMs = undefined;
    return false;
  }

  /** As `mayBlock`, for a large block. */
  mayBlockForLarge(): boolean {
    this.noteLargeRead();
    return this.mayBlock() && (this.mode !== "adaptive" || !this.#defersLargeReads);
  }

  /** Must precede the read of a large block, so that the turn is measured from the first. */
  noteLargeRead(): void {
    this.clock.isTurnSpent?.(this.#largeReadAtMs = this.clock.monotonicMs());
  }

  /** Runs the load of a large block when its turn comes. Resolves in a turn that has time to use the block. */
  loadLarge<Result>(sizeBytes: number, load: () => Promise<Result>): Promise<Result> {
    return this.#largeLoads.run(() => load().finally(() => this.clock.yield()), sizeBytes);
  }

  /** Returns true if the next read may be synchronous. */
  mayBlock(): boolean {
    if (this.mode !== "adaptive") return this.mode === "sync";
    if (buggify("read_slow")) this.#charge(this.clock.monotonicMs(), debtMsMax);
    if (!this.#wasExhausted) return true;
    const sinceMs = this.clock.monotonicMs() - this.#repaidAtMs;
    this.#wasExhausted = sinceMs < slowForMs;
    return sinceMs >= 0;
  }

  /** Accounts for a synchronous read that has just ended. */
  observe(startMs: number, sizeBytes: number): void {
    const nowMs = this.clock.monotonicMs();
    const tookMs = nowMs - startMs;
    if (tookMs <= cachedReadMsMax + sizeBytes / copiedBytesPerMs) {
      this.#fastCount++;
      return;
    }
    const isPause = this.#fastCount >= fastCountMin && tookMs <= pauseMsMax;
    const isProbe = this.#wasExhausted && this.#fastCount === 0;
    const probeMs = isProbe ? Math.min(slowProbeFactor * tookMs, slowProbeMsMax) : 0;
    this.#fastCount = 0;
    if (!isPause) this.#charge(nowMs, Math.min(Math.max(tookMs, probeMs), chargeMsMax));
  }

  #charge(nowMs: number, tookMs: number): void {
    const owedMs = Math.max((this.#repaidAtMs - nowMs) * blockedShare, -burstMs);
    const debtMs = Math.min(owedMs + tookMs, Math.max(debtMsMax, tookMs, owedMs));
    this.#repaidAtMs = nowMs + debtMs / blockedShare;
    this.#wasExhausted ||= debtMs > 0;
  }
}
