/**
 * `ankylo undo`: reverts selected writes in the running cluster.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { withArchive } from "../backup/archive_options.ts";
import type { CliIo } from "../cli_io.ts";
import { withExamples } from "../support/verb_options.ts";
import { operations } from "./selection.ts";
import type { UndoOptions } from "./undo_run.ts";
import { yesHelp } from "../support/confirmation.ts";

export function defineUndo(command: Command, io: CliIo): void {
  command
    .option("-p, --prefix <prefix>", "revert writes to keys with this prefix")
    .option("-k, --key <key>", "revert writes to this key")
    .option("--all", "revert writes to any key")
    .option("--key-base64", "the key or prefix is base64-encoded")
    .requiredOption(
      "--since <time>",
      'only writes after this time, versionstamp or restore point, such as 14:05 or "5 minutes ago"',
    )
    .option("--until <time>", "only writes up to and including this one (default: now)")
    .option("--by <token>", "only writes by the access token with this name or ID")
    .option(
      "--site <name>",
      "only writes made in the linked cluster with this name, or in this one",
    )
    .addOption(
      new Option(
        "--op <kind>",
        "only this operation; delete includes partition drops, and undo means the writes of an undo",
      ).choices(operations),
    )
    .option("--diff", "show the preview without changing anything")
    .addOption(new Option("--dry-run", "same as --diff").implies({ diff: true }))
    .option("-y, --yes", yesHelp);
  withExamples(withArchive(command, "where this machine finds the cluster's archive"), [
    'undo --prefix user/ --since "5 minutes ago" --op delete',
    "undo --prefix user/ --since 14:05 --until 14:10 --by cleanup --diff",
    "undo --all --since before-migration --by migrator --yes",
  ]);
  command.action(async (options: UndoOptions) => {
    const { runUndo } = await import("./undo_run.ts");
    await runUndo(io, options);
  });
}
