/**
 * Options of verbs that read an archive: from a URL without any server, or through the node that works for it.
 *
 * @module
 */
import type { Command } from "commander";
import { isAbsolute, resolve } from "node:path";
import { archiveUrl, withoutPolicy } from "../../config/archive_url.ts";
import { targetOfPath } from "../../config/file_urls.ts";
import { momentHint, parseMoment } from "../../formats/times.ts";
import type { ObjectStore } from "../../node/mod.ts";
import { noKeyId } from "../../../storage/env/mod.ts";
import type { OpenedStore, StoreAccess } from "../../object_stores/open_store.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { localVersion } from "../support/moment_argument.ts";
import { withQuery } from "../support/key_argument.ts";
import { ageText, shellOptions, shellWord } from "../support/output.ts";
import {
  clientOf,
  credentialFlags,
  type ServerVerbOptions,
  withServer,
} from "../support/verb_options.ts";
import { keyFileOf, type KeyOptions, withKeys } from "../support/local_disk.ts";
import type { Archive, Archives } from "../support/responses.ts";
import type { WithQuery } from "../support/api_paths.ts";
import { excludes, requires } from "../support/argument_checks.ts";

/** Options of a verb for the archive that the cluster has. */
export interface TargetOptions extends ServerVerbOptions {
  readonly target?: string;
}

/** Options of a verb that works without a server too. */
export interface ArchiveOptions extends TargetOptions, KeyOptions {
  readonly from?: string;
  readonly keyFile?: string;
  /** In microseconds since the Unix epoch. */
  readonly archiveAsOf?: number;
}

/** Adds `--target` and the options of a server. */
export function withTarget(command: Command): Command {
  return withServer(
    command.option("--target <url>", "archive to use if the cluster has several"),
  );
}

/** Adds `--from`, the files with keys, and those of {@linkcode withTarget}. */
export function withArchive(
  command: Command,
  fromHelp = "read this archive directly, without a server",
): Command {
  return withTarget(
    withKeys(command)
      .option(
        "--from <url>",
        `${fromHelp}: a path, file:///PATH or s3://BUCKET/PREFIX`,
      )
      .option(
        "--key-file <file>",
        "archive encryption key file, or none for an unencrypted archive (or " +
          "ANKYLO_ARCHIVE_KEY_FILE)",
      ),
  );
}

/** Like {@linkcode withArchive}, for a command that a node runs unless `--from` is given. */
export function withArchiveOrServer(command: Command): Command {
  requires(withArchive(command), ["--key-file", "--encryption-key-file"], ["--from"]);
  return excludes(command, "--from", ["--url", ...credentialFlags]);
}

/** Adds `--archive-as-of` to a command that has `--from`, and only reads the archive. */
export function withArchiveAsOf(command: Command): Command {
  command.option(
    "--archive-as-of <time>",
    "read a versioned S3 bucket as it was at this time, before its objects were deleted or overwritten",
    readAsOfTime,
  );
  return requires(command, ["--archive-as-of"], ["--from"]);
}

function readAsOfTime(text: string): number {
  const nowMs = Date.now();
  const time = parseMoment(text.trim(), nowMs) ?? localVersion(text, nowMs);
  if (time !== undefined) return time;
  throw usageError(
    `Invalid --archive-as-of ${JSON.stringify(text)}: use a time such as "yesterday 14:05", ` +
      `"10 minutes ago" or 2026-12-03T14:05:00Z${momentHint(text)}`,
  );
}

/**
 * Opens the archive of `--from`. Without it, that of the cluster, from this machine.
 *
 * @returns Also `own`, the past of that cluster.
 * @throws {CliError | ArchiveError}
 */
export async function openArchive(
  io: CliIo,
  options: ArchiveOptions,
): Promise<OpenedStore & { readonly own?: string }> {
  const keyFile = options.keyFile ?? io.environment("ANKYLO_ARCHIVE_KEY_FILE");
  const archive = options.from === undefined ? await archiveOf(io, options) : undefined;
  const url = archive?.url ?? archive?.target ?? options.from ?? "";
  const access: StoreAccess = {
    // The cluster's URL is complete: without an endpoint it means AWS, whatever this shell says.
    environment: (name) =>
      archive?.url && name.startsWith("AWS_ENDPOINT_URL") ? undefined : io.environment(name),
    directory: givenPath(io, "."),
    keyFile: keyFile === undefined || keyFile === noKeyId ? keyFile : givenPath(io, keyFile),
    encryptionKeyFile: keyFileOf(io, options),
  };
  const { archiveAsOf: atMicros } = options;
  const opened = atMicros === undefined
    ? (await import("../../object_stores/open_store.ts")).openStore(url, access)
    : await (await import("./archive_as_of.ts")).openArchiveAsOf(io, url, { ...access, atMicros });
  if (
    archive === undefined && options.target !== undefined &&
    targetOf(options.target) !== opened.target
  ) {
    throw usageError("--from and --target refer to different archives");
  }
  // A past state of the bucket says nothing about the present one.
  if (atMicros === undefined) {
    const { reportFindings } = await import("./archive_findings.ts");
    const target = archive?.target ?? opened.target;
    reportFindings(io, opened.store, async (isDamage) => {
      if (archive === undefined && !io.environment("ANKYLO_URL")) return false;
      // With --from, the findings may concern another cluster than that one.
      return await tellServer(io, { ...options, target }, isDamage) && archive !== undefined;
    });
  }
  return { ...opened, own: archive?.past };
}

/** Has the archiver look for itself, for a command that may not write to the archive. Returns false if that fails. */
async function tellServer(io: CliIo, options: TargetOptions, isDamage: boolean): Promise<boolean> {
  try {
    const client = clientOf(io, options);
    if (!isDamage) await client.json(archivePath("/v1/admin/backups", options));
    else {
      const path = archivePath("/v1/admin/backups", options, { type: "verify" });
      const { id } = await client.json(path, { method: "POST" });
      io.writeError(`the archive is damaged, so the cluster verifies it now, as the job ${id}\n`);
    }
    return true;
  } catch (error) {
    if (error instanceof CliError) return false;
    throw error;
  }
}

/** Returns the advice for a bucket in which no backup was found, or "". */
export function versionsAdvice(target: string): string {
  return target.startsWith("s3:")
    ? "; if the backups were deleted or overwritten in a versioned bucket, give an earlier time " +
      "with --archive-as-of"
    : "";
}

/** Returns the key files among the options, for a command that is printed. */
export function keyFileOptions({ keyFile, encryptionKeyFile }: ArchiveOptions): string {
  return shellOptions({ "key-file": keyFile, "encryption-key-file": encryptionKeyFile });
}

/** Opens an archive as a restore reads it: with `--from`, that includes pending logs. */
export async function openForReading(
  io: CliIo,
  options: ArchiveOptions,
): Promise<Omit<OpenedStore, "store"> & { readonly store: ObjectStore; readonly own?: string }> {
  const opened = await openArchive(io, options);
  const { withSelectedLogs } = await import("../../node/mod.ts");
  return opened.own === undefined
    ? { ...opened, store: await withSelectedLogs(opened.store) }
    : opened;
}

/** Returns the path of a route with the archive that is meant. */
export function archivePath<Path extends string>(
  path: Path,
  { target }: TargetOptions,
  query: Readonly<Record<string, string | undefined>> = {},
): WithQuery<Path> {
  return withQuery(path, { ...query, target: target && targetOf(target) });
}

/** Returns the name under which a cluster knows an archive: a bucket's URL without parameters. */
function targetOf(url: string): string {
  if (url.startsWith("s3:")) return url.split("?")[0];
  return isAbsolute(url) ? targetOfPath(resolve(url)) : withoutPolicy(archiveUrl(url));
}

/** Time in which a backlog of the log may still come into the archive. */
const patience = { "ankylo-timeout": "30s" };
/** A shorter lag is that of the answer itself. */
const lagMsMin = 2_000;

/**
 * Returns the cluster's archive, once it has everything until now, or says what it lacks.
 *
 * @throws {CliError}
 */
export async function archiveOf(io: CliIo, options: TargetOptions): Promise<Archive> {
  const path = "/v1/admin/archive?up_to_now=true";
  const answer = await clientOf(io, options).json<Archives>(path, { headers: patience });
  const archives = answer.archives;
  const names = archives.map(({ target }) => shellWord(target)).join(" or ");
  const { target: wanted = archives.length === 1 ? archives[0].target : undefined } = options;
  const archive = archives.find(({ target }) => target === targetOf(wanted ?? ""));
  if (archive === undefined) {
    const advice = names === "" ? "the cluster has none; use --from" : `use --target with ${names}`;
    throw usageError(`Cannot choose an archive: ${advice}`);
  }
  const { target, waiting, rpoMs } = archive;
  if (waiting !== null) io.writeError(`${target} is missing the latest writes: ${waiting}\n`);
  else if (rpoMs !== null && rpoMs >= lagMsMin) {
    io.writeError(`${target} is ${ageText(rpoMs)} behind: log archiving is still catching up\n`);
  }
  return archive;
}
