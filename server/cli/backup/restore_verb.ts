/**
 * `ankylo restore`: brings a past state back out of an archive, or out of retained versions.
 *
 * ```
 * --data-dir DIR                 everything, or one prefix, into a new folder   (server/backup/restore/restored_folder.ts)
 * --prefix P, --key K            one prefix or key into the running cluster     (restore_live.ts)
 * neither                        everything into an empty running cluster       (restore_into_cluster.ts)
 * ```
 *
 * @module
 */
import type { Command } from "commander";
import {
  type ArchivedConfiguration,
  ArchiveError,
  pausedText,
  readConfiguration,
  restoreFolder,
} from "../../node/mod.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import { seedFromHost } from "../../assemble.ts";
import type { FoundMoment, OpenArchive } from "./archive_moment.ts";
import { withArchive } from "./archive_options.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { prefixText } from "../support/key_argument.ts";
import { momentHelp, withLocalTimes } from "../support/moment_argument.ts";
import { grouped, printJson, Progress, shellOptions, sizeText } from "../support/output.ts";
import { printNotRestored, restoreIntoCluster } from "./restore_into_cluster.ts";
import { type LiveOptions, restoreLive } from "./restore_live.ts";
import { showPlan } from "./restore_plan.ts";
import { leasedText } from "./restore_prefix.ts";
import { openRestoreSource } from "./restore_source.ts";
import { diskOf, wholeNumber, withExamples } from "../support/verb_options.ts";
import { settingBounds, settingDefault } from "../../config/settings.ts";

interface RestoreOptions extends LiveOptions {
  readonly key?: string;
  readonly dataDir?: string;
  readonly shards?: number;
  readonly withTokens?: boolean;
}

export function addRestore(program: Command, io: CliIo): void {
  const command = program
    .command("restore")
    .description(
      "restore data to a point in time. Restores into a live cluster with --prefix or --key, " +
        "which needs no archive within the retention period. Restores an archive into a new " +
        "directory with --data-dir, and otherwise into an empty running cluster",
    )
    .requiredOption("--to <time>", `recovery target (inclusive): ${momentHelp}`, once("--to"))
    .option(
      "--data-dir <dir>",
      "restore into this new data directory, which `serve` opens as a new cluster",
    )
    .option(
      "--shards <n>",
      "number of shards in the new directory (default: as in the backup)",
      wholeNumber(...settingBounds("shards")),
    )
    .option("-p, --prefix <prefix>", "only keys with this prefix", once("--prefix"))
    .option("-k, --key <key>", "only this key", once("--key"))
    .option("--key-base64", "the key or prefixes are base64-encoded")
    .option("--into-prefix <prefix>", "live restore: write the keys under this prefix instead")
    .option("--diff", "live restore: show the differences without changing anything")
    .option(
      "--delete-new",
      "live restore: also delete keys that did not exist at the recovery target",
    )
    .option("--with-tokens", "also restore API tokens, except those that were revoked since")
    .option(
      "--pending-log <name>",
      "the pending log to read if clones wrote several, or none",
      once("--pending-log"),
    )
    .option("--renew-ttl", "give expiring keys the TTL they had left at the recovery target")
    .option(
      "--dry-run",
      "show the size, estimated duration and number of expired keys without restoring",
    )
    .option("-y, --yes", "skip the confirmation prompt");
  withExamples(withArchive(command), [
    "restore --from file:///backup --to 14:05 --data-dir ./restored",
    "restore --from s3://bucket/shop --to latest --data-dir ./restored --shards 4",
    'restore --to "yesterday 18:00" --prefix city/FR/ --diff',
    'restore --to "yesterday 18:00" --prefix city/FR/',
    "restore --to 14:05 --key user/1",
    "restore --from s3://bucket/shop --to latest --url http://new-cluster:4512",
  ]);
  command.action((options: RestoreOptions) => runRestore(io, options));
}

/** Returns the parser of an option that must not be given with two different values. */
function once(name: string): (value: string, previous: string | undefined) => string {
  return (value, previous) => {
    if (previous === undefined || previous === value) return value;
    throw usageError(`Cannot restore: ${name} is given twice`);
  };
}

async function runRestore(io: CliIo, options: RestoreOptions): Promise<void> {
  const { key, prefix, intoPrefix } = options;
  if (key === "") throw usageError("Cannot restore: --key is empty");
  if (key !== undefined && (prefix ?? intoPrefix) !== undefined) {
    throw usageError("Cannot restore: --key cannot be combined with --prefix or --into-prefix");
  }
  try {
    await restore(io, { ...options, prefix: key ?? prefix, isExactKey: key !== undefined });
  } catch (error) {
    if (!(error instanceof ArchiveError)) throw error;
    throw new CliError(error.code, withLocalTimes(error.message), { cause: error });
  }
}

async function restore(io: CliIo, options: RestoreOptions): Promise<void> {
  const { dataDir, prefix } = options;
  refuseOthers(options);
  if (dataDir === undefined && prefix !== undefined) return await restoreLive(io, options);
  const { opened, archive, moment, pendingLog } = await openRestoreSource(io, options);
  const { version, past } = moment;
  if (options.dryRun === true) return await showPlan(io, options, { archive, moment });
  if (dataDir !== undefined) {
    const configuration = await readConfiguration({
      store: opened.store,
      folder: past.folder,
      pendingLog,
      to: version,
      nowMicros: Date.now() * 1_000,
      withoutTokens: options.withTokens === true ? undefined : "--with-tokens was not given",
    });
    return await restoreInto(io, { ...options, dataDir, configuration }, { archive, moment });
  }
  // A path counts on this machine, and parameters of a bucket on the nodes too.
  const from = options.from?.startsWith("s3:") === true ? options.from : archive.url;
  await restoreIntoCluster(io, { pendingLog, ...options, from, past: past.folder, to: version });
}

/** Refuses options that have no meaning for what is restored. */
function refuseOthers(
  { dataDir, prefix, intoPrefix, diff, deleteNew, shards, withTokens }: RestoreOptions,
): void {
  const isForCluster = intoPrefix !== undefined || diff === true || deleteNew === true;
  if (isForCluster && (dataDir !== undefined || prefix === undefined)) {
    throw usageError(
      "--into-prefix, --diff and --delete-new require --prefix or --key, and cannot " +
        "be combined with --data-dir",
    );
  }
  if (withTokens === true && dataDir === undefined && prefix !== undefined) {
    throw usageError("--with-tokens requires a new data directory or an empty cluster");
  }
  if (shards !== undefined && dataDir === undefined) {
    throw usageError("--shards requires --data-dir");
  }
}

async function restoreInto(
  io: CliIo,
  options: RestoreOptions & {
    readonly dataDir: string;
    readonly configuration: ArchivedConfiguration;
  },
  { archive, moment }: { readonly archive: OpenArchive; readonly moment: FoundMoment },
): Promise<void> {
  const startMs = performance.now();
  using progress = new Progress(io, { unit: "bytes", total: 1 });
  const report = await restoreFolder({
    store: archive.store,
    folder: moment.past.folder,
    to: moment.version,
    prefix: prefixText(options.prefix, options.keyBase64),
    isExactKey: options.isExactKey,
    layout: { shardCount: options.shards },
    renewsTtl: options.renewTtl,
    configuration: options.configuration,
    disk: diskOf(io, options),
    clock: new SystemClock(),
    random: new SeededRandom(seedFromHost()),
    logger: silentLogger,
    dataDirectory: givenPath(io, options.dataDir),
    nodeName: settingDefault("name"),
    onProgress: ({ readBytes, totalBytes }) => progress.update(readBytes, totalBytes),
  });
  progress.stop();
  for (const what of report.leftOut) io.writeError(`skipped: ${what}\n`);
  if (report.leasedCount > 0) io.writeError(`${leasedText(report.leasedCount)}\n`);
  for (const rule of report.paused) io.writeError(`${pausedText(rule)}\n`);
  for (const warning of report.warnings) io.writeError(`${warning}\n`);
  const { notRestored, tokens } = options.configuration;
  printNotRestored(io, notRestored);
  if (tokens.length > 0) {
    io.writeError(
      "API tokens are restored, so every request needs a token: add --access-token-file for your own\n",
    );
  }
  const tookMs = Math.round(performance.now() - startMs);
  if (options.output === "json") return await printJson(io, { ...report, notRestored, tookMs });
  const flags = { "data-dir": options.dataDir, "encryption-key-file": options.encryptionKeyFile };
  await io.write(
    `restored ${sizeText(report.sizeBytes)} in ${grouped(tookMs / 1_000, 1)} s. Now start it: ` +
      `ankylo serve${shellOptions(flags)}\n`,
  );
}
