/**
 * `ankylo restore`: brings a past state back out of an archive.
 *
 * ```
 * --data-dir DIR                 everything, or one prefix, into a new folder   (server/backup/restored_folder.ts)
 * --prefix P, --key K            one prefix or key into the running cluster     (restore_prefix.ts)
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
} from "../node/mod.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../storage/env/mod.ts";
import { seedFromHost } from "../assemble.ts";
import { choicesText, type FoundMoment, type OpenArchive, unrelatedTo } from "./archive_moment.ts";
import { type ArchiveOptions, openArchive, withArchive } from "./archive_options.ts";
import { CliError, usageError } from "./cli_error.ts";
import { type CliIo, givenPath } from "./cli_io.ts";
import { prefixText } from "./key_argument.ts";
import { localTimeText, momentHelp, withLocalTimes } from "./moment_argument.ts";
import { ageText, grouped, printJson, Progress, shellOptions, sizeText } from "./output.ts";
import { printNotRestored, restoreIntoCluster } from "./restore_into_cluster.ts";
import { showPlan } from "./restore_plan.ts";
import { type PrefixOptions, restorePrefix } from "./restore_prefix.ts";
import { findRestoreSource } from "./restore_source.ts";
import { diskOf, wholeNumber, withExamples } from "./verb_options.ts";

interface RestoreOptions extends ArchiveOptions, PrefixOptions {
  readonly to: string;
  readonly key?: string;
  readonly dataDir?: string;
  readonly shards?: number;
  readonly dryRun?: boolean;
  readonly withTokens?: boolean;
  readonly pendingLog?: string;
}

/** Distance of versions from the clock here, from which on a time may mean something else than is meant. */
const aheadMsMax = 60_000;

export function addRestore(program: Command, io: CliIo): void {
  const command = program
    .command("restore")
    .description("bring a past state back: into a new data folder, or into the running cluster")
    .requiredOption("--to <moment>", `the state then, itself included: ${momentHelp}`, once("--to"))
    .option("--data-dir <dir>", "a new folder, which `serve` opens as a cluster of its own")
    .option(
      "--shards <n>",
      "number of shards in the new folder; as before by default",
      wholeNumber(1, 64),
    )
    .option("-p, --prefix <prefix>", "only keys with this prefix", once("--prefix"))
    .option("-k, --key <key>", "only this key", once("--key"))
    .option("--key-base64", "the key or the prefixes are given as base64")
    .option("--into-prefix <prefix>", "in the running cluster: the keys begin with this instead")
    .option("--diff", "in the running cluster: only show what would change")
    .option("--delete-new", "in the running cluster: delete keys that did not exist then")
    .option("--with-tokens", "also restore API tokens, except those that were revoked since")
    .option(
      "--pending-log <name>",
      "the pending log to read if clones wrote several, or none",
      once("--pending-log"),
    )
    .option("--renew-ttl", "keys that expire live again for the time that they had left then")
    .option(
      "--dry-run",
      "only say what would be read, how long that takes, and what has expired since",
    )
    .option("-y, --yes", "change the running cluster without asking");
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
  const opened = await openArchive(io, options);
  const { store, moment, pendingLog } = await findRestoreSource(io, opened, options);
  const archive = { ...opened, store };
  const { version, past } = moment;
  io.writeError(
    `the state of ${localTimeText(version)}, out of ${past.folder || archive.target}\n`,
  );
  const unrelated = await unrelatedTo(archive, past);
  if (unrelated.length > 0) {
    io.writeError(
      `this timeline is not known to continue earlier ones: ${choicesText(archive, unrelated)}\n`,
    );
  }
  if (version === past.reach.at(-1)?.to && past.logEnd > version) {
    io.writeError(
      `the cluster went on until ${localTimeText(past.logEnd)}, but the log has a gap: ` +
        "later writes are not restored\n",
    );
  }
  const aheadMs = (past.reach.at(-1)?.to ?? 0) / 1_000 - Date.now();
  if (aheadMs > aheadMsMax) {
    const note = `its versions ran ahead of this clock, by ${ageText(aheadMs)} at the end`;
    io.writeError(`${note}: --to means the time that they have\n`);
  }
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
  if (prefix !== undefined) {
    return await restorePrefix(io, { ...options, prefix }, { archive, moment });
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
      "Cannot restore so: --into-prefix, --diff and --delete-new go with --prefix or --key, and without --data-dir",
    );
  }
  if (withTokens === true && dataDir === undefined && prefix !== undefined) {
    throw usageError("Cannot restore: --with-tokens needs a new folder or an empty cluster");
  }
  if (shards !== undefined && dataDir === undefined) {
    throw usageError("Cannot restore so: --shards is for a new folder, named by --data-dir");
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
  const progress = new Progress(io, { unit: "bytes", total: 1 });
  try {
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
      nodeName: "node1",
      onProgress: ({ readBytes, totalBytes }) => progress.update(readBytes, totalBytes),
    });
    progress.stop();
    for (const what of report.leftOut) io.writeError(`passed over: ${what}\n`);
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
  } finally {
    progress.stop();
  }
}
