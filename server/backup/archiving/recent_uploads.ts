/**
 * Remembers an archiver's latest uploads, which a stale listing may omit. With them, an object that is absent from a
 * listing is known to be lost at once, instead of after a minute.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { type ObjectStore, type StoredObject, wrapStore } from "../../../storage/mod.ts";
import { staleListingMsMax } from "./coverage.ts";

/** Two views of one store. */
export interface UploadViews {
  /** Remembers its uploads. */
  readonly store: ObjectStore;
  /** Lists each of those uploads that still exists. */
  readonly consistentStore: ObjectStore;
  /** The monotonic time since which uploads are remembered. */
  readonly consistentSinceMs: number;
}

/** Returns the views of a store. */
export function withRecentUploads(inner: ObjectStore, clock: Clock): UploadViews {
  /** Oldest first. */
  const uploads = new Map<string, StoredObject & { readonly atMs: number }>();
  const removeOld = (): void => {
    for (const { name, atMs } of uploads.values()) {
      if (clock.monotonicMs() - atMs <= staleListingMsMax) return;
      uploads.delete(name);
    }
  };
  const store = wrapStore(inner, (call) => call());
  store.put = async (name, bytes): Promise<void> => {
    await inner.put(name, bytes);
    removeOld();
    uploads.delete(name);
    uploads.set(name, { name, sizeBytes: bytes.length, atMs: clock.monotonicMs() });
  };
  const consistentStore = wrapStore(store, (call) => call());
  consistentStore.list = async (prefix, options): Promise<readonly StoredObject[]> => {
    removeOld();
    const recent = [...uploads.values()]
      .filter(({ name }) => name.startsWith(prefix) && name > (options?.after ?? ""));
    const listed = await inner.list(prefix, options);
    const names = new Set(listed.map(({ name }) => name));
    const omitted: StoredObject[] = [];
    for (const { name, sizeBytes } of recent.filter(({ name }) => !names.has(name))) {
      if (await inner.get(name) !== undefined) omitted.push({ name, sizeBytes });
    }
    if (omitted.length === 0) return listed;
    return [...listed, ...omitted].sort((left, right) => left.name < right.name ? -1 : 1);
  };
  return { store, consistentStore, consistentSinceMs: clock.monotonicMs() };
}
