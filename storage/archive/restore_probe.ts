/**
 * The quick restore test of `ankylo archive check`. It plans a restore of the latest state, and downloads a sample of the
 * route. That finds missing permissions and keys without the cost of a full verification.
 *
 * @module
 */
import { planRoute } from "./archive_route.ts";
import { readInventory } from "./inventory.ts";
import { checkTable, fetchManifest, type FetchOptions, fetchSegment } from "./fetched_segment.ts";
import { ArchiveError } from "./object_store.ts";
import { segmentName } from "./segment.ts";

/**
 * Reads the manifest and the smallest table of each backup on the route, and the last log segment. An archive that has
 * no backup yet passes.
 *
 * @param request.timeline The timeline, without "/"; the newest by default.
 * @throws {ArchiveError} The error that a restore would get. @throws {StorageError} If the scratch directory fails.
 */
export async function probeRestore(
  request: FetchOptions & { readonly timeline?: string },
): Promise<void> {
  const { store, timeline } = request;
  const inventory = (await readInventory(store, { prefix: timeline && `${timeline}/` }))
    .findLast(({ folder }) => timeline === undefined || folder === `${timeline}/`);
  if (inventory === undefined) return;
  const { folder, restorableSpans, backups, inaccessible } = inventory;
  // Restores to earlier times need these. Reading one again throws the store's own error.
  for (const { segment } of inaccessible.filter(({ segment }) => segment.job !== undefined)) {
    await fetchManifest(segmentName(segment), store);
  }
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
