/**
 * Refuses to use a store that does not contain the cluster's archive.
 *
 * The mount point of an unmounted disk looks like an empty archive. Uploads to it would fill the wrong disk and be
 * hidden by the next mount, and the cluster would miss the promotion record that fences it. A store must therefore
 * contain a timeline that the cluster knows to be there.
 *
 * @module
 */
import {
  ArchiveError,
  asCorruption,
  hasTimelineRecord,
  type ObjectStore,
  wrapStore,
} from "../../../storage/mod.ts";

/**
 * Returns a store whose calls reject with `store_unavailable` while it lacks the archive.
 *
 * A directory can be unmounted without any call failing, so it is checked before every call. Requests to a bucket
 * cost money, so it is checked only before the first call and after a failure.
 *
 * @param expected.knownPast Returns a timeline of the archive, or undefined if the archive may be new.
 */
export function withMountCheck(
  store: ObjectStore,
  expected: { readonly target: string; knownPast(): string | undefined },
): ObjectStore {
  const isDirectory = expected.target.startsWith("file:");
  let needsCheck = true;
  return wrapStore(store, async (call) => {
    if (needsCheck) await requireArchive(store, expected.target, expected.knownPast());
    try {
      const result = await call();
      needsCheck = isDirectory;
      return result;
    } catch (error) {
      needsCheck = true;
      throw error;
    }
  });
}

/** Checks that a store contains a timeline, if one is known. @throws {ArchiveError} `store_unavailable` if it does not. */
export async function requireArchive(
  store: ObjectStore,
  target: string,
  timeline: string | undefined,
): Promise<void> {
  if (timeline === undefined || await containsTimeline(store, timeline)) return;
  const message = `${target} exists, but does not contain the archive of this cluster: ` +
    "is its disk mounted here? All nodes need the same one. If it was emptied on purpose, start " +
    "all nodes without it, and run ankylo archive forget";
  throw new ArchiveError("store_unavailable", message);
}

/** Accepts any object of the timeline, because a lifecycle rule may have deleted its record. @throws {ArchiveError} */
export async function containsTimeline(store: ObjectStore, timeline: string): Promise<boolean> {
  const hasRecord = await hasTimelineRecord(store, timeline).catch((error) => {
    // The record cannot be decrypted, as when the archive began without a key. An operator must correct that.
    throw new ArchiveError("store_refused", asCorruption(error).message, { cause: error });
  });
  return hasRecord || (await store.list(`${timeline}/`)).length > 0;
}
