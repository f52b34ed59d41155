/**
 * Runs the garbage collector, and trims the allocator, on demand.
 *
 * V8 schedules its collections by the size of the heap, so a thread that allocates large buffers can pile up a
 * hundred megabytes of dead ones. The allocator keeps that peak, separately for each thread.
 *
 * @module
 */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { hasRoomForThread } from "./descriptors_deno.ts";

const checkStepBytes = 4 * 1_048_576;

/** Called as this thread transfers data, because one long scan or a burst of writes can fill the memory before any timer runs. */
export const garbageChecks: Set<() => void> = new Set();
let uncheckedBytes = 0;
let recoveredAtMs = 0;
/** Present with `--v8-flags=--expose-gc`. Setting that flag later gives a substitute that takes much longer. */
const { gc } = globalThis as {
  gc?: (options?: { readonly type: "minor" | "major"; readonly flavor?: "last-resort" }) => void;
};
let collect: (() => void) | undefined = gc && (() => {
  gc();
  // A helper thread frees the buffers. The next collection waits for it.
  gc({ type: "minor" });
});

/** Counts a buffer that may soon be garbage. */
export function countBuffer(sizeBytes: number): void {
  if ((uncheckedBytes += sizeBytes) < checkStepBytes) return;
  uncheckedBytes = 0;
  for (const check of garbageChecks) check();
}

/** Blocks this thread for a full collection. Returns false if the runtime does not offer one. */
export function collectGarbage(): boolean {
  if (collect === undefined) {
    setFlagsFromString("--expose-gc");
    collect = runInNewContext("globalThis.gc");
  }
  const startMs = performance.now();
  collect?.();
  const endMs = performance.now();
  recoveredAtMs = endMs + (endMs - startMs) / 2;
  return collect !== undefined;
}

/** Frees the short-lived buffers, in a small fraction of the time of a full collection. Needs `--expose-gc`. */
export function collectYoungGarbage(): void {
  gc?.({ type: "minor" });
  // Waits for the helper thread.
  gc?.({ type: "minor" });
}

/**
 * Blocks this thread to compact its heap and return the free pages, including those of the young generation, which
 * other collections keep. Needs `--expose-gc`.
 */
export function shrinkHeap(): void {
  gc?.({ type: "major", flavor: "last-resort" });
}

/** True after a collection has blocked this thread, for half as long as it took. */
export function hasJustCollected(): boolean {
  if (recoveredAtMs > 0 && performance.now() >= recoveredAtMs) recoveredAtMs = 0;
  return recoveredAtMs > 0;
}

/**
 * Has the allocator return its free pages soon. The runtime calls `malloc_trim` whenever a worker exits, and offers
 * no other way without further permissions.
 *
 * @param readablePath Is opened to test for the file descriptors that a thread needs.
 */
export function trimAllocator(readablePath: string): void {
  if (Deno.build.os !== "linux" || !hasRoomForThread(readablePath)) return;
  const worker = new Worker("data:text/javascript,close()", { type: "module", name: "trim" });
  worker.onerror = (event) => event.preventDefault();
}
