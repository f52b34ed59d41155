/**
 * Notices of deletions inside the recovery window that a command has made without a server.
 *
 * Each is the metadata object `deleted/<version>.json`, until an archiver turns it into an event of its cluster.
 *
 * @module
 */
import { getMetadata, putMetadata } from "./metadata_object.ts";
import type { ObjectStore } from "./object_store.ts";
import { versionName } from "./segment.ts";
import { ifReadable } from "./timeline.ts";

/** A deletion. Release 0.6.0 gives only the reason. */
export interface DeletionNotice {
  readonly reason: string;
  /** The timeline that was expired, or the timeline or kept backup that was dropped. */
  readonly timeline?: string;
  /** The version since which everything stays. */
  readonly start?: number;
}

/** Writes a notice. @throws {ArchiveError} */
export async function putDeletionNotice(
  store: ObjectStore,
  { atMicros, ...notice }: DeletionNotice & { readonly atMicros: number },
): Promise<void> {
  await putMetadata(store, `deleted/${versionName(atMicros)}.json`, notice);
}

/** Removes the notices, and reports each. @throws {ArchiveError} */
export async function takeDeletionNotices(
  store: ObjectStore,
  report: (reason: string, notice: DeletionNotice) => void,
): Promise<void> {
  for (const { name } of await store.list("deleted/")) {
    const notice = await ifReadable(getMetadata<DeletionNotice>(store, name));
    await store.delete(name);
    if (notice !== undefined) report(String(notice.reason), notice);
  }
}
