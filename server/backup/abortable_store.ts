/**
 * A store for somebody who may have to stop at any moment, whatever the store does.
 *
 * @module
 */
import type { ObjectStore } from "../../storage/mod.ts";
import { unlessAborted } from "../../sharding/backup/mod.ts";

/** Returns a store whose calls reject once `signal` is aborted. What was sent may still have its effect. */
export function abortableStore(store: ObjectStore, signal: AbortSignal): ObjectStore {
  return wrapStore(store, (call) => unlessAborted(signal, call));
}

/** Returns a store whose calls are made by a function, which may add something before and after. */
export function wrapStore(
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
    get respondedAtMs() {
      return store.respondedAtMs;
    },
  };
}
