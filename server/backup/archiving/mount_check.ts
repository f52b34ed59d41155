/**
 * The store of an archive, as long as the archive is in it.
 *
 * If the disk of an archive is not mounted, its folder is there, and empty. What was put there would fill another
 * disk, and be hidden once the right one is back. So before its first call, and again after each failure, the store
 * must show that it knows the past that it was told of.
 *
 * @module
 */
import { ArchiveError, hasTimelineRecord, type ObjectStore } from "../../../storage/mod.ts";
import { wrapStore } from "../abortable_store.ts";

/** An archive that a store must have. */
export interface ExpectedArchive {
  readonly target: string;
  /** Returns the last past that the store was told of; undefined if there was none. */
  knownPast(): string | undefined;
}

/** Returns a store whose calls reject with `store_unavailable` while it lacks the archive. */
export function withMountCheck(store: ObjectStore, wanted: ExpectedArchive): ObjectStore {
  let isFound = false;
  return wrapStore(store, async (call) => {
    if (!isFound && wanted.knownPast() !== undefined) await requireArchive(store, wanted);
    try {
      const result = await call();
      isFound = true;
      return result;
    } catch (error) {
      isFound = false;
      throw error;
    }
  });
}

/** Checks that a store has the archive. @throws {ArchiveError} `store_unavailable` if it does not. */
export async function requireArchive(
  store: ObjectStore,
  { target, knownPast }: ExpectedArchive,
): Promise<void> {
  const past = knownPast();
  if (past !== undefined && !await isIn(store, past)) {
    const advice =
      "is its disk mounted here? All nodes need the same one. If it was emptied on purpose, start " +
      "all nodes without it, and run ankylo archive forget";
    const message = `${target} exists, but does not contain the archive of this cluster: ${advice}`;
    throw new ArchiveError("store_unavailable", message);
  }
}

/** Tells whether a store has a past, perhaps without the facts about it: a rule of the bucket deletes old objects. */
async function isIn(store: ObjectStore, past: string): Promise<boolean> {
  const isKnown = await hasTimelineRecord(store, past).catch((error) => {
    if (!(error instanceof ArchiveError) || error.code !== "object_damaged") throw error;
    // It cannot be decrypted, as when the archive began without a key. That waits for an operator.
    throw new ArchiveError("store_refused", error.message, { cause: error });
  });
  return isKnown || (await store.list(`${past}/`)).length > 0;
}
