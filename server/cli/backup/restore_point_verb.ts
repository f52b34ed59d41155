/**
 * `ankylo restore-point`: names the present moment, so that one can return to it.
 *
 * @module
 */
import type { Command } from "commander";
import { archivePath, type TargetOptions, withTarget } from "./archive_options.ts";
import type { CliIo } from "../cli_io.ts";
import { momentText } from "../support/moment_text.ts";
import { printJson, printTable } from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import { showProblems } from "../support/stall_reasons.ts";
import { clientOf, withExamples } from "../support/verb_options.ts";
import type { RestorePoints } from "../support/responses.ts";

const route = "/v1/admin/restore-points";
/** A node that has just started may ship its log a minute later. */
const patience = { "ankylo-timeout": "5m" };

export function defineRestorePoint(command: Command, io: CliIo): void {
  withExamples(command, ["restore-point create before-upgrade", "restore-point list"]);

  const create = command
    .command("create")
    .description(
      "create a restore point at the current time. Returns once the log is archived up to it",
    )
    .argument("<name>", "letters, digits and . _ -, beginning with a letter");
  withExamples(withTarget(create), ["restore-point create before-upgrade"]);
  create.action(async (name: string, options: TargetOptions) => {
    const path = archivePath(route, options, { name });
    const client = clientOf(io, options);
    using progress = new Progress(io, { unit: "bytes", isDeferred: true });
    using _reasons = showProblems(progress, client, ({ code }) => code === "archive_late");
    const made = await client.json(path, { method: "POST", headers: patience });
    progress.stop();
    if (options.output === "json") return await printJson(io, made);
    await io.write(`${name} is ${momentText(String(made.time))}\n`);
  });

  const list = command.command("list", { isDefault: true }).description("list restore points");
  withExamples(withTarget(list), ["restore-point list"]);
  list.action(async (options: TargetOptions) => {
    const answer = await clientOf(io, options).json<RestorePoints>(archivePath(route, options));
    if (options.output === "json") return await printJson(io, answer);
    const points = answer.points;
    await printTable(
      io,
      ["name", "time"],
      points.map(({ name, time }) => [name, momentText(time)]),
    );
  });

  const remove = command
    .command("delete")
    .description(
      "delete a restore point. Its point in time remains restorable until the backups expire",
    )
    .argument("<name>", "name of the restore point");
  withExamples(withTarget(remove), ["restore-point delete before-upgrade"]);
  remove.action(async (name: string, options: TargetOptions) => {
    const path = archivePath(route, options, { name });
    const answer = await clientOf(io, options).json(path, { method: "DELETE" });
    if (options.output === "json") return await printJson(io, answer);
    await io.write(answer.deleted === false ? "there was no such restore point\n" : "deleted\n");
  });
}
