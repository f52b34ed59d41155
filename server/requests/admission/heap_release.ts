/**
 * Makes an HTTP worker give up its heap's garbage and free pages when the process is near its limit.
 *
 * `garbage_bound.ts` collects after growth. A worker that has finished its requests does not grow, and would keep their
 * buffers and its enlarged young generation while another thread needs the memory. A worker's heap is small, and
 * pausing it delays no heartbeat.
 *
 * @module
 */
import { type Clock, shrinkHeap } from "../../../storage/env/mod.ts";
import { type MemoryPlan, reservedBytesMax } from "../../config/memory_plan.ts";

/** A smaller gain is not worth a pause. */
const excessBytesMin = 6 * 1_048_576;
/** The time between two pauses, as a multiple of the last. */
const restRatio = 8;
/** A response may still be sent for this long after its request has ended. */
const lingerMs = 2_000;

/** The heap of a thread. */
export interface ShrinkableHeap {
  usage(): Pick<Deno.MemoryUsage, "rss" | "heapTotal" | "external">;
  shrink(): void;
}

const ownHeap: ShrinkableHeap = { usage: () => Deno.memoryUsage(), shrink: shrinkHeap };

/**
 * Shrinks the heap, and returns a function that does so again when that is due. Its argument tells whether the thread
 * has served a request since the last call.
 *
 * @param work What running requests have reserved on all threads. It is about to become resident.
 */
export function heapRelease(
  clock: Pick<Clock, "monotonicMs">,
  { memory, work }: {
    readonly memory: { readonly plan: MemoryPlan };
    readonly work: { readonly usedBytes: number };
  },
  heap: ShrinkableHeap = ownHeap,
): (hasServed: boolean) => void {
  heap.shrink();
  const { heapTotal: idleHeapBytes, external: idleBufferBytes } = heap.usage();
  let servedAtMs = -Infinity;
  let shrunkAtMs = -Infinity;
  let restEndMs = -Infinity;
  return (hasServed) => {
    const nowMs = clock.monotonicMs();
    if (hasServed) servedAtMs = nowMs;
    if (nowMs < restEndMs || shrunkAtMs >= servedAtMs + lingerMs) return;
    const { rss, heapTotal, external } = heap.usage();
    if (rss + Math.min(work.usedBytes, reservedBytesMax) < memory.plan.resident.block) return;
    if (heapTotal - idleHeapBytes + external - idleBufferBytes < excessBytesMin) return;
    heap.shrink();
    shrunkAtMs = nowMs;
    restEndMs = nowMs + (1 + restRatio) * (clock.monotonicMs() - nowMs);
  };
}
