/**
 * A view of an archive that reads the copy of a small object whose original is missing or unreadable
 * (`metadata_copies.ts`).
 *
 * Restores and takeovers use it, because the archiver that would repair the original may be gone. Routine polls do not,
 * since it doubles their requests. Neither do repairs and verifications, which must see the damage.
 *
 * @module
 */
import { readCopyState } from "./metadata_copies.ts";
import {
  copyName,
  decodeMetadata,
  isCopied,
  isMetadataObject,
  originalName,
} from "./metadata_object.ts";
import {
  ArchiveError,
  corrupt,
  type ListOptions,
  type ObjectStore,
  type StoredObject,
  wrapStore,
} from "./object_store.ts";
import { isUnreadable } from "./timeline.ts";

/** Wrapping one of these again would only repeat its requests. */
const views = new WeakSet<ObjectStore>();

/** Returns the view. Writes and deletions reach the store unchanged. @param store Not a view with a pending log. */
export function readingCopies(store: ObjectStore): ObjectStore {
  if (views.has(store)) return store;
  const view = wrapStore(store, (call) => call());
  view.copy = store.copy?.bind(store);
  view.get = (name) => isCopied(name) ? readEither(store, name) : store.get(name);
  view.list = (prefix, options) => listEither(store, prefix, options);
  views.add(view);
  return view;
}

async function readEither(store: ObjectStore, name: string): Promise<Uint8Array | undefined> {
  // At once, because writes wait for the first check for a promotion record, which is usually absent.
  const [original, copy] = await Promise.all([
    readIntact(store, name),
    readCopyState(store, copyName(name)).catch(ifRefused("missing" as const)),
  ]);
  if (original instanceof Uint8Array) return original;
  if (copy instanceof Uint8Array) {
    if (original?.code === "object_damaged") {
      store.observer?.onDamage({ name, reason: original.message });
    }
    return copy;
  }
  if (original !== undefined) return await store.get(name);
  if (copy === "missing") return undefined;
  throw corrupt(name, "it is missing, and its copy is unreadable");
}

async function readIntact(
  store: ObjectStore,
  name: string,
): Promise<Uint8Array | ArchiveError | undefined> {
  try {
    const bytes = await store.get(name);
    if (bytes !== undefined && isMetadataObject(name)) decodeMetadata(name, bytes);
    return bytes;
  } catch (error) {
    if (isUnreadable(error)) return error;
    throw error;
  }
}

async function listEither(
  store: ObjectStore,
  prefix: string,
  options: ListOptions = {},
): Promise<readonly StoredObject[]> {
  if (/^standby\/|\/(?:log|backup)\//.test(prefix)) return await store.list(prefix, options);
  const [objects, copies] = await Promise.all([
    store.list(prefix, options),
    store.list(copyName(prefix)).catch(ifRefused([])),
  ]);
  const names = new Set(objects.map(({ name }) => name));
  const lost = copies.map((copy) => ({ ...copy, name: originalName(copy.name) }))
    .filter(({ name }) => isCopied(name) && !names.has(name) && name > (options.after ?? ""));
  if (lost.length === 0) return objects;
  return objects.concat(lost).sort((left, right) => left.name < right.name ? -1 : 1);
}

/** A policy that names single folders may leave out the copies. */
function ifRefused<Result>(result: Result): (error: unknown) => Result {
  return (error) => {
    if (error instanceof ArchiveError && error.code === "store_refused") return result;
    throw error;
  };
}
