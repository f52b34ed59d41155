/**
 * Bounds the dead buffers of a thread once the process is large, and returns freed memory to the system.
 *
 * The buffers of a request that waits for admission or replication outlive the young generation. Under load V8 lets
 * them grow to several times the live size in every thread, and the allocator keeps that peak. Deno applies V8's
 * heap flags only at startup, so they would not reach an embedded server or a saved command line.
 *
 * @module
 */
import { getHeapStatistics } from "node:v8";
import { type Clock, collectGarbage, collectYoungGarbage } from "../../../storage/env/mod.ts";
import { type MemoryPlan, reservedBytesMax } from "../../config/memory_plan.ts";

const mebibyte = 1_048_576;
/** Reading the resident size takes system calls, so a process far from its limit does it less often. */
const idleCheckMsMax = 500;
/** The fastest growth that checks must keep up with. */
const growthBytesPerMs = 4 * mebibyte;
/** The pause between trims doubles while the process does not grow. */
const trimPauseMs = { min: 1_000, max: 60_000 };
/** Marking takes time in proportion to the heap, so the pause between collections does too. */
const restMsPerHeapByte = 4 / mebibyte;
/** The objects of many shards make the heap large, and V8 would let it grow to four times that. */
const heapGrowthBytesMin = 96 * mebibyte;
const heapGrowthFraction = 0.5;
/** Exceeds the allocation limit of a heap of several hundred megabytes. */
const ballastBytes = 1_024 * mebibyte;

/** Part of the allowed growth that may survive a collection of the young generation. */
const survivingRatioMax = 0.9;

/** When a thread collects. */
export interface GarbageLimits {
  /** A smaller process saves the CPU time instead. */
  readonly residentBytesMin: number;
  /** Growth of buffers since the last collection. */
  readonly growthBytesMax: number;
  /** The part of the usual growth that is allowed just below the limit; a half by default. */
  readonly lastRatio?: number;
}

/** Limits by kind of thread. A data thread has a larger heap to mark, and more memory to spare if it runs alone. */
export const garbageLimits: Readonly<Record<"alone" | "data" | "http", GarbageLimits>> = {
  alone: { residentBytesMin: 480 * mebibyte, growthBytesMax: 56 * mebibyte },
  data: { residentBytesMin: 352 * mebibyte, growthBytesMax: 40 * mebibyte },
  http: { residentBytesMin: 352 * mebibyte, growthBytesMax: 8 * mebibyte, lastRatio: 0.25 },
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

/**
 * Returns a heap whose resident size includes what running requests have reserved, on any thread. So garbage is
 * collected before the largest request allocates its memory, which is faster than a collection.
 */
export function withReserved(work: { readonly usedBytes: number }, heap: Heap = ownHeap): Heap {
  return {
    ...heap,
    usage() {
      const { rss, heapUsed, external } = heap.usage();
      return { rss: rss + Math.min(work.usedBytes, reservedBytesMax), heapUsed, external };
    },
  };
}

/** Returns a function that starts a collection if the limits, or those of the current plan, are exceeded. */
export function garbageBound(
  clock: Pick<Clock, "monotonicMs">,
  { memory, ...limits }: GarbageLimits & { readonly memory: { readonly plan: MemoryPlan } },
  heap: Heap = ownHeap,
): () => void {
  let liveBytes = 0;
  let liveHeapBytes = Infinity;
  let restEndMs = -Infinity;
  let checkAtMs = -Infinity;
  /** Returns the growth of buffers and of objects, as parts of their limits. */
  const growthOf = (usage: Pick<Deno.MemoryUsage, "heapUsed" | "external">): [number, number] => [
    (usage.external - liveBytes) / Math.min(limits.growthBytesMax, memory.plan.garbageBytes),
    (usage.heapUsed - liveHeapBytes) /
    Math.max(
      Math.min(heapGrowthBytesMin, memory.plan.garbageBytes),
      heapGrowthFraction * liveHeapBytes,
    ),
  ];
  return () => {
    const nowMs = clock.monotonicMs();
    if (nowMs < checkAtMs) return;
    const { rss, heapUsed, external } = heap.usage();
    // A collection frees its buffers some time after it starts.
    liveBytes = Math.min(liveBytes, external);
    liveHeapBytes = Math.min(liveHeapBytes, heapUsed);
    const { collect, throttle, block, open } = memory.plan.resident;
    if (rss < Math.min(limits.residentBytesMin, collect)) {
      checkAtMs = nowMs + Math.min(idleCheckMsMax, (collect - rss) / growthBytesPerMs);
      return;
    }
    const [buffers, objects] = growthOf({ heapUsed, external });
    // Incremental marking would finish too late. A blocking collection of a large heap can delay heartbeats.
    if (rss >= block) {
      const growthMax = rss < open ? 1 : limits.lastRatio ?? 0.5;
      if (buffers + objects < growthMax) return;
      // Frequent full collections would delay the exchanges with peers until they time out.
      heap.collectYoung?.();
      const [oldBuffers, oldObjects] = growthOf(heap.usage());
      if (oldBuffers + oldObjects < survivingRatioMax * growthMax) return;
      heap.startCollection(true);
      ({ external: liveBytes, heapUsed: liveHeapBytes } = heap.usage());
      return;
    }
    // Collecting earlier near the limit keeps the process below the size at which collections block.
    const growth = rss < throttle ? Math.max(buffers, objects) : 2 * (buffers + objects);
    if (growth < 1 || nowMs < restEndMs) return;
    heap.startCollection();
    liveBytes = external;
    liveHeapBytes = heapUsed;
    restEndMs = nowMs + restMsPerHeapByte * heapUsed;
  };
}

/** Returns a function that trims the allocator near the limit, which otherwise keeps the peak of every thread. */
export function memoryTrim(
  clock: Pick<Clock, "monotonicMs">,
  memory: { readonly plan: MemoryPlan; readonly isExhausted?: boolean },
  { heap = ownHeap, trim }: { readonly heap?: Heap; trim(): void },
): () => void {
  let lowestBytes = 0;
  let trimmedAtMs = -Infinity;
  let pauseMs = trimPauseMs.min;
  return () => {
    const nowMs = clock.monotonicMs();
    const { rss } = heap.usage();
    lowestBytes = Math.min(lowestBytes, rss);
    if (rss < memory.plan.resident.reclaim) return;
    // A node that starts no requests does not grow, while the memory of those that end becomes garbage.
    const isStopped = memory.isExhausted === true;
    const isUrgent = isStopped ||
      rss >= Math.min(lowestBytes + memory.plan.garbageBytes, memory.plan.resident.displace);
    if (nowMs - trimmedAtMs < (isUrgent ? trimPauseMs.min : pauseMs)) return;
    pauseMs = isUrgent ? trimPauseMs.min : Math.min(2 * pauseMs, trimPauseMs.max);
    lowestBytes = rss;
    trimmedAtMs = nowMs;
    // During growth, `garbageBound` collects.
    if (isStopped || pauseMs > 2 * trimPauseMs.min) heap.startCollection(true);
    trim();
  };
}
