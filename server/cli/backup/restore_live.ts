/**
 * Chooses the source of a live restore, and runs it.
 *
 * | situation                                    | sources, in order              |
 * | -------------------------------------------- | ------------------------------ |
 * | `--from`, `--pending-log` or a restore point | the archive                    |
 * | the cluster has no archive                   | retained versions              |
 * | its archive is incomplete or stalled         | retained versions, the archive |
 * | otherwise                                    | the archive, retained versions |
 *
 * A stalled archive comes second because the versions could be vacuumed during the wait for it.
 *
 * @module
 */
import { ArchiveError } from "../../node/definitions.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { localTimeText, readMoment, withLocalTimes } from "../support/moment_argument.ts";
import { clientOf } from "../support/verb_options.ts";
import { withLinkedWrites } from "../undo/linked_restore.ts";
import { UncoveredError } from "./archive_moment.ts";
import type { ArchiveOptions } from "./archive_options.ts";
import { copyRetainedKeys, keysInArchive, notCovered, type PastKeys } from "./past_keys.ts";
import { showPlan, showRetainedPlan } from "./restore_plan.ts";
import { type PrefixOptions, restorePrefix } from "./restore_prefix.ts";
import { openRestoreSource } from "./restore_source.ts";

/** Options of a live restore. */
export interface LiveOptions extends ArchiveOptions, PrefixOptions {
  readonly to: string;
  readonly dryRun?: boolean;
  readonly pendingLog?: string;
}

/** Finds the target, and returns the rest of the restore, whose failure is final; or undefined to try the next source. */
type Source = (
  io: CliIo,
  options: LiveOptions,
  folder: string,
) => Promise<(() => Promise<void>) | undefined>;

/** Restores a prefix or a key into the running cluster. @throws {CliError | ArchiveError} */
export async function restoreLive(io: CliIo, options: LiveOptions): Promise<void> {
  const sources = await sourcesFor(io, options);
  const folder = await Deno.makeTempDir({ prefix: "ankylo_restore_" });
  try {
    let archiveError: CliError | ArchiveError | undefined;
    for (const source of sources) {
      const isLast = source === sources.at(-1);
      const finish = await source(io, options, folder).catch((error) => {
        if (!isUnavailable(error, source) || sources.length === 1) throw error;
        if (source === archived) archiveError = error;
        if (!isLast) return undefined;
        const message = withLocalTimes(`${archiveError?.message}. ${error.message}`);
        throw new CliError((archiveError ?? error).code, message, { cause: error });
      });
      if (finish === undefined) continue;
      if (archiveError !== undefined) {
        io.writeError(`the archive was not used: ${withLocalTimes(archiveError.message)}\n`);
      }
      return await finish();
    }
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

async function sourcesFor(io: CliIo, options: LiveOptions): Promise<readonly Source[]> {
  const asked = readMoment(options.to, Date.now());
  if ((options.from ?? options.pendingLog) !== undefined) return [archived];
  const answer = await clientOf(io, options).json("/v1/admin/archive", { accepted: [403] });
  // A token that may only write its own keys can still undo their changes.
  if (answer.code === "forbidden") return asked.kind === "version" ? [retained] : [archived];
  const archives = answer.archives as readonly { protected?: boolean; waiting?: string | null }[];
  if (archives.length === 0 && options.target === undefined) {
    // The present state under the same prefix would be restored without any effect.
    const isCopy = asked.kind === "latest" && options.intoPrefix !== undefined;
    if (asked.kind === "version" || isCopy) return [retained];
    throw usageError(
      `Cannot restore to ${options.to}: the cluster has no archive; give a time or a ` +
        "versionstamp within the retention period, or use --from",
    );
  }
  if (asked.kind !== "version" || archives.length === 0) return [archived];
  const isStalled = archives.every((one) => one.protected === false || Boolean(one.waiting));
  // Only the archive knows whether a restore point has this name.
  const isRetainedFirst = isStalled && asked.name === undefined;
  return [...isRetainedFirst ? [retainedIfAny] : [], archived, retainedInstead];
}

/** Tells whether an error means that a source cannot provide the target, so that the other may be tried. */
function isUnavailable(error: unknown, source: Source): error is CliError | ArchiveError {
  if (source !== archived) return error instanceof CliError && error.code === "not_covered";
  return error instanceof UncoveredError || error instanceof ArchiveError;
}

function restoreFrom(
  io: CliIo,
  options: LiveOptions,
  { past, folder }: { readonly past: PastKeys; readonly folder: string },
): Promise<void> {
  return withLinkedWrites(
    io,
    options,
    past,
    (past) => restorePrefix(io, options, { past, folder }),
  );
}

const archived: Source = async (io, options, folder) => {
  const source = await openRestoreSource(io, options);
  if (options.dryRun === true) return () => showPlan(io, options, source);
  const past = keysInArchive(io, options, { ...source, folder });
  return () => restoreFrom(io, options, { past, folder });
};

const retained: Source = retainedSource({ ifEmpty: "accept" });
/** A cluster that was created after the target had no keys then, but an earlier timeline in its archive may. */
const retainedIfAny: Source = retainedSource({ ifEmpty: "skip" });
/** For the same reason, an empty result cannot stand in for an archive that has failed. */
const retainedInstead: Source = retainedSource({ ifEmpty: "refuse" });

function retainedSource({ ifEmpty }: { readonly ifEmpty: "accept" | "skip" | "refuse" }): Source {
  return async (io, options, folder) => {
    const to = readMoment(options.to, Date.now()).kind === "latest" ? undefined : options.to;
    const startMs = performance.now();
    const past = await copyRetainedKeys(io, options, { to, folder });
    if (past.isEmpty && ifEmpty === "skip") return undefined;
    if (past.isEmpty && ifEmpty === "refuse") {
      throw notCovered("they have no such key at the target");
    }
    io.writeError(`recovery target ${localTimeText(past.version)}, from retained versions\n`);
    if (past.isEmpty) io.writeError("no such key existed at the recovery target\n");
    if (options.dryRun === true) return () => showRetainedPlan(io, options, { past, startMs });
    return () => restoreFrom(io, options, { past, folder });
  };
}
