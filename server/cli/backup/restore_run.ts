/**
 * Runs `ankylo restore`: checks the options, and restores into a directory or a cluster.
 *
 * @module
 */
import {
  type ArchivedConfiguration,
  readConfiguration,
  restoreFolder,
  traceRestore,
  untracedRestoreWarning,
} from "../../node/lifecycle.ts";
import { ArchiveError, pausedRuleWarning } from "../../node/mod.ts";
import { SeededRandom, seedFromHost, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import type { FoundMoment, OpenArchive } from "./archive_moment.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { prefixText } from "../support/key_argument.ts";
import { withLocalTimes } from "../support/moment_argument.ts";
import { grouped, printJson, shellOptions, sizeText } from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import { printNotRestored, restoreIntoCluster } from "./restore_into_cluster.ts";
import { type LiveOptions, restoreLive } from "./restore_live.ts";
import { showPlan } from "./restore_plan.ts";
import { leasedText } from "./restore_prefix.ts";
import { openRestoreSource } from "./restore_source.ts";
import { diskOf } from "../support/local_disk.ts";
import { settingDefault } from "../../config/settings.ts";
import { requireYesInScript } from "../support/confirmation.ts";

export interface RestoreOptions extends LiveOptions {
  readonly key?: string;
  readonly all?: boolean;
  readonly dataDir?: string;
  readonly shards?: number;
  readonly withTokens?: boolean;
}

export async function runRestore(io: CliIo, options: RestoreOptions): Promise<void> {
  const { key, all, prefix = all ? "" : undefined, intoPrefix } = options;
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
  if (options.deleteNew && !options.diff && !options.dryRun) {
    requireYesInScript(io, options, "the keys that are new since the recovery target");
  }
  if (dataDir === undefined && prefix !== undefined) return await restoreLive(io, options);
  const { opened, archive, moment, pendingLog } = await openRestoreSource(io, options);
  const { version, past } = moment;
  if (options.dryRun === true) return await showPlan(io, options, { archive, moment });
  if (dataDir !== undefined) {
    const configuration = await readConfiguration({
      store: opened.store,
      revocationStore: opened.withLaterMetadata,
      folder: past.folder,
      pendingLog,
      to: version,
      nowMicros: Date.now() * 1_000,
      withoutTokens: options.withTokens === true ? undefined : "--with-tokens was not given",
    });
    return await restoreInto(
      io,
      { ...options, dataDir, configuration },
      { archive, moment, recordStore: opened.withLaterMetadata },
    );
  }
  // A path counts on this machine, and parameters of a bucket on the nodes too.
  const from = options.from?.startsWith("s3:") === true ? options.from : archive.url;
  await restoreIntoCluster(io, { pendingLog, ...options, from, past: past.folder, to: version });
}

/** Refuses options that have no meaning for what is restored. */
function refuseOthers(options: RestoreOptions): void {
  const { dataDir, prefix, intoPrefix, diff, deleteNew, shards, withTokens } = options;
  const isForCluster = intoPrefix !== undefined || diff === true || deleteNew === true;
  if (isForCluster && (dataDir !== undefined || prefix === undefined)) {
    throw usageError(
      "--into-prefix, --diff and --delete-new require --prefix, --key or --all, and cannot " +
        "be combined with --data-dir",
    );
  }
  if (intoPrefix === "" && deleteNew === true) {
    throw usageError(
      "With an empty --into-prefix, --delete-new would delete all other keys; use `ankylo del --all` first",
    );
  }
  const server = options.url ?? options.token ?? options.tlsCa ?? options.plaintextTokens;
  if (dataDir !== undefined && options.from !== undefined && server !== undefined) {
    throw usageError(
      "--from with --data-dir uses no server; leave out --url and the options for connecting to it",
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
  { archive, moment, recordStore }: {
    readonly archive: OpenArchive;
    readonly moment: FoundMoment;
    readonly recordStore?: OpenArchive["store"];
  },
): Promise<void> {
  const startMs = performance.now();
  using progress = new Progress(io, { unit: "bytes" });
  using phases = new DisposableStack();
  let merging: Progress | undefined;
  const isOutdated = options.archiveAsOf !== undefined;
  const report = await restoreFolder({
    store: archive.store,
    folder: moment.past.folder,
    to: moment.version,
    prefix: prefixText(options.prefix, options.keyBase64),
    isExactKey: options.isExactKey,
    layout: { shardCount: options.shards },
    renewsTtl: options.renewTtl,
    configuration: options.configuration,
    recordStore,
    disk: diskOf(io, options),
    clock: new SystemClock(),
    random: new SeededRandom(seedFromHost()),
    logger: silentLogger,
    dataDirectory: givenPath(io, options.dataDir),
    nodeName: settingDefault("name"),
    onProgress: ({ readBytes, totalBytes }) => progress.update(readBytes, totalBytes),
    onMerged(sizeBytes) {
      progress.stop();
      merging ??= phases.use(new Progress(io, { unit: "bytes merged", isDeferred: true }));
      merging.add(sizeBytes);
    },
  });
  progress.stop();
  merging?.stop();
  const isTraced = !isOutdated && await traceRestore(archive.store, moment.past.folder, report);
  if (!isTraced) io.writeError(`note: ${untracedRestoreWarning}\n`);
  warnOfOwner(io, givenPath(io, options.dataDir));
  for (const what of report.leftOut) io.writeError(`skipped: ${what}\n`);
  if (report.leasedCount > 0) io.writeError(`${leasedText(report.leasedCount)}\n`);
  for (const rule of report.paused) io.writeError(`${pausedRuleWarning(rule)}\n`);
  for (const warning of report.warnings) io.writeError(`${warning}\n`);
  const { notRestored, tokens } = options.configuration;
  printNotRestored(io, notRestored);
  if (tokens.length > 0) {
    io.writeError(
      "API tokens are restored, so every request needs a token: add --access-token-file for your own\n",
    );
  }
  const tookMs = Math.round(performance.now() - startMs);
  if (options.output === "json") {
    return await printJson(io, {
      ...report,
      notRestored: [...moment.missing, ...notRestored],
      tookMs,
    });
  }
  const flags = { "data-dir": options.dataDir, "encryption-key-file": options.encryptionKeyFile };
  await io.write(
    `restored ${sizeText(report.sizeBytes)} in ${grouped(tookMs / 1_000, 1)} s. Now start it: ` +
      `ankylo serve${shellOptions(flags)}\n`,
  );
}

/** Only root can give the files to the directory's owner. This is no error, because the caller may run the node. */
function warnOfOwner(io: CliIo, directory: string): void {
  const { uid } = Deno.statSync(directory);
  if (uid === 0 || uid === Deno.statSync(`${directory}/NODE`).uid) return;
  io.writeError(
    `warning: the owner of ${directory} cannot read the restored files; ` +
      `if that user runs the node, first run chown -R ${uid} on the directory\n`,
  );
}
