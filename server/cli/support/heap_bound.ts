/**
 * Bounds the garbage of an import or a replay. Their buffers outlive the young generation, and V8 tolerates more dead
 * ones the longer a process runs.
 *
 * @module
 */
import { getHeapStatistics } from "node:v8";
import { collectGarbage } from "../../../storage/env/mod.ts";

const growthBytesMax = 48 * 1_048_576;

/** Returns a function that collects garbage if the heap has grown enough since it last did. */
export function heapBound(): () => void {
  let liveBytes = Infinity;
  return () => {
    const sizeBytes = heapSizeBytes();
    liveBytes = Math.min(liveBytes, sizeBytes);
    if (sizeBytes < liveBytes + growthBytesMax) return;
    // It blocks, because a fast source outruns incremental marking.
    collectGarbage();
    liveBytes = heapSizeBytes();
  };
}

function heapSizeBytes(): number {
  const { used_heap_size: used, external_memory: external } = getHeapStatistics();
  return used + external;
}
