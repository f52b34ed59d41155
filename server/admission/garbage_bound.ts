/**
 * Bounds the garbage of an overloaded HTTP worker.
 *
 * A queued request outlives the young generation, and so does all that it later refers to. V8 lets some 70 MiB of
 * that gather in each thread. A worker has a small heap and sends no heartbeats, so it can afford to collect sooner.
 *
 * @module
 */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type { Clock } from "../../storage/env/mod.ts";

const garbageBytesMax = 16 * 1_048_576;
/** Pause after a collection, as a multiple of its duration. */
const restFactor = 30;

/** The heap of a thread. */
export interface Heap {
  sizeBytes(): number;
  collect(): void;
}

let collector: (() => void) | undefined;

const ownHeap: Heap = {
  sizeBytes() {
    const { heapUsed, external } = Deno.memoryUsage();
    return heapUsed + external;
  },
  collect() {
    if (collector === undefined) {
      setFlagsFromString("--expose-gc");
      collector = runInNewContext("globalThis.gc ?? (() => {})");
    }
    collector?.();
  },
};

/** Returns a function that collects garbage if the heap has grown enough since it last did. */
export function garbageBound(clock: Pick<Clock, "monotonicMs">, heap: Heap = ownHeap): () => void {
  let liveBytes = 0;
  let restEndMs = -Infinity;
  return () => {
    const startMs = clock.monotonicMs();
    const sizeBytes = heap.sizeBytes();
    // Buffers are freed shortly after a collection.
    liveBytes = Math.min(liveBytes, sizeBytes);
    if (startMs < restEndMs || sizeBytes < liveBytes + garbageBytesMax) return;
    heap.collect();
    liveBytes = heap.sizeBytes();
    restEndMs = startMs + restFactor * (clock.monotonicMs() - startMs);
  };
}
