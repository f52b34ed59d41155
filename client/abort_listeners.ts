/**
 * Lets many listeners share one registration on a signal. Node warns about more than ten.
 *
 * @module
 */

const listenersBySignal = new WeakMap<AbortSignal, Set<(reason: unknown) => void>>();

/** Calls a listener when a signal aborts, or at once if it has. Returns a function that removes the listener. */
export function onAbort(
  signal: AbortSignal | undefined,
  listener: (reason: unknown) => void,
): () => void {
  if (signal?.aborted) listener(signal.reason);
  if (!signal || signal.aborted) return () => {};
  const listeners = listenersBySignal.get(signal) ?? new Set();
  if (!listenersBySignal.has(signal)) {
    listenersBySignal.set(signal, listeners);
    signal.addEventListener("abort", () => listeners.forEach((one) => one(signal.reason)));
  }
  listeners.add(listener);
  return () => void listeners.delete(listener);
}
