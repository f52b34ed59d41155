/**
 * Validates the declarations of indexes, partition rules and links that a restore or a standby reads from an archive.
 *
 * @module
 */
import { MalformedBytesError } from "../../storage/env/mod.ts";
import { ArchiveError, type CatalogChanges, type Declared } from "../../storage/mod.ts";
import { whyInvalid } from "../shard/commands/declare.ts";
import { declarationOf } from "../shard/model/catalog_journal.ts";

/**
 * Returns the declarations among some changes. One that only a newer release understands is refused here, because in a
 * catalog it would stop every node.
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
