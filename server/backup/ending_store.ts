/**
 * A store for somebody who may have to stop at any moment, whatever the store does.
 *
 * @module
 */
import type { ObjectStore } from "../../storage/mod.ts";

/** Returns a store whose calls reject once `signal` is aborted. What was sent may still have its effect. */
export function endingStore(store: ObjectStore, signal: AbortSignal): ObjectStore {
  return storeWithin(store, (call) => unlessAborted(signal, call));
}

/** Returns a store whose calls are made by a function, which may add something before and after. */
export function storeWithin(
  store: ObjectStore,
  make: <Result>(call: () => Promise<Result>) => Promise<Result>,
): ObjectStore {
  return {
    put: (name, bytes) => make(() => store.put(name, bytes)),
    get: (name) => make(() => store.get(name)),
    list: (prefix, options) => make(() => store.list(prefix, options)),
    delete: (name) => make(() => store.delete(name)),
    get remarks() {
      return store.remarks;
    },
    get answeredAtMs() {
      return store.answeredAtMs;
    },
  };
}

/** Waits for a call, but no longer than until the signal. Rejects with its reason then. */
export async function unlessAborted<Result>(
  signal: AbortSignal,
  call: () => Promise<Result>,
): Promise<Result> {
  signal.throwIfAborted();
  const aborted = Promise.withResolvers<never>();
  const end = () => aborted.reject(signal.reason);
  signal.addEventListener("abort", end);
  try {
    return await Promise.race([call(), aborted.promise]);
  } finally {
    signal.removeEventListener("abort", end);
  }
}
