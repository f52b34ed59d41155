/**
 * The part of a survey that keeps each small object of the archive equal to its copy
 * (`storage/archive/metadata_copies.ts`).
 *
 * @module
 */
import {
  type ArchiveListing,
  compareCopies,
  copyName,
  ignoreArchiveError,
  inParallel,
  isCopied,
  reconcileCopy,
  timelineOf,
} from "../../../storage/mod.ts";
import type { ArchiveContext } from "./archive_context.ts";

/** The number of objects that are repaired at once. */
const repairCountMax = 8;

/** Repairs the metadata of one archive. */
export class MetadataRepair {
  readonly #context: ArchiveContext;
  #rewrittenCount = 0;

  constructor(context: ArchiveContext) {
    this.#context = context;
  }

  /** The number of originals that were written again. Each outdates the listings before it. */
  get rewrittenCount(): number {
    return this.#rewrittenCount;
  }

  /** Writes missing copies, deletes obsolete ones, and returns the originals that seem lost. @throws {ArchiveError} */
  async compare(listing: ArchiveListing): Promise<readonly string[]> {
    const { folder, store, consistentStore = store } = this.#context;
    const folders = [folder, ...listing.histories.get(folder)?.map((part) => part.folder) ?? []];
    const { present, uncopied, lost, obsolete } = await compareCopies(consistentStore, {
      listing,
      isListed: (timeline) => folders.some((one) => timelineOf(one) === timeline),
    });
    // One successor may replace the record of another that has chosen the same number.
    const records = present.filter((name) => name.startsWith("promoted/"));
    // After an upgrade, every revocation and snapshot lacks its copy, and the survey waits for them.
    await inParallel(new Set([...uncopied, ...records]), repairCountMax, (one) => this.repair(one));
    for (const name of obsolete) await store.delete(copyName(name)).catch(ignoreArchiveError);
    return lost;
  }

  /** Writes an object again from its copy, or the reverse. The caller checks the result. */
  async repair(name: string): Promise<void> {
    const { store, logger, target } = this.#context;
    if (!isCopied(name) || !await reconcileCopy(store, name).catch(ignoreArchiveError)) return;
    this.#rewrittenCount++;
    logger.log("warn", "archive_object_rewritten", { target, name });
  }
}
