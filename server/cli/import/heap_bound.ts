/**
 * Bounds the garbage of an import. Batches outlive the young generation, and V8 tolerates more dead
 * ones the longer a process runs.
 *
 * @module
 */
import { getHeapStatistics } from "node:v8";
import { ownHeap } from "../../admission/garbage_bound.ts";

const growthBytesMax = 32 * 1_048_576;

/** Returns a function that starts a collection if the heap has grown enough since the last one. */
export function heapBound(): () => void {
  let liveBytes = Infinity;
  return () => {
    const { used_heap_size: used, external_memory: external } = getHeapStatistics();
    liveBytes = Math.min(liveBytes, used + external);
    if (used + external < liveBytes + growthBytesMax) return;
    ownHeap.startCollection();
    liveBytes = used + external;
  };
}
