/**
 * Second copies of the small objects of an archive: records, restore points, configuration snapshots and markers.
 *
 * Nothing refers to these objects, so the archive would look complete without one. A copy proves that its original
 * should exist, and lets the archiver write it again. Until then, restores and takeovers read the copy
 * (`reading_copies.ts`).
 *
 * ```
 * copies/<name of the original, with "_/" for "/">   the same bytes
 * ```
 *
 * A copy is written after its original, and deleted before it. All functions throw `ArchiveError`.
 *
 * @module
 */
import {
  copyFolder,
  copyName,
  decodeMetadata,
  isCopied,
  isMetadataObject,
  originalName,
} from "./metadata_object.ts";
import { ignoreArchiveError, type ObjectStore, wrapStore } from "./object_store.ts";
import { isUnreadable } from "./timeline.ts";

/** The content of an object, or why there is none. */
export type CopyState = Uint8Array | "missing" | "unreadable";

/** Returns the names of the originals that have a copy. */
export async function listCopied(store: ObjectStore): Promise<Set<string>> {
  const objects = await store.list(copyFolder);
  return new Set(objects.map(({ name }) => originalName(name)).filter(isCopied));
}

/** Returns a store that also writes the copies. If that fails, the archiver's next survey does it. */
export function withCopies(store: ObjectStore): ObjectStore {
  const view = wrapStore(store, (call) => call());
  view.copy = store.copy?.bind(store);
  view.put = async (name, bytes): Promise<void> => {
    await store.put(name, bytes);
    if (isCopied(name)) await store.put(copyName(name), bytes).catch(ignoreArchiveError);
  };
  return view;
}

/** Reads an original or a copy, and verifies its checksum. */
export async function readCopyState(store: ObjectStore, name: string): Promise<CopyState> {
  const original = originalName(name);
  try {
    const bytes = await store.get(name);
    if (bytes !== undefined && isMetadataObject(original)) decodeMetadata(original, bytes);
    return bytes ?? "missing";
  } catch (error) {
    if (!isUnreadable(error)) throw error;
    // Only the name of a marker counts.
    return isMetadataObject(original) ? "unreadable" : new Uint8Array();
  }
}

/** Makes an object and its copy equal, if either is intact. Returns true if it has rewritten the original. */
export async function reconcileCopy(store: ObjectStore, name: string): Promise<boolean> {
  // In this order, a deletion on purpose never looks like a loss.
  const original = await readCopyState(store, name);
  const copy = await readCopyState(store, copyName(name));
  if (original instanceof Uint8Array) {
    if (copy instanceof Uint8Array && copy.toHex() === original.toHex()) return false;
    await store.put(copyName(name), original);
    if (await readCopyState(store, name) === "missing") await store.delete(copyName(name));
    return false;
  }
  if (copy instanceof Uint8Array) {
    await store.put(name, copy);
    return true;
  }
  // Records are read by number, so a missing one would hide all later ones. A corrupt one still fences.
  if (original === "missing" && copy === "unreadable" && name.startsWith("promoted/")) {
    await store.put(name, new Uint8Array());
    return true;
  }
  // Without this empty copy, deleting a corrupt snapshot or promotion record would end the threat but not its cause.
  if (
    original === "unreadable" && copy === "missing" && /^promoted\/|\/config\/[^/]+$/.test(name)
  ) {
    await store.put(copyName(name), new Uint8Array());
  }
  return false;
}
