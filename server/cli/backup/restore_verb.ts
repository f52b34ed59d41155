/**
 * `ankylo restore`: brings a past state back out of an archive, or out of retained versions.
 *
 * ```
 * --data-dir DIR                 everything, or one prefix, into a new folder   (server/backup/restore/restored_folder.ts)
 * --prefix P, --key K, --all     these keys into the running cluster            (restore_live.ts)
 * neither                        everything into an empty running cluster       (restore_into_cluster.ts)
 * ```
 *
 * @module
 */
import type { Command } from "commander";
import { withArchive, withArchiveAsOf } from "./archive_options.ts";
import type { CliIo } from "../cli_io.ts";
import { momentHelp } from "../support/moment_argument.ts";
import { wholeNumber, withExamples } from "../support/verb_options.ts";
import { settingBounds } from "../../config/settings.ts";
import type { RestoreOptions } from "./restore_run.ts";
import { excludes } from "../support/argument_checks.ts";

export function defineRestore(command: Command, io: CliIo): void {
  command
    .requiredOption("--to <time>", `recovery target (inclusive): ${momentHelp}`)
    .option(
      "--data-dir <dir>",
      "restore into this new data directory, which `serve` opens as a new cluster",
    )
    .option(
      "--shards <n>",
      "number of shards in the new directory (default: as in the backup)",
      wholeNumber(...settingBounds("shards")),
    )
    .option("-p, --prefix <prefix>", "only keys with this prefix")
    .option("-k, --key <key>", "only this key")
    .option("--all", "live restore of all keys, into a cluster that need not be empty")
    .option("--key-base64", "the key or prefixes are base64-encoded")
    .option(
      "--into-prefix <prefix>",
      "live restore: write the keys under this prefix instead; '' removes the prefix",
    )
    .option("--diff", "live restore: show the differences without changing anything")
    .option(
      "--delete-new",
      "live restore: also delete keys that did not exist at the recovery target",
    )
    .option("--with-tokens", "also restore API tokens, except those that were revoked since")
    .option(
      "--pending-log <name>",
      "the pending log to read if clones wrote several, or none",
    )
    .option("--renew-ttl", "give expiring keys the TTL they had left at the recovery target")
    .option(
      "--dry-run",
      "show the size, estimated duration and number of expired keys without restoring",
    )
    .option(
      "-y, --yes",
      "skip the confirmation prompt; required for --delete-new without a terminal",
    );
  withExamples(withArchiveAsOf(withArchive(command)), [
    "restore --from file:///backup --to 14:05 --data-dir ./restored",
    "restore --from s3://bucket/shop --to latest --data-dir ./restored --shards 4",
    "restore --from s3://bucket/shop --archive-as-of 14:05 --to latest --data-dir ./restored",
    'restore --to "yesterday 18:00" --prefix city/FR/ --diff',
    'restore --to "yesterday 18:00" --prefix city/FR/',
    "restore --to 14:05 --key user/1",
    "restore --from s3://bucket/shop --to latest --url https://new-cluster:4512",
  ]);
  excludes(command, "--all", ["--prefix", "--key", "--data-dir"]);
  excludes(command, "--diff", ["--dry-run"]);
  command.action(async (options: RestoreOptions) => {
    const { runRestore } = await import("./restore_run.ts");
    await runRestore(io, options);
  });
}
