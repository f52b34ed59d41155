/**
 * Waiting that ends at once when the work is to stop.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";

/** Resolves after a time, or as soon as the signal is aborted. */
export async function pause(
  delayMs: number,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<void> {
  if (signal.aborted) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  const timer = clock.setTimer(delayMs, resolve);
  await untilStopped(promise, signal);
  timer.cancel();
}

/** Waits for work, but no longer than until the signal is aborted. Then it resolves with undefined. */
export async function untilStopped<Answer>(
  work: Promise<Answer>,
  signal: AbortSignal,
): Promise<Answer | undefined> {
  const { promise, resolve } = Promise.withResolvers<undefined>();
  const stop = () => resolve(undefined);
  if (signal.aborted) stop();
  signal.addEventListener("abort", stop, { once: true });
  try {
    return await Promise.race([work, promise]);
  } finally {
    signal.removeEventListener("abort", stop);
  }
}

/** Waits for a call, but no longer than until the signal. Rejects with its reason then. */
export async function unlessAborted<Result>(
  signal: AbortSignal,
  call: () => Promise<Result>,
): Promise<Result> {
  signal.throwIfAborted();
  const done = await untilStopped(call().then((result) => ({ result })), signal);
  if (done === undefined) throw signal.reason;
  return done.result;
}
