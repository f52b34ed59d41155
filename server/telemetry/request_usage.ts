/**
 * The work that one request causes, and its cost.
 *
 * Cost is computed from counts, because durations would rank the victims of an overload above its cause, and writes
 * that share one sync above a scan that occupies a core.
 *
 * @module
 */
import type { Command, KeyRange, Query } from "../node/mod.ts";

/** What the planner needs to advise an index. */
export interface WastefulQuery {
  readonly query: Query;
  readonly range: KeyRange;
  /** The index that the client has forced; empty for a scan. */
  readonly index?: string;
}

/** In the planner's unit of one scanned entry, which is in the order of a microsecond. */
const costs = {
  request: 30,
  keyRead: 3,
  keyWrite: 15,
  streamChunk: 10,
  transferredByte: 1 / 200,
  rewrittenByte: 1 / 100,
  examinedByte: 1 / 1_000,
  interruptedStep: 2_000,
} as const;

/** Returns the cost of reading stored values and writing them again. */
export function rewriteCost(sizeBytes: number): number {
  return sizeBytes * costs.rewrittenByte;
}

/** Tells whether a query has discarded most of many entries. */
export function isWasteful(
  { examinedCount, matchedCount, entries }: {
    readonly examinedCount: number;
    readonly matchedCount: number;
    readonly entries: readonly unknown[];
  },
): boolean {
  return examinedCount > 1_000 && examinedCount > 10 * (entries.length || matchedCount);
}

/** Counts the work of a request that is not in the statistics yet. */
export class RequestUsage {
  /** Entries scanned, and keys read or written. */
  examinedCount = 0;
  /** Of the request and response bodies, before compression. */
  sizeBytes = 0;
  /** The cost of all scans of the request, for its token's rate limit. `reset` keeps it. */
  scanCost = 0;
  /** Time spent in range reads. */
  readMs = 0;
  /** The sampler's decision about the first key or range. */
  isSampled: boolean | undefined;
  /** Set if the response is a stream, so that more work may follow. */
  isStreamed = false;
  hasQueried = false;
  wasteful: WastefulQuery | undefined;
  /** Called for work after the start of a stream. */
  onLateWork: (() => void) | undefined;
  /** An integer, which V8 stores without an allocation. */
  #cost: number = costs.request;

  get cost(): number {
    return this.#cost + this.sizeBytes * costs.transferredByte;
  }

  readKeys(count: number): void {
    this.examinedCount += count;
    this.#cost += count * costs.keyRead;
  }

  wroteKeys(count: number): void {
    this.examinedCount += count;
    this.#cost += count * costs.keyWrite;
  }

  /** Counts the keys that a command names, whether or not it commits. */
  submitted(command: Command): void {
    if (command.kind !== "transaction") return this.wroteKeys(1);
    this.readKeys(command.checks.length + command.reads.length);
    this.wroteKeys(command.mutations.length);
  }

  scanned(count: number, examinedBytes = 0): void {
    this.examinedCount += count;
    this.#addScan(count + Math.round(examinedBytes * costs.examinedByte));
  }

  /** Charges for a read that has failed midway, and so reports no count. */
  interrupted(stepCount: number): void {
    this.#addScan(stepCount * costs.interruptedStep);
  }

  /** Counts a chunk of a streamed response. */
  streamed(sizeBytes: number): void {
    this.sizeBytes += sizeBytes;
    this.#cost += costs.streamChunk;
    this.onLateWork?.();
  }

  reset(): void {
    this.examinedCount = 0;
    this.sizeBytes = 0;
    this.readMs = 0;
    this.#cost = 0;
    this.wasteful = undefined;
  }

  #addScan(cost: number): void {
    this.#cost += cost;
    this.scanCost += cost;
    this.onLateWork?.();
  }
}
