/**
 * A quick test of the restore path: it lists and plans as a restore does, and reads a sample of what that would read.
 *
 * @module
 */
import { planRoute } from "./archive_route.ts";
import { surveyArchive } from "./archive_survey.ts";
import { checkTable, fetchManifest, type FetchOptions, fetchPiece } from "./fetched_piece.ts";
import { ArchiveError } from "./object_store.ts";
import { pieceName } from "./piece.ts";

/**
 * Reads the manifests, one table of each backup and the last log piece that a restore of the newest state needs.
 * An archive that has no backup yet passes.
 *
 * @param request.past The timeline, without "/"; the newest by default.
 * @throws {ArchiveError} As a restore. @throws {StorageError} As the scratch folder.
 */
export async function probeRestore(
  request: FetchOptions & { readonly past?: string },
): Promise<void> {
  const { store, past } = request;
  const timeline = (await surveyArchive(store, { prefix: past && `${past}/` }))
    .findLast(({ folder }) => past === undefined || folder === `${past}/`);
  if (timeline === undefined) return;
  const { folder, reach, backups } = timeline;
  const broken = backups.findLast(({ flaw, isVerified }) => isVerified && flaw !== undefined);
  if (reach.length === 0 && broken !== undefined) {
    throw new ArchiveError("object_damaged", `Cannot restore ${broken.name}: ${broken.flaw}`);
  }
  const { steps } = await planRoute({ store, folder, from: 0, to: reach.at(-1)?.to ?? 0 });
  for (const name of steps.filter(({ job }) => job !== undefined).map(pieceName)) {
    const { tables } = await fetchManifest(name, store);
    const [smallest] = tables.toSorted((left, right) => left.meta.sizeBytes - right.meta.sizeBytes);
    if (smallest !== undefined) await checkTable(name, smallest, request);
  }
  const last = steps.findLast(({ job }) => job === undefined);
  if (last !== undefined) (await fetchPiece(last, request)).remove();
}
