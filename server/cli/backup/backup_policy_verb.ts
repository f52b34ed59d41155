/**
 * `ankylo backup policy`: shows and changes the recovery window and the schedules of an archive.
 *
 * @module
 */
import { Argument, type Command } from "commander";
import { ignore } from "../../../storage/env/mod.ts";
import { settingBounds } from "../../config/settings.ts";
import { policyFieldNames, policyFields, policyValueText } from "../../node/defaults.ts";
import type { backupPolicySchema } from "../../api/routes/admin/backup_policy.ts";
import type { TypeOf } from "../../formats/schema_types.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { momentText } from "../support/moment_text.ts";
import { printJson, printTable } from "../support/output.ts";
import { clientOf, keepDuration, wholeNumber, withExamples } from "../support/verb_options.ts";
import { archivePath, type TargetOptions, withTarget } from "./archive_options.ts";
import { confirmLoss } from "../support/confirmation.ts";

type Policy = TypeOf<typeof backupPolicySchema>;

interface ChangeOptions extends TargetOptions {
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

type SetOptions =
  & ChangeOptions
  & Partial<Record<"keep" | "full" | "differential" | "incremental" | "drill", string>>
  & { readonly keepFull?: number };

const route = "/v1/admin/backup-policy";

export function defineBackupPolicy(command: Command, io: CliIo): void {
  command.description("show or change the recovery window and the backup schedules").helpCommand(
    false,
  );
  withExamples(command, ["backup policy", "backup policy set --keep 365d"]);

  const show = command.command("show", { isDefault: true }).description(
    "show each value and its source",
  );
  withExamples(withTarget(show), ["backup policy show"]);
  show.action(async (options: TargetOptions) => {
    await printPolicy(
      io,
      await clientOf(io, options).json<Policy>(archivePath(route, options)),
      options,
    );
  });

  const set = command.command("set")
    .description("store values that override the nodes' flags, and that successors inherit")
    .option("--keep <duration>", "point-in-time recovery window", keepDuration)
    .option(
      "--keep-full <n>",
      "minimum number of full backups to keep, regardless of age",
      wholeNumber(...settingBounds("backupKeepFull")),
    )
    .option("--full <cron>", "schedule of full backups, or never")
    .option("--differential <cron>", "schedule of differential backups, or never")
    .option("--incremental <cron>", "schedule of incremental backups, or never")
    .option("--drill <cron>", "schedule of restore drills, or never");
  withExamples(withChangeOptions(set), ['backup policy set --keep 365d --drill "0 5 * * 1"']);
  set.action(async (options: SetOptions) => {
    const { keep, keepFull, full, differential, incremental, drill } = options;
    const query = { keep, keep_full: keepFull?.toString(), full, differential, incremental, drill };
    if (Object.values(query).every((value) => value === undefined)) {
      throw usageError("Nothing to set: give --keep, --keep-full or a schedule");
    }
    await changePolicy(io, query, options);
  });

  const reset = command.command("reset")
    .description("return a field to its flag, or else to its default")
    .addArgument(
      new Argument("<field>", "field to reset").choices(Object.values(policyFieldNames)),
    );
  withExamples(withChangeOptions(reset), ["backup policy reset drill"]);
  reset.action((field: string, options: ChangeOptions) =>
    changePolicy(io, { reset: field }, options)
  );
}

function withChangeOptions(command: Command): Command {
  command
    .option("--dry-run", "show the result and what it would delete, without changing anything")
    .option("-y, --yes", "do not ask before a change that deletes backups");
  return withTarget(command);
}

async function changePolicy(
  io: CliIo,
  query: Readonly<Record<string, string | undefined>>,
  options: ChangeOptions,
): Promise<void> {
  const client = clientOf(io, options);
  const send = (more: Readonly<Record<string, string>>): Promise<Policy> =>
    client.json<Policy>(archivePath(route, options, { ...query, ...more }), { method: "POST" });
  const preview = send({ dry_run: "true" });
  if (options.dryRun) return await printPolicy(io, await preview, options);
  // With --yes, the policy can be changed while the archive is unreachable.
  const time = (await (options.yes ? preview.catch(ignore(CliError)) : preview))?.deletesBefore;
  if (time && !options.yes) confirmLoss(io, lossText(time));
  await printPolicy(io, await send({}), options);
  if (time && options.yes) io.writeError(`${lossText(time)}\n`);
}

function lossText(time: string): string {
  return `This policy deletes the backups of times before ${momentText(time)}`;
}

async function printPolicy(io: CliIo, policy: Policy, options: ChangeOptions): Promise<void> {
  if (options.output === "json") return await printJson(io, policy);
  const { target, values, sources, deletesBefore } = policy;
  await io.write(`${target}${options.dryRun ? " (dry run: nothing was changed)" : ""}\n`);
  const rows = policyFields.map((
    field,
  ) => [policyFieldNames[field], policyValueText(values, field), sources[field]]);
  await printTable(io, ["field", "value", "source"], rows);
  if (values.keepMs === null) await io.write("No backup expires until you set --keep\n");
  if (deletesBefore !== null) await io.write(`${lossText(deletesBefore)}\n`);
}
