/**
 * `--archive-as-of`: opens an archive in a versioned bucket as it was at an earlier time, and reports what has changed
 * since.
 *
 * @module
 */
import {
  type OpenedStore,
  openStoreAsOf,
  type StoreAccess,
} from "../../object_stores/open_store.ts";
import { ArchiveError, type LaterChanges } from "../../node/mod.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError } from "../support/cli_error.ts";
import { localTimeText, withLocalTimes } from "../support/moment_argument.ts";
import { counted } from "../support/output.ts";
import { Progress } from "../support/progress.ts";

/** Opens the archive for reading. @throws {CliError} */
export async function openArchiveAsOf(
  io: CliIo,
  url: string,
  { atMicros, ...access }: StoreAccess & { readonly atMicros: number },
): Promise<OpenedStore> {
  using progress = new Progress(io, { unit: "object versions listed", isDeferred: true });
  try {
    const { changes, ...opened } = await openStoreAsOf(url, access, {
      atMicros,
      nowMs: Date.now(),
      onListed: (count) => progress.add(count),
    });
    progress.stop();
    io.writeError(changesText(atMicros, changes));
    return opened;
  } catch (error) {
    if (!(error instanceof ArchiveError)) throw error;
    throw new CliError(error.code, withLocalTimes(error.message), { cause: error });
  }
}

function changesText(atMicros: number, changes: LaterChanges): string {
  const { replacedCount, addedCount, lostCount, hasUnversionedChanges } = changes;
  const lines = [
    `reading the archive as of ${localTimeText(atMicros)}; ignoring the deletion or overwriting ` +
    `of ${counted(replacedCount, "object")}, and ${counted(addedCount, "newer object")}`,
  ];
  if (lostCount > 0) {
    lines.push(
      `warning: the bucket has no version left of ${counted(lostCount, "object")} deleted after ` +
        "that time, so the archive may be incomplete",
    );
  }
  if (hasUnversionedChanges) {
    lines.push("warning: versioning was off after that time, so the archive may be incomplete");
  }
  return `${lines.join("\n")}\n`;
}
