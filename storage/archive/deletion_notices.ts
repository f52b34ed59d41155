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

/** Writes a notice. @throws {ArchiveError} */
export async function putDeletionNotice(
  store: ObjectStore,
  { atMicros, reason }: { readonly atMicros: number; readonly reason: string },
): Promise<void> {
  await putMetadata(store, `deleted/${versionName(atMicros)}.json`, { reason });
}

/** Removes the notices, and reports each. @throws {ArchiveError} */
export async function takeDeletionNotices(
  store: ObjectStore,
  report: (reason: string) => void,
): Promise<void> {
  for (const { name } of await store.list("deleted/")) {
    const notice = await ifReadable(getMetadata<{ reason: string }>(store, name));
    await store.delete(name);
    if (notice !== undefined) report(String(notice.reason));
  }
}
