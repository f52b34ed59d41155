/**
 * Bounds the dead buffers of a thread once the process is large.
 *
 * The buffers of a request that waits for admission or replication outlive the young generation. Under load V8 lets
 * them grow to several times the live size in every thread, and the allocator keeps that peak. Deno applies V8's
 * heap flags only at startup, so they would not reach an embedded server or a saved command line.
 *
 * @module
 */
import { getHeapStatistics } from "node:v8";
import { type Clock, collectGarbage, collectYoungGarbage } from "../../storage/env/mod.ts";
import { memoryPlan } from "./memory_plan.ts";

const mebibyte = 1_048_576;
/** Reading the resident size takes system calls, so a small process does it less often. */
const smallCheckMs = 500;
/** Marking takes time in proportion to the heap, so the pause between collections does too. */
const restMsPerHeapByte = 4 / mebibyte;
/** The objects of many shards make the heap large, and V8 would let it grow to four times that. */
const heapGrowthBytesMin = 96 * mebibyte;
const heapGrowthFraction = 0.5;
/** Exceeds the allocation limit of a heap of several hundred megabytes. */
const ballastBytes = 1_024 * mebibyte;

/** From this part of a small limit, a thread blocks to collect. */
const blockingRatio = 0.6;
/** A blocking collection is costly. Below this part of a small limit, it waits for twice the growth. */
const urgentRatio = 0.8;
/** Part of the allowed growth that may survive a collection of the young generation. */
const survivingRatioMax = 0.9;

/** Returns the interval at which a thread should check its bound. */
export function garbageCheckMs(memoryLimitBytes: number): number {
  return memoryPlan(memoryLimitBytes).isSmall ? 20 : 100;
}

/** When a thread collects. */
export interface GarbageLimits {
  /** A smaller process saves the CPU time instead. */
  readonly residentBytesMin: number;
  /** Growth of buffers since the last collection. */
  readonly growthBytesMax: number;
  /** A small limit of the process lowers the others, so that it collects before it has to throttle. */
  readonly memoryLimitBytes?: number;
}

/** Limits by kind of thread. A data thread has a larger heap to mark, and more memory to spare if it runs alone. */
export const garbageLimits: Readonly<Record<"alone" | "data" | "http", GarbageLimits>> = {
  alone: { residentBytesMin: 480 * mebibyte, growthBytesMax: 56 * mebibyte },
  data: { residentBytesMin: 352 * mebibyte, growthBytesMax: 40 * mebibyte },
  http: { residentBytesMin: 352 * mebibyte, growthBytesMax: 8 * mebibyte },
};

/** The heap of a thread. */
export interface Heap {
  usage(): Pick<Deno.MemoryUsage, "rss" | "heapUsed" | "external">;
  /** @param isUrgent Blocks the thread until the collection is complete. */
  startCollection(isUrgent?: boolean): void;
  collectYoung?(): void;
}

/** The heap of this thread. */
export const ownHeap: Heap = {
  usage: () => Deno.memoryUsage(),
  collectYoung: collectYoungGarbage,
  // `gc()` would block the thread for the whole collection. A large allocation starts incremental marking instead,
  // and never becomes resident because it is released untouched.
  startCollection(isUrgent) {
    if (isUrgent === true && collectGarbage()) return;
    try {
      new ArrayBuffer(Math.min(ballastBytes, getHeapStatistics().heap_size_limit / 4)).transfer(0);
    } catch (error) {
      // The address space is limited. V8 has collected before it gave up.
      if (!(error instanceof RangeError)) throw error;
    }
  },
};

/** Returns a function that starts a collection if the limits are exceeded. */
export function garbageBound(
  clock: Pick<Clock, "monotonicMs">,
  { memoryLimitBytes = Infinity, ...limits }: GarbageLimits,
  heap: Heap = ownHeap,
): () => void {
  const residentBytesMin = Math.min(limits.residentBytesMin, memoryLimitBytes / 2);
  const growthBytesMax = Math.min(limits.growthBytesMax, memoryLimitBytes / 16);
  const heapGrowthBytes = Math.min(heapGrowthBytesMin, memoryLimitBytes / 16);
  const { isSmall } = memoryPlan(memoryLimitBytes);
  let liveBytes = 0;
  let liveHeapBytes = Infinity;
  let restEndMs = -Infinity;
  let checkAtMs = -Infinity;
  /** Returns the growth of buffers and of objects, as parts of their limits. */
  const growthOf = (usage: Pick<Deno.MemoryUsage, "heapUsed" | "external">): [number, number] => [
    (usage.external - liveBytes) / growthBytesMax,
    (usage.heapUsed - liveHeapBytes) /
    Math.max(heapGrowthBytes, heapGrowthFraction * liveHeapBytes),
  ];
  return () => {
    const nowMs = clock.monotonicMs();
    if (nowMs < checkAtMs) return;
    const { rss, heapUsed, external } = heap.usage();
    // A collection frees its buffers some time after it starts.
    liveBytes = Math.min(liveBytes, external);
    liveHeapBytes = Math.min(liveHeapBytes, heapUsed);
    if (rss < residentBytesMin) {
      checkAtMs = isSmall ? nowMs : nowMs + smallCheckMs;
      return;
    }
    const [buffers, objects] = growthOf({ heapUsed, external });
    // Incremental marking would finish too late.
    if (isSmall && rss >= blockingRatio * memoryLimitBytes) {
      const growthMax = rss < urgentRatio * memoryLimitBytes ? 2 : 1;
      if (buffers + objects < growthMax) return;
      // Frequent full collections would delay the exchanges with peers until they time out.
      heap.collectYoung?.();
      const [oldBuffers, oldObjects] = growthOf(heap.usage());
      if (oldBuffers + oldObjects < survivingRatioMax * growthMax) return;
      heap.startCollection(true);
      ({ external: liveBytes, heapUsed: liveHeapBytes } = heap.usage());
      return;
    }
    if (Math.max(buffers, objects) < 1 || nowMs < restEndMs) return;
    heap.startCollection();
    liveBytes = external;
    liveHeapBytes = heapUsed;
    restEndMs = nowMs + restMsPerHeapByte * heapUsed;
  };
}
