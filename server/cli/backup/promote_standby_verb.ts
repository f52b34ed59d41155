/**
 * `ankylo promote-standby`: a cluster that follows an archive goes on by itself.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { CliError } from "../support/cli_error.ts";
import { runJob } from "../support/job_follower.ts";
import { printJson } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { printNotRestored } from "./restore_into_cluster.ts";
import { requireStandbyControl, standbyPath } from "./standby_verb.ts";
import { clientOf, moment, type ServerVerbOptions, withServer } from "../support/verb_options.ts";
import type { PromotionCheck } from "../support/responses.ts";

interface PromotionOptions extends ServerVerbOptions {
  readonly to?: string;
  readonly force?: boolean;
  readonly rehearsal?: boolean;
  readonly dryRun?: boolean;
}

export function definePromoteStandby(command: Command, io: CliIo): void {
  command
    .option(
      "--to <time>",
      "replay up to this time or versionstamp, or `latest`, despite a delay or a pause",
      (text: string) => text === "latest" ? text : moment(text),
    )
    .option("--force", "promote even if archived writes are left behind")
    .option(
      "--rehearsal",
      "promote a spare standby as a test: it never archives, and the primary is not affected",
    )
    .option("--dry-run", "check the promotion and change nothing; fails if it would be refused");
  withServer(command, [
    "promote-standby --url http://standby:4512 --dry-run",
    "promote-standby --url http://standby:4512",
    "promote-standby --url http://delayed:4512 --to 14:04",
    "promote-standby --url http://spare:4512 --rehearsal",
  ]);
  command.action(async (options: PromotionOptions) => {
    const client = clientOf(io, options);
    if (options.dryRun) await requireStandbyControl(client, "--dry-run");
    else if (options.to !== undefined) await requireStandbyControl(client, "--to");
    await (options.dryRun ? runCheck : runPromotion)(io, client, options);
  });
}

async function runCheck(
  io: CliIo,
  client: ServerCalls,
  { to, force, rehearsal, output }: PromotionOptions,
): Promise<void> {
  const path = `${standbyPath}/promote/check` as const;
  const request = { method: "POST", json: { to, force, rehearsal }, isReadOnly: true } as const;
  const check = await client.json<PromotionCheck>(path, request);
  if (output === "json") await printJson(io, check);
  else for (const warning of check.warnings) io.writeError(`warning: ${warning}\n`);
  if (check.refusal !== null) throw new CliError("refused", check.refusal.detail);
  if (output === "json") return;
  for (const line of check.leftBehind) io.writeError(`warning: ${line}\n`);
  for (const line of check.notes) io.writeError(`note: ${line}\n`);
  await io.write(`would promote with data as of ${check.time}; nothing was changed\n`);
  if (check.archivedUpTo === null) return;
  await io.write(
    `the primary last archived at ${check.archivedUpTo}\n`,
  );
}

async function runPromotion(
  io: CliIo,
  client: ServerCalls,
  { to, force, rehearsal, output }: PromotionOptions,
): Promise<void> {
  // An older server ignores the body, so a target or a rehearsal goes to a route that it does not have.
  const path = `${standbyPath}/promote${
    rehearsal ? "/rehearsal" : to === undefined ? "" : "/to"
  }` as const;
  const result = await runJob(io, client, { path, name: "promotion", body: { to, force } });
  if (result.paused === undefined) {
    io.writeError("warning: the server runs an older version, which promotes without a check\n");
  }
  if (output === "json") return await printJson(io, result);
  for (const line of result.warnings as string[] | undefined ?? []) {
    io.writeError(`warning: ${line}\n`);
  }
  for (const line of result.notes as string[] | undefined ?? []) io.writeError(`note: ${line}\n`);
  printNotRestored(io, result.notRestored);
  await io.write(`promoted with data as of ${result.time}; the cluster now accepts writes\n`);
  await io.write(
    rehearsal
      ? "this is a rehearsal: its writes are not archived, so discard the cluster afterwards\n"
      : "make sure that the old primary is not running, and redirect the clients\n",
  );
}
