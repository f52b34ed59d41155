/**
 * `ankylo check`: reads every byte of a closed data folder or of a running node.
 *
 * Prints each damaged file, or with `--indexes` the keys that differ from an index. Then the exit code is 1.
 *
 * @module
 */
import type { Command } from "commander";
import { SystemClock } from "../../../storage/env/mod.ts";
import { checkedDirectory } from "../support/caller_paths.ts";
import { CliError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { shownKey } from "../support/entry_text.ts";
import { indexesRoute, type IndexName, keysShown } from "./index_verb.ts";
import { runJob } from "../support/job_follower.ts";
import { flatten, printJson, printPairs, printTable } from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import {
  clientOf,
  credentialFlags,
  type ServerVerbOptions,
  withServer,
} from "../support/verb_options.ts";
import { diskOf, type KeyOptions, withKeys } from "../support/local_disk.ts";
import { replayHost } from "../support/replay_host.ts";
import { settingDefault } from "../../config/settings.ts";
import { excludes, requires } from "../support/argument_checks.ts";

interface CheckOptions extends ServerVerbOptions, KeyOptions {
  readonly dataDir?: string;
  readonly indexes?: boolean;
}

interface IndexReport {
  readonly shardCount: number;
  readonly faultCount: number;
  readonly faults: readonly {
    readonly kind: string;
    readonly key?: string;
    readonly keyBase64?: string;
    readonly index: IndexName | null;
  }[];
}

interface Report {
  readonly isSound: boolean;
  readonly problems: readonly { readonly file: string; readonly message: string }[];
}

export function defineCheck(command: Command, io: CliIo): void {
  command
    .option(
      "--data-dir <dir>",
      `data directory of a stopped node (default ${settingDefault("dataDir")} without --url)`,
    )
    .option("--indexes", "check the indexes for missing and stale entries instead");
  withServer(withKeys(command), [
    "check --data-dir ./data",
    "check --url http://127.0.0.1:4512",
    "check --indexes --url http://127.0.0.1:4512",
  ]);
  excludes(command, "--url", ["--data-dir", "--encryption-key-file"]);
  requires(command, credentialFlags, ["--url"]);
  command.action(async (options: CheckOptions) => {
    if (options.indexes === true) return await checkIndexes(io, options);
    const report = options.url === undefined
      ? await checkOffline(io, options)
      : await runJob<Report>(io, clientOf(io, options), { path: "/v1/admin/check", name: "check" });
    await printReport(io, report, options);
  });
}

async function checkOffline(io: CliIo, options: CheckOptions): Promise<Report> {
  const { checkDataFolder } = await import("../../node/lifecycle.ts");
  using progress = new Progress(io, { unit: "bytes", total: 0 });
  return await checkDataFolder({
    disk: diskOf(io, options),
    clock: new SystemClock(),
    dataDirectory: checkedDirectory(io, options.dataDir),
    onProgress: ({ checkedBytes, totalBytes }) => progress.update(checkedBytes, totalBytes),
  });
}

async function printReport(io: CliIo, report: Report, options: CheckOptions): Promise<void> {
  const { problems, ...counts } = report;
  if (options.output === "json") await printJson(io, report);
  else {
    await printPairs(io, flatten(counts));
    if (problems.length > 0) {
      await printTable(
        io,
        ["file", "problem"],
        problems.map((found) => [found.file, found.message]),
      );
    }
  }
  if (report.isSound && problems.length === 0) return;
  throw new CliError(
    "damage_found",
    `Integrity check failed: ${problems.length} problems were found`,
  );
}

async function checkIndexes(io: CliIo, options: CheckOptions): Promise<void> {
  const { url } = options;
  const report =
    (url === undefined
      ? await checkIndexesOffline(io, options)
      : await runJob(io, clientOf(io, options), {
        path: `${indexesRoute}/check`,
        name: "check",
      })) as IndexReport;
  const { faults, ...counts } = report;
  if (counts.shardCount === 0) {
    throw new CliError("refused", "Cannot check the indexes: this node holds no shard");
  }
  if (options.output === "json") await printJson(io, report);
  else await printPairs(io, flatten(counts));
  if (counts.faultCount === 0) return;
  const rows = faults.map(({ kind, key, keyBase64, index }) => [
    shownKey({ key, keyBase64 }),
    index === null ? "none" : `${keysShown(index)} ${index.fields}`,
    kind,
  ]);
  if (options.output !== "json") await printTable(io, ["key", "index", "fault"], rows);
  const message = `Index check failed: ${counts.faultCount} inconsistencies were found; drop and ` +
    "recreate the affected indexes";
  throw new CliError("damage_found", message);
}

async function checkIndexesOffline(io: CliIo, options: CheckOptions): Promise<object> {
  const { checkFolderIndexes } = await import("../../node/lifecycle.ts");
  const { indexCheckObject } = await import("../../api/routes/admin/indexes.ts");
  using progress = new Progress(io, { unit: "bytes", isDeferred: true });
  return indexCheckObject(
    await checkFolderIndexes({
      onProgress: ({ checkedBytes }) => progress.update(checkedBytes),
      disk: diskOf(io, options),
      ...replayHost(),
      clock: new SystemClock(),
      dataDirectory: checkedDirectory(io, options.dataDir),
    }),
  );
}
