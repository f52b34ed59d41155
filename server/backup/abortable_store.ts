/**
 * Wrappers that add cancellation, a time limit or lazy opening to an object store.
 *
 * A call to a store can hang indefinitely, as on a lost NFS mount, and cannot be cancelled. The wrappers only stop
 * waiting for it, so a put or a delete that they have rejected may still take effect.
 *
 * @module
 */
import { type Clock, withTimeLimit } from "../../storage/env/mod.ts";
import { ArchiveError, type ObjectStore, wrapStore } from "../../storage/mod.ts";
import { unlessAborted } from "../../sharding/backup/mod.ts";

/** An archive that was opened by its URL. */
export interface OpenedArchive {
  readonly store: ObjectStore;
  /** The URL in its normal form, without a timeline or parameters. */
  readonly target?: string;
  /** The URL with the parameters that another cluster needs to open it. */
  readonly url?: string;
  /** The timeline, if the URL names one. */
  readonly past?: string;
  /** Set if `store` shows an earlier time: the same with the later metadata, for revocations. */
  readonly withLaterMetadata?: ObjectStore;
}

/** @param asOfMicros Opens a versioned bucket for reading, as it was at that time. @throws {ArchiveError} */
export type OpenArchive = (url: string, asOfMicros?: number) => Promise<OpenedArchive>;

/** Returns a store whose calls reject once `signal` is aborted. */
export function abortableStore(store: ObjectStore, signal: AbortSignal): ObjectStore {
  return wrapStore(store, (call) => unlessAborted(signal, call));
}

/** Returns a store whose calls fail with `store_unavailable` after a time. The default is too short for large objects. */
export function withCallTimeout(store: ObjectStore, clock: Clock, limitMs = 10_000): ObjectStore {
  const message = `The archive has not responded for ${limitMs / 1_000} s`;
  const failure = (): ArchiveError => new ArchiveError("store_unavailable", message);
  return wrapStore(store, (call) => withTimeLimit(call(), { clock, limitMs, failure }));
}

/** Returns a store that is opened by its first call. A failure to open it fails that call, and the next one retries. */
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

/** Returns the {@linkcode lazyStore} of an archive's URL. */
export function storeAt(url: string, open: OpenArchive | undefined): ObjectStore {
  return lazyStore(async () => {
    if (open !== undefined) return (await open(url)).store;
    throw new ArchiveError("store_refused", "This node cannot open archives");
  });
}
