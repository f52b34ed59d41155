/**
 * Limits the reads that only serve a warning. Beyond the limits, or if a read fails, the warning is lost.
 *
 * @module
 */
import type { WorkerContext } from "../../http/context.ts";
import type { Exchange } from "../../middleware/exchange.ts";

const readsPerSecondMax = 200;
const readsMsMax = 1_000;

/** Counts the reads for one kind of warning, in each thread. */
export class ReadAllowance {
  readonly #seconds = new WeakMap<WorkerContext, { readonly endMs: number; count: number }>();

  /** Counts a read. Returns false if the current second has had enough. */
  take({ context }: Exchange): boolean {
    const nowMs = context.clock.monotonicMs();
    let second = this.#seconds.get(context);
    if (second === undefined || nowMs >= second.endMs) {
      this.#seconds.set(context, second = { endMs: nowMs + 1_000, count: 0 });
    }
    return ++second.count <= readsPerSecondMax;
  }
}

/** Returns a deadline that leaves time for the response. */
export function warningDeadlineMs({ context, deadlineMs }: Exchange): number {
  const nowMs = context.clock.monotonicMs();
  return nowMs + Math.min(readsMsMax, (deadlineMs - nowMs) / 2);
}
