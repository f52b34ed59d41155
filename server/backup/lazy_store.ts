/**
 * A store that is opened by its first call, so that callers need not treat a failure to open it specially.
 *
 * @module
 */
import type { ObjectStore } from "../../storage/mod.ts";

/** Returns a store that calls `open` until that succeeds. */
export function lazyStore(open: () => Promise<ObjectStore>): ObjectStore {
  let opened: ObjectStore | undefined;
  const store = async (): Promise<ObjectStore> => opened ??= await open();
  return {
    put: async (name, bytes) => await (await store()).put(name, bytes),
    get: async (name) => await (await store()).get(name),
    list: async (prefix, options) => await (await store()).list(prefix, options),
    delete: async (name) => await (await store()).delete(name),
  };
}
