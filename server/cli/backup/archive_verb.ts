/**
 * `ankylo archive`: shows how far the log is archived, and tests the access to the archive.
 *
 * @module
 */
import type { Command } from "commander";
import {
  type ArchiveOptions,
  archivePath,
  type TargetOptions,
  withArchiveOrServer,
} from "./archive_options.ts";
import { addArchiveFind } from "./archive_find_verb.ts";
import { runTask } from "./backup_verb.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError } from "../support/cli_error.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { momentText } from "../support/moment_text.ts";
import { ageText, printJson, printPairs, sizeText, visible } from "../support/output.ts";
import {
  clientOf,
  type ServerVerbOptions,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import type { Archive, Archives, SwitchoverStatus } from "../support/responses.ts";

const route = "/v1/admin/archive";

export function defineArchive(command: Command, io: CliIo): void {
  withExamples(command, ["archive", "archive check", "archive check --from s3://shop/backup"]);

  const status = command
    .command("status", { isDefault: true })
    .description("show archive lag, recent backups and the data at risk if the cluster were lost");
  withServer(status, ["archive status", "archive status --output json"]);
  status.action((options: ServerVerbOptions) => runStatus(io, options));

  addArchiveFind(command, io);

  const check = command
    .command("check")
    .description(
      "test access to the archive. Writes, lists, reads and deletes a test object " +
        "and, without --from, waits for the log to be archived. Warns of threats to the recovery window. On a standby, tests the permissions for a promotion",
    ).option("--strict", "exit with 1 if the recovery window is threatened");
  withExamples(withArchiveOrServer(check), [
    "archive check",
    "archive check --from s3://shop/backup",
  ]);
  check.action((options: ArchiveOptions) => runCheck(io, options));

  const forget = command
    .command("forget")
    .description(
      "stop retaining log for an archive that is no longer configured. The archive's " +
        "contents are not deleted",
    )
    .argument("<url>", "archive URL, as shown by `archive status`");
  withServer(forget, ["archive forget file:///backup"]);
  forget.action(async (target: string, options: ServerVerbOptions) => {
    const path = archivePath(route, { ...options, target });
    const answer = await clientOf(io, options).json(path, { method: "DELETE" });
    if (options.output === "json") return await printJson(io, answer);
    await io.write("forgotten\n");
  });
}

async function runStatus(io: CliIo, options: TargetOptions): Promise<void> {
  const answer = await clientOf(io, options).json<Archives>(route);
  if (options.output === "json") return await printJson(io, answer);
  const { archives, role, follows } = answer;
  if (role !== undefined) {
    const what = role.replace("-", " ") + (follows === undefined ? "" : ` of ${visible(follows)}`);
    await io.write(`the cluster is a ${what}, and does not archive: ask the primary\n`);
  } else if (archives.length === 0) {
    return await io.write("no archive is configured: start the data nodes with --archive URL\n");
  }
  for (const archive of archives) {
    await printPairs(io, pairsOf(archive, Date.now()));
    // As long as the error of a store: no cell of a table.
    const waiting = archive.waiting ?? archive.job?.waiting;
    if (waiting !== undefined) await io.write(`waiting: ${waiting}\n`);
    for (const threat of archive.window?.threats ?? []) {
      await io.write(`threat: ${visible(threat)}\n`);
    }
  }
}

/** Returns an archive as named values for people. What matters most comes first. */
export function pairsOf(archive: Archive, nowMs: number): [string, string][] {
  const { job, lastDrill } = archive;
  const loss = lossText(archive);
  const none = loss === "not known yet" ? loss : "never";
  const shown = (time: string | null) => time === null ? none : momentText(time);
  const pairs: [string, string][] = [
    ["archive", archive.target],
    ["data at risk (RPO)", loss],
  ];
  if (archive.window !== undefined) {
    const { state, spans } = archive.window;
    const gaps = spans.length > 1
      ? `, with ${spans.length - 1} gap${spans.length > 2 ? "s" : ""}`
      : "";
    const since = state === "restorable" ? ` from ${shown(spans[0].from)}${gaps}` : "";
    pairs.push(["recovery window", state + since]);
  }
  if (job !== null) {
    const share = job.totalBytes === 0
      ? ""
      : `, ${sizeText(job.doneBytes)} of ${sizeText(job.totalBytes)}`;
    pairs.push(["running job", `${job.type}${share}${leftText(job, nowMs)}`]);
  }
  pairs.push(
    ["log archived up to", shown(archive.archivedTo)],
    ["log backlog", archive.backlogBytes === null ? "" : sizeText(archive.backlogBytes)],
    ["last full backup", shown(archive.lastFull)],
    ["last backup", shown(archive.lastBackup)],
  );
  if (lastDrill !== null) {
    const result = lastDrill.passed
      ? `passed, restored in ${ageText(lastDrill.rtoMs ?? 0)}`
      : `failed: ${lastDrill.reason}`;
    pairs.push(["last drill", `${shown(lastDrill.time)}, ${result}`]);
  }
  for (const { from, to, reason } of archive.gaps) {
    pairs.push(["gap", `${shown(from)} to ${shown(to)}: ${reason}`]);
  }
  pairs.push(["archiving node", archive.node ?? ""]);
  return pairs;
}

function lossText({ protected: isProtected, rpoMs, phase }: Archive): string {
  const isStarting = !isProtected && ["watching", "comparing"].includes(phase);
  if (isStarting || phase === "silent") return "not known yet";
  if (!isProtected || rpoMs === null) return "everything: not protected yet";
  return rpoMs === 0 ? "nothing" : `the last ${ageText(rpoMs)}`;
}

/** Returns the time that a job still needs if it goes on as until now. */
function leftText(job: NonNullable<Archive["job"]>, nowMs: number): string {
  const { doneBytes, totalBytes, startedAt } = job;
  if (doneBytes === 0 || totalBytes <= doneBytes) return "";
  const leftMs = (nowMs - Date.parse(startedAt)) * (totalBytes / doneBytes - 1);
  return leftMs < 0 ? "" : `, ${ageText(leftMs)} left`;
}

async function runCheck(
  io: CliIo,
  options: ArchiveOptions & { readonly strict?: boolean },
): Promise<void> {
  let found: Record<string, unknown>;
  try {
    found = await runTask(io, "check", {}, options);
  } catch (error) {
    if (!(error instanceof CliError) || error.code !== "standby") throw error;
    // This request fails too if one of the URLs may be an unreachable primary.
    const client = clientOf(io, options);
    if ((await client.json<Archives>(route)).role !== "standby") throw error;
    return await checkStandby(io, client, options);
  }
  await (options.output === "json" ? printJson(io, found) : printCheck(io, found));
  const threats = (found.threats ?? []) as readonly string[];
  if (options.strict && threats.length > 0) {
    throw new CliError("check_failed", `The check failed: ${threats.join("; ")}`);
  }
  for (const threat of threats) io.writeError(`warning: ${visible(threat)}\n`);
}

async function printCheck(io: CliIo, found: Record<string, unknown>): Promise<void> {
  const { tookMs, archivedMs, remarks } = found;
  await io.write(`an object was written, listed, read and deleted in ${ageText(Number(tookMs))}\n`);
  if (typeof archivedMs === "number") {
    await io.write(`the log was archived after ${ageText(archivedMs)}\n`);
  }
  for (const remark of remarks as readonly string[]) await io.write(`note: ${remark}\n`);
}

/** Has all data nodes of a standby probe the archives, as a switchover would. */
async function checkStandby(
  io: CliIo,
  client: ServerCalls,
  { output }: ArchiveOptions,
): Promise<void> {
  const path = "/v1/admin/switchover";
  const { clusterId, standby } = await client.json<SwitchoverStatus>(path);
  if (standby?.state !== "following") {
    throw new CliError(
      "standby",
      "Cannot check: the cluster is starting, or being restored or promoted",
    );
  }
  const json = { step: "probe", clusterId };
  const { readiness } = await client.json<SwitchoverStatus>(path, { method: "POST", json });
  const { failures = [], warnings = [] } = readiness ?? {};
  if (failures.length > 0) {
    throw new CliError("check_failed", `The check failed: ${failures.join(". ")}`);
  }
  if (output === "json") return await printJson(io, { role: "standby", remarks: warnings });
  await io.write("the standby can register, fence the primary, and archive after a promotion\n");
  for (const warning of warnings) await io.write(`note: ${visible(warning)}\n`);
}
