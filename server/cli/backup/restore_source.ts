/**
 * Resolves what a restore reads: the recovery target, and the pending log that leads to it, if any.
 *
 * @module
 */
import type { OpenedStore } from "../../object_stores/open_store.ts";
import type { ObjectStore } from "../../node/mod.ts";
import { choicesText, findMoment, type FoundMoment, type OpenArchive } from "./archive_moment.ts";
import { type ArchiveOptions, openArchive } from "./archive_options.ts";
import { CliError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { localTimeText, readMoment } from "../support/moment_argument.ts";
import { ageText } from "../support/output.ts";

/** Distance of versions from the clock here, from which on a time may mean something else than is meant. */
const aheadMsMax = 60_000;

/** A resolved recovery target. */
export interface RestoreSource {
  /** The archive, with the pending log in place. */
  readonly store: ObjectStore;
  readonly moment: FoundMoment;
  /** Set if the target lies in a pending log. */
  readonly pendingLog: string | undefined;
}

/** An archive that has a recovery target. */
export interface OpenSource extends Omit<RestoreSource, "store"> {
  /** Without the pending log. */
  readonly opened: OpenArchive & Pick<OpenedStore, "withLaterMetadata">;
  readonly archive: OpenArchive & { readonly url: string };
}

/** Opens the archive, resolves `--to`, and reports the result on stderr. @throws {CliError | ArchiveError} */
export async function openRestoreSource(
  io: CliIo,
  options: ArchiveOptions & { readonly to: string; readonly pendingLog?: string },
): Promise<OpenSource> {
  const opened = await openArchive(io, options);
  const { store, moment, pendingLog } = await findRestoreSource(io, opened, options);
  const archive = { ...opened, store };
  const { version, past, unrelated, missing } = moment;
  io.writeError(
    `recovery target ${localTimeText(version)}, from ${past.folder || archive.target}\n`,
  );
  for (const writes of missing) io.writeError(`not restored: ${writes}\n`);
  if (unrelated.length > 0) {
    io.writeError(
      `this timeline is not known to continue earlier ones: ${choicesText(archive, unrelated)}\n`,
    );
  }
  if (version === past.restorableSpans.at(-1)?.to && past.logEnd > version) {
    io.writeError(
      `the cluster ran until ${localTimeText(past.logEnd)}, but the log has a gap: ` +
        "later writes are not restored\n",
    );
  }
  const aheadMs = (past.restorableSpans.at(-1)?.to ?? 0) / 1_000 - Date.now();
  if (aheadMs > aheadMsMax && moment.clockNote === undefined) {
    const note = `the archive's latest timestamp is ${ageText(aheadMs)} ahead of the local clock`;
    io.writeError(`${note}: --to refers to the archive's timestamps\n`);
  }
  return { opened, archive, moment, pendingLog };
}

/** Resolves `--to`. @throws {CliError} `not_covered`, also if `latest` is ambiguous. @throws {ArchiveError} */
export async function findRestoreSource(
  io: Pick<CliIo, "writeError">,
  archive: OpenArchive,
  options: { readonly to: string; readonly pendingLog?: string },
): Promise<RestoreSource> {
  const { store, pendingLog: log, hasLaterRival, ...moment } = await findMoment(
    archive,
    options.to,
    {
      pendingLog: options.pendingLog,
      onAmbiguous: ({ name, start, end }) =>
        io.writeError(
          `a cluster that may be a clone archived from ${localTimeText(start)} to ` +
            `${localTimeText(end)}: --pending-log ${name}\n`,
        ),
    },
  );
  if (moment.clockNote !== undefined) io.writeError(`${moment.clockNote}\n`);
  if (readMoment(options.to, Date.now()).kind === "latest" && hasLaterRival) {
    const message = "Ambiguous recovery target: choose a --pending-log from above, or " +
      `--pending-log none to stop at ${localTimeText(moment.version)}`;
    throw new CliError("not_covered", message);
  }
  if (log !== undefined) {
    io.writeError(`includes the pending log of the restart at ${localTimeText(log.start)}\n`);
  }
  return { store, moment, pendingLog: log?.name };
}
