/**
 * Lets many listeners share one registration on a signal. Adding one to the signal itself takes time in proportion
 * to their number.
 *
 * @module
 */

interface Registration {
  readonly listeners: Set<(reason: unknown) => void>;
  readonly dispatch: () => void;
}

const registrations = new WeakMap<AbortSignal, Registration>();

/** Calls a listener when a signal aborts, or at once if it has. Returns a function that removes the listener. */
export function onAbort(
  signal: AbortSignal | undefined,
  listener: (reason: unknown) => void,
): () => void {
  if (signal?.aborted) listener(signal.reason);
  else if (signal) addAbortListener(signal, listener);
  return () => signal && removeAbortListener(signal, listener);
}

/** As `addEventListener`. Listeners are called in the order in which they were added. */
export function addAbortListener(signal: AbortSignal, listener: (reason: unknown) => void): void {
  const known = registrations.get(signal);
  if (known) return void known.listeners.add(listener);
  const listeners = new Set([listener]);
  const dispatch = () => listeners.forEach((one) => one(signal.reason));
  registrations.set(signal, { listeners, dispatch });
  signal.addEventListener("abort", dispatch);
}

/** As `removeEventListener`. */
export function removeAbortListener(
  signal: AbortSignal,
  listener: (reason: unknown) => void,
): void {
  const known = registrations.get(signal);
  if (!known?.listeners.delete(listener) || known.listeners.size > 0) return;
  // A listener keeps a signal from `AbortSignal.timeout()` or `any()` in memory.
  registrations.delete(signal);
  signal.removeEventListener("abort", known.dispatch);
}
