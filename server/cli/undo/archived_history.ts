/**
 * Reads the cluster's own history from its archive, across promotions, for an undo.
 *
 * @module
 */
import { archivedKeys, openLog } from "../../node/lifecycle.ts";
import type { StoredEntry } from "../../node/mod.ts";
import { withRoleType } from "../../queues/formats/role_type.ts";
import { findMoment, type OpenArchive } from "../backup/archive_moment.ts";
import { CliError } from "../support/cli_error.ts";
import { localTimeText } from "../support/moment_argument.ts";
import { ArchivedRecords } from "./archived_records.ts";
import type { ArchivedHistory } from "./context.ts";
import type { PastValue } from "./ledger.ts";

/** @param reading Its `folder` is the cluster's timeline. @throws {ArchiveError} */
export async function openArchivedHistory(
  archive: OpenArchive,
  reading: Parameters<typeof openLog>[0],
): Promise<ArchivedHistory> {
  const log = await openLog(reading);
  return {
    end: log.end,
    versionOf: async (text) => (await findMoment(archive, text)).version,
    async copyTo(ledger, through) {
      const { since, until, ownSite, request: { range } } = ledger.selection;
      const { start, end } = range;
      using records = ownSite === undefined ? undefined : new ArchivedRecords();
      const isInRange = (key: string): boolean => start <= key && (end === undefined || key < end);
      const gap = await log.read(
        { from: since, to: through },
        (write, value) => {
          const { key, version, kind: op, token, label, origins } = write;
          if (op !== "drop" && (version <= until || origins)) ledger.countKeys(version, 1);
          if (!isInRange(key) && !(op === "drop" && start.startsWith(key))) return;
          ledger.addWrite(
            key,
            { version, op, token, label, origins },
            value && valueOf({ ...value, key }),
          );
        },
        records && {
          range,
          onEntry: (entry) => records.add(entry),
          onChanges: (changes) => records.declare(changes),
        },
      );
      if (gap !== undefined) {
        throw new CliError(
          "not_covered",
          `this cluster's archived log lacks the writes from ${localTimeText(gap.from)} to ` +
            `${localTimeText(gap.to)}; \`ankylo restore --prefix\` does not need them`,
        );
      }
      if (ledger.tally.selectedCount === 0) return;
      await records?.copyAbsorbed(ledger, reading);
      const dropped = ledger.droppedPrefixes;
      for await (const entry of archivedKeys(reading, { to: since, prefix: start })) {
        const { key } = entry;
        if (!isInRange(key)) break;
        const isNeeded = dropped.some((prefix) => key.startsWith(prefix)) || ledger.hasWrites(key);
        if (isNeeded) ledger.addBase(key, valueOf(entry));
      }
    },
  };
}

function valueOf(entry: StoredEntry & Pick<PastValue, "originTime">): PastValue {
  const { version, bytes, contentType, expiresAt, lease } = withRoleType(entry);
  const isLeased = lease !== undefined;
  return {
    version,
    valueBase64: bytes.toBase64(),
    contentType,
    expiresAt,
    isLeased,
    originTime: entry.originTime,
  };
}
