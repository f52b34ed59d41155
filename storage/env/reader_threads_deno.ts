/**
 * Threads that serve frequent small reads from a fast disk.
 *
 * A read through the runtime's thread pool costs the caller several system calls and a wakeup, which limits random
 * gets before a local SSD does. Reader threads take reads in batches through shared memory instead. Each is a V8
 * isolate, so they start on demand and exit when the load ends. They accept only what they can finish in about 4 ms,
 * which leaves a slow disk to the deeper queue of the runtime's pool.
 *
 * @module
 */
import { setImmediate } from "node:timers";
import { fileURLToPath } from "node:url";
import { hasRoomForThread } from "./descriptors_deno.ts";
import { type FileName, ReadQueue, slotCount, slotSizeBytes } from "./read_queue.ts";
import type { ReaderSetup } from "./reader_worker.ts";

/** Options of {@linkcode ReaderThreads}. */
export interface ReaderOptions {
  readonly threadCountMax: number;
  /** For each thread, including those that the runtime needs for it. */
  readonly descriptorCount: number;
  /** A thread starts once so many reads have found the queue at least half full within `demandMs`. */
  readonly demandCount?: number;
  /** The threads exit after a period of this length with fewer than `demandCount` reads. */
  readonly idleMs?: number;
  /** The threads' module. */
  readonly entry?: URL;
}

interface PendingRead {
  readonly slot: number;
  readonly target: Uint8Array;
  readonly resolve: (isFilled: boolean) => void;
}

const defaults = {
  demandCount: 256,
  idleMs: 5_000,
  entry: new URL("./reader_worker.ts", import.meta.url),
};
const demandMs = 200;
const runtimeDescriptorCount = 8;
const queueMsMax = 4;
/** With slower reads, another thread adds too little throughput for its memory. */
const fastReadMsMax = 0.4;
/** The weight of one read in the moving average of their duration. */
const sampleWeight = 1 / 128;
/** Limits the influence of a read whose thread was preempted. */
const sampleMsMax = 1;
/** Threads are woken after this many reads, and at the end of the event-loop iteration. */
const batchCount = 16;

/** The reader threads of one data thread. */
export class ReaderThreads {
  readonly #options: Required<ReaderOptions>;
  readonly #freeSlots: number[] = Array.from({ length: slotCount }, (_, slot) => slot);
  #queue: ReadQueue | undefined;
  #pending: PendingRead[] = [];
  #startedCount = 0;
  #readyCount = 0;
  #isDisabled: boolean;
  #readMs = fastReadMsMax;
  #demandCount = 0;
  #demandSinceMs = 0;
  /** Reads since the last idle check. */
  #recentCount = 0;
  #idleTimer: ReturnType<typeof setInterval> | undefined;
  /** Reads in this event-loop iteration. */
  #batchedCount = 0;
  #waiting: Promise<void> | undefined;

  constructor(options: ReaderOptions) {
    this.#options = { ...defaults, ...options };
    this.#isDisabled = options.descriptorCount <= runtimeDescriptorCount ||
      options.threadCountMax === 0;
  }

  /** The descriptors that the running threads may use. */
  get descriptorCount(): number {
    return this.#startedCount * this.#options.descriptorCount;
  }

  /**
   * Starts a read, or declines it by returning undefined. Resolves to false unless the target was filled: the caller
   * must then read by other means. The path may be opened at any time until then.
   */
  read(name: FileName, target: Uint8Array, position: number): Promise<boolean> | undefined {
    if (this.#isDisabled || Math.max(target.length, name.path.length) > slotSizeBytes) {
      return undefined;
    }
    this.#recentCount++;
    const queue = this.#queue;
    // One read at a time is enough to notice when a slow disk recovers.
    const depth = this.#readMs < fastReadMsMax ? queueMsMax / this.#readMs : 1;
    const hasCapacity = this.#pending.length < this.#readyCount * depth;
    const slot = hasCapacity ? this.#freeSlots.pop() : undefined;
    if (queue === undefined || slot === undefined) return void this.#noteDemand();
    if (this.#pending.length >= this.#readyCount * depth / 2) this.#noteDemand();
    queue.submit(slot, name, position, target.length);
    if (++this.#batchedCount === 1) setImmediate(() => this.#endBatch());
    else if (this.#batchedCount % batchCount === 0) queue.wake();
    return new Promise((resolve) => this.#pending.push({ slot, target, resolve }));
  }

  /** Ends the threads and abandons their reads. New demand starts others, with a new queue. */
  stop(): void {
    clearInterval(this.#idleTimer);
    this.#queue?.close();
    this.#queue = undefined;
    this.#startedCount = this.#readyCount = 0;
    for (const { slot, resolve } of this.#pending.splice(0)) {
      this.#freeSlots.push(slot);
      resolve(false);
    }
  }

  #endBatch(): void {
    this.#batchedCount = 0;
    this.#queue?.wake();
    this.#collect();
  }

  /** Resolves the completed reads, and waits for the others. */
  #collect(): void {
    const queue = this.#queue;
    if (queue === undefined) return;
    const { completedCount } = queue;
    this.#pending = this.#pending.filter(({ slot, target, resolve }) => {
      if (!queue.isDone(slot)) return true;
      const data = queue.dataOf(slot);
      target.set(data);
      const tookMs = Math.min(queue.durationMsOf(slot), sampleMsMax);
      this.#readMs += sampleWeight * (tookMs - this.#readMs);
      this.#freeSlots.push(slot);
      resolve(data.length === target.length);
      return false;
    });
    if (this.#pending.length === 0) return;
    this.#waiting ??= queue.completion(completedCount).then(() => {
      this.#waiting = undefined;
      this.#collect();
    });
  }

  #noteDemand(): void {
    const { demandCount, threadCountMax } = this.#options;
    if (this.#demandCount++ === 0) this.#demandSinceMs = performance.now();
    if (this.#demandCount < demandCount) return;
    this.#demandCount = 0;
    if (performance.now() - this.#demandSinceMs > demandMs) return;
    const count = this.#startedCount;
    const isUseful = count === 0 || (this.#readyCount > 0 && this.#readMs < fastReadMsMax);
    if (isUseful && count < threadCountMax) this.#startThread();
  }

  #startThread(): void {
    const { entry, descriptorCount } = this.#options;
    if (entry.protocol === "file:") {
      const path = fileURLToPath(entry);
      this.#isDisabled = Deno.permissions.querySync({ name: "read", path }).state !== "granted";
      if (this.#isDisabled || !hasRoomForThread(path)) return;
    }
    const queue = this.#queue ??= this.#openQueue();
    const worker = new Worker(entry, { type: "module", name: "reader" });
    this.#startedCount++;
    worker.onmessage = () => {
      if (queue === this.#queue) this.#readyCount++;
    };
    worker.onerror = (event) => {
      // The runtime's pool serves all reads from now on.
      event.preventDefault();
      this.#isDisabled = true;
      this.stop();
    };
    const descriptorCountMax = descriptorCount - runtimeDescriptorCount;
    worker.postMessage({ memory: queue.memory, descriptorCountMax } satisfies ReaderSetup);
  }

  #openQueue(): ReadQueue {
    const { idleMs, demandCount } = this.#options;
    this.#recentCount = 0;
    this.#idleTimer = setInterval(() => {
      // On a busy machine, a thread's start can take longer than the period.
      if (this.#readyCount === 0) return;
      if (this.#recentCount < demandCount && this.#pending.length === 0) this.stop();
      this.#recentCount = 0;
    }, idleMs);
    return new ReadQueue();
  }
}
