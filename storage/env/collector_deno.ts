/**
 * Runs the garbage collector on demand.
 *
 * V8 schedules its collections by the size of the heap, so a thread that allocates large buffers can pile up a
 * hundred megabytes of dead ones. The allocator keeps that peak, separately for each thread.
 *
 * @module
 */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

const checkStepBytes = 4 * 1_048_576;

/** Called as this thread reads files, because one long scan can fill the memory before any timer runs. */
export const garbageChecks: Set<() => void> = new Set();
let uncheckedBytes = 0;
let collect: (() => void) | undefined;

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
  collect?.();
  return collect !== undefined;
}
