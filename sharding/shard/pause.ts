/**
 * Waiting that ends at once when the work is to stop.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";

/** Resolves after a time, or as soon as the signal is aborted. */
export async function pause(
  delayMs: number,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<void> {
  if (signal.aborted) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  const stop = () => resolve();
  const timer = clock.setTimer(delayMs, stop);
  signal.addEventListener("abort", stop, { once: true });
  await promise;
  timer.cancel();
  signal.removeEventListener("abort", stop);
}
