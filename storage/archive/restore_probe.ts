/**
 * A quick test of the restore path: it lists and plans as a restore does, and reads a sample of what that would read.
 *
 * @module
 */
import { planRoute } from "./archive_route.ts";
import { readInventory } from "./inventory.ts";
import { checkTable, fetchManifest, type FetchOptions, fetchSegment } from "./fetched_segment.ts";
import { ArchiveError } from "./object_store.ts";
import { segmentName } from "./segment.ts";

/**
 * Reads the manifests, one table of each backup and the last log piece that a restore of the newest state needs.
 * An archive that has no backup yet passes.
 *
 * @param request.timeline The timeline, without "/"; the newest by default.
 * @throws {ArchiveError} As a restore. @throws {StorageError} As the scratch folder.
 */
export async function probeRestore(
  request: FetchOptions & { readonly timeline?: string },
): Promise<void> {
  const { store, timeline } = request;
  const inventory = (await readInventory(store, { prefix: timeline && `${timeline}/` }))
    .findLast(({ folder }) => timeline === undefined || folder === `${timeline}/`);
  if (inventory === undefined) return;
  const { folder, restorableSpans, backups } = inventory;
  const broken = backups.findLast(({ flaw, isVerified }) => isVerified && flaw !== undefined);
  if (restorableSpans.length === 0 && broken !== undefined) {
    throw new ArchiveError("object_damaged", `Cannot restore ${broken.name}: ${broken.flaw}`);
  }
  const { steps } = await planRoute({
    store,
    folder,
    from: 0,
    to: restorableSpans.at(-1)?.to ?? 0,
  });
  for (const name of steps.filter(({ job }) => job !== undefined).map(segmentName)) {
    const { tables } = await fetchManifest(name, store);
    const [smallest] = tables.toSorted((left, right) => left.meta.sizeBytes - right.meta.sizeBytes);
    if (smallest !== undefined) await checkTable(name, smallest, request);
  }
  const last = steps.findLast(({ job }) => job === undefined);
  if (last !== undefined) (await fetchSegment(last, request)).remove();
}
