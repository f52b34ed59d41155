/**
 * `ankylo promote-standby`: makes a standby the primary in a failover, or rehearses that.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { runJob } from "../support/job_follower.ts";
import { printJson, visible } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { printNotRestored } from "./restore_into_cluster.ts";
import { standbyPath } from "./standby_verb.ts";
import { clientOf, moment, type ServerVerbOptions, withServer } from "../support/verb_options.ts";
import type { PromotionCheck } from "../support/responses.ts";

interface PromotionOptions extends ServerVerbOptions {
  readonly to?: string;
  readonly force?: boolean;
  readonly rehearsal?: boolean;
  readonly serveEtcd?: boolean;
  readonly dryRun?: boolean;
}

export function definePromoteStandby(command: Command, io: CliIo): void {
  command
    .option(
      "--to <time>",
      "replay up to this time or versionstamp, or `latest`, despite a delay or a pause",
      (text: string) => text === "latest" ? text : moment(text),
    )
    .option(
      "--force",
      "promote even if the primary is alive, a cluster cannot be fenced, or archived writes are left behind",
    )
    .option(
      "--rehearsal",
      "promote a spare standby as a test: it never archives, and the primary is not affected",
    )
    .option("--serve-etcd", "let a rehearsal serve etcd clients, which take it for the primary")
    .option("--dry-run", "check the promotion and change nothing; fails if it would be refused");
  withServer(command, [
    "promote-standby --url https://standby:4512 --dry-run",
    "promote-standby --url https://standby:4512",
    "promote-standby --url https://delayed:4512 --to 14:04",
    "promote-standby --url https://spare:4512 --rehearsal",
  ]);
  command.action(async (options: PromotionOptions) => {
    if (options.serveEtcd && !options.rehearsal) throw usageError("--serve-etcd needs --rehearsal");
    const client = clientOf(io, options);
    await (options.dryRun ? runCheck : runPromotion)(io, client, options);
  });
}

async function runCheck(io: CliIo, client: ServerCalls, options: PromotionOptions): Promise<void> {
  const check = await fetchCheck(client, options);
  if (options.output === "json") await printJson(io, check);
  else printLines(io, "warning", check.warnings);
  if (check.refusal !== null) throw new CliError("refused", check.refusal.detail);
  if (options.output === "json") return;
  printLines(io, "warning", check.leftBehind);
  await io.write(`would promote with data as of ${check.time}; nothing was changed\n`);
  if (check.archivedUpTo !== null) {
    await io.write(`the primary last archived at ${check.archivedUpTo}\n`);
  }
  for (const effect of check.effects) await io.write(`${visible(effect)}\n`);
}

async function runPromotion(
  io: CliIo,
  client: ServerCalls,
  options: PromotionOptions,
): Promise<void> {
  const { to, force, rehearsal, serveEtcd, output } = options;
  const printed = rehearsal ? [] : await announce(io, client, options);
  const variant = rehearsal ? "/rehearsal" : to === undefined ? "" : "/to";
  const path = `${standbyPath}/promote${variant}` as const;
  const body = { to, force, serveEtcd };
  const result = await runJob(io, client, { path, name: "promotion", body });
  if (output === "json") return await printJson(io, result);
  const { warnings = [] } = result as { warnings?: string[] };
  printLines(io, "warning", warnings.filter((line) => !printed.includes(line)));
  printNotRestored(io, result.notRestored);
  await io.write(`promoted with data as of ${result.time}; the cluster now accepts writes\n`);
  await io.write(
    rehearsal
      ? "this is a rehearsal: its writes are not archived, so discard the cluster afterwards\n"
      : "make sure that the old primary is not running, and redirect the clients\n",
  );
  if (rehearsal && !serveEtcd) await io.write("without --serve-etcd, it refuses etcd clients\n");
}

/** Says what the promotion will fence and delete, before it is requested. Returns the warnings that it has printed. */
async function announce(
  io: CliIo,
  client: ServerCalls,
  options: PromotionOptions,
): Promise<readonly string[]> {
  const check = await fetchCheck(client, options).catch((error) => {
    // The promotion checks for itself, and may be a repeat.
    if (!(error instanceof CliError)) throw error;
    return undefined;
  });
  if (check?.refusal !== null) return [];
  printLines(io, "note", check.effects);
  printLines(io, "warning", check.warnings);
  return check.warnings;
}

function fetchCheck(
  client: ServerCalls,
  { to, force, rehearsal }: PromotionOptions,
): Promise<PromotionCheck> {
  const request = { method: "POST", json: { to, force, rehearsal }, isReadOnly: true } as const;
  return client.json<PromotionCheck>(`${standbyPath}/promote/check`, request);
}

function printLines(io: CliIo, label: "warning" | "note", lines: readonly string[]): void {
  for (const line of lines) io.writeError(`${label}: ${visible(line)}\n`);
}
