/**
 * The declarations of an archive, on their way into a cluster.
 *
 * @module
 */
import { MalformedBytesError } from "../../storage/env/mod.ts";
import { ArchiveError, type CatalogChanges, type Declared } from "../../storage/mod.ts";
import { whyInvalid } from "../shard/commands/declare.ts";
import { declarationOf } from "../shard/model/catalog_journal.ts";

/**
 * Returns the declarations among some changes. Refuses those of a later version: in a catalog they would stop all
 * nodes.
 *
 * @throws {ArchiveError} `invalid_archive`
 */
export function archivedDeclarations(changes: CatalogChanges | undefined): readonly Declared[] {
  const journal = changes?.declarations ?? [];
  for (const declared of journal) {
    const reason = whyUnknown(declared);
    if (reason === undefined) continue;
    const message = `Cannot use the declaration of version ${declared.version}: ${reason}`;
    throw new ArchiveError("invalid_archive", message);
  }
  return journal;
}

function whyUnknown(declared: Declared): string | undefined {
  try {
    return whyInvalid(declarationOf(declared));
  } catch (error) {
    if (error instanceof MalformedBytesError) return error.message;
    throw error;
  }
}
