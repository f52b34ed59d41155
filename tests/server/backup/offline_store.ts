/**
 * A store of which some objects are in cold storage.
 *
 * @module
 */
import { ArchiveError, type ObjectStore, wrapStore } from "../../../storage/mod.ts";

/** Returns a view that refuses to read the matching objects, and records the attempts. */
export function withOffline(
  store: ObjectStore,
  pattern: RegExp,
): ObjectStore & { readonly refused: string[] } {
  const refused: string[] = [];
  const get = async (name: string): Promise<Uint8Array | undefined> => {
    const bytes = await store.get(name);
    if (bytes === undefined || !pattern.test(name)) return bytes;
    refused.push(name);
    throw new ArchiveError("store_refused", `Cannot read ${name}`, { isObjectOffline: true });
  };
  return { ...wrapStore(store, (call) => call()), get, refused };
}
