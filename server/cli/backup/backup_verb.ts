/**
 * `ankylo backup`: makes backups, shows what can be restored, and looks after the archive.
 *
 * @module
 */
import type { Command } from "commander";
import { SystemClock } from "../../../storage/env/mod.ts";
import { readQuery } from "../../formats/fields.ts";
import { parseTime, parseVersionstamp, timeText } from "../../formats/times.ts";
import type { ArchiveTask } from "../../api/archive_tasks/archive_tasks.ts";
import type { BackupsView, BackupView, PastView } from "../../api/archive_tasks/backups_view.ts";
import { timelineUrl } from "../../config/archive_url.ts";
import {
  archiveOf,
  type ArchiveOptions,
  archivePath,
  keyFileOptions,
  openArchive,
  openForReading,
  type TargetOptions,
  versionsAdvice,
  withArchiveAsOf,
  withArchiveOrServer,
  withTarget,
} from "./archive_options.ts";
import { defineBackupPolicy } from "./backup_policy_verb.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import {
  type Findings,
  verificationFailure,
} from "../../api/archive_tasks/verification_failure.ts";
import type { CliIo } from "../cli_io.ts";
import { queryOf } from "../support/key_argument.ts";
import { runJob } from "../support/job_follower.ts";
import { localTimeText, readMoment } from "../support/moment_argument.ts";
import { momentText, reachText, zoneText } from "../support/moment_text.ts";
import {
  ageText,
  flatten,
  grouped,
  type OutputForm,
  printJson,
  printPairs,
  printTable,
  shellOptions,
  shellWord,
  sizeText,
  visible,
} from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import { clientOf, keepDuration, wholeNumber, withExamples } from "../support/verb_options.ts";
import { diskOf } from "../support/local_disk.ts";
import { settingBounds } from "../../config/settings.ts";
import { excludes } from "../support/argument_checks.ts";
import { confirmLoss, requireYesInScript, yesHelp } from "../support/confirmation.ts";

const route = "/v1/admin/backups";
const timeHelp = '14:05, "yesterday 14:05", "2026-12-03 14:05" or a versionstamp';

const kinds = {
  full: "back up a consistent snapshot of all data",
  incremental: "back up the changes since the last backup",
  differential: "back up the changes since the last full backup",
  drill: "restore into a temporary directory and compare the result with the cluster",
} as const;

export function defineBackup(command: Command, io: CliIo): void {
  withExamples(command, [
    "backup",
    "backup full",
    "backup list --from file:///backup",
    'backup keep year-2026 --at "2026-12-31 23:00"',
  ]);
  addReading(command, io);
  for (const [type, description] of Object.entries(kinds)) {
    const making = command.command(type).description(description);
    withExamples(withTarget(making), [`backup ${type}`]);
    making.action((options: TargetOptions) => runMaking(io, type, options));
  }
  addUpkeep(command, io);
  defineBackupPolicy(command.command("policy"), io);
}

function addReading(command: Command, io: CliIo): void {
  const list = command
    .command("list", { isDefault: true })
    .description("list backups and the recovery window");
  withExamples(withArchiveAsOf(withArchiveOrServer(list)), [
    "backup",
    "backup list --from s3://shop/backup --output json",
    'backup list --from s3://shop/backup --archive-as-of "yesterday 14:05"',
  ]);
  list.action(async (options: ArchiveOptions) => {
    const view = await backupsOf(io, options);
    if (options.output === "json") return await printJson(io, view);
    await printBackups(io, view, options);
  });

  const info = command
    .command("info")
    .description("show the details of a backup")
    .argument("<name>", "backup name, or a unique suffix of it");
  withExamples(withArchiveAsOf(withArchiveOrServer(info)), ["backup info 7c1d"]);
  info.action(async (name: string, options: ArchiveOptions) => {
    const backup = findBackup(await backupsOf(io, options), name);
    if (options.output === "json") return await printJson(io, backup);
    await printPairs(io, flatten(backup));
  });
}

function addUpkeep(command: Command, io: CliIo): void {
  const verify = command
    .command("verify")
    .description("read the entire archive and report corrupt or missing objects");
  withExamples(withArchiveAsOf(withArchiveOrServer(verify)), [
    "backup verify",
    "backup verify --from file:///backup",
  ]);
  verify.action(async (options: ArchiveOptions) => {
    const found = await runTask(io, "verify", {}, options);
    await print(io, found, options, verifyText);
    const failure = verificationFailure(found);
    if (failure !== undefined) {
      throw new CliError("object_damaged", `Archive verification failed: ${visible(failure)}`);
    }
  });

  const expire = command
    .command("expire")
    .description("delete backups and log segments older than the retention period")
    .option("--keep <duration>", "retention period (default: the backup policy's)", keepDuration)
    .option(
      "--keep-full <n>",
      "minimum number of full backups to keep, regardless of age",
      wholeNumber(...settingBounds("backupKeepFull")),
    )
    .option(
      "--drop-timeline <name>",
      "delete this entire timeline instead, or the kept backup TIMELINE/kept/NAME, as named by `backup list`",
    )
    .option("--dry-run", "show what would be deleted, without deleting it")
    .option("-y, --yes", yesHelp);
  withExamples(withArchiveOrServer(expire), [
    "backup expire --dry-run",
    "backup expire --keep 90d",
    "backup expire --drop-timeline 20261217T030000-3f2a91c4/kept/year-2026",
  ]);
  excludes(expire, "--drop-timeline", ["--keep", "--keep-full"]);
  expire.action(async (options: ArchiveOptions & ExpireOptions) => {
    const { keep, keepFull, dropTimeline } = options;
    const given = {
      keep,
      keep_full: keepFull === undefined ? undefined : String(keepFull),
      drop_past: dropTimeline,
    };
    await runExpire(io, given, options);
  });

  const keep = command
    .command("keep")
    .description("save a point in time as a backup that never expires")
    .argument("<name>", "name of the kept backup")
    .option("--at <time>", `point in time: ${timeHelp} (default: latest)`);
  withExamples(withArchiveOrServer(keep), ['backup keep year-2026 --at "2026-12-31 23:00"']);
  keep.action(async (name: string, options: ArchiveOptions & { readonly at?: string }) => {
    const at = options.at === undefined ? undefined : readTime(options.at);
    const kept = await runTask(io, "keep", { name, at }, options);
    await print(io, kept, options, keptText);
  });
}

/** Returns a versionstamp or a time as the API takes it. @throws {CliError} */
function readTime(text: string): string | undefined {
  const moment = readMoment(text, Date.now());
  if (moment.kind === "version") {
    const time = timeText(moment.version);
    if (parseVersionstamp(text.trim()) !== undefined) return text.trim();
    // With "Z", the server also considers that it is a commit time that a command has printed.
    const isPrinted = [time, localTimeText(moment.version)].includes(text.trim());
    return isPrinted ? time : time.replace("Z", "+00:00");
  }
  if (moment.kind === "latest") return undefined;
  throw usageError(`Invalid point in time ${text}: use ${timeHelp}`);
}

interface ExpireOptions {
  readonly keep?: string;
  readonly keepFull?: number;
  readonly dropTimeline?: string;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

async function runExpire(
  io: CliIo,
  limits: Readonly<Record<string, string | undefined>>,
  options: ArchiveOptions & ExpireOptions,
): Promise<void> {
  const run = (isDryRun?: boolean): Promise<Result> =>
    runTask(io, "expire", { ...limits, dry_run: isDryRun ? "true" : undefined }, options);
  const isOverride = Object.values(limits).some((limit) => limit !== undefined);
  if (!options.dryRun) requireYesInScript(io, options, "backups");
  if (isOverride && !options.yes && !options.dryRun) {
    const { loss } = await run(true);
    if (typeof loss === "string") confirmLoss(io, loss);
  }
  await print(io, await run(options.dryRun), options, expireText);
}

async function runMaking(io: CliIo, type: string, options: TargetOptions): Promise<void> {
  const path = archivePath(route, options, { type });
  const made = await runJob(io, clientOf(io, options), { path, name: "backup" });
  await print(io, made, options, type === "drill" ? drillText : madeText);
  for (const warning of (made.warnings ?? []) as readonly string[]) io.writeError(`${warning}\n`);
  if (made.isPassed === false) {
    throw new CliError("drill_failed", `Cannot restore from the archive: ${made.reason}`);
  }
}

type Result = Readonly<Record<string, unknown>>;

async function print(
  io: CliIo,
  result: Result,
  { output }: { readonly output: OutputForm },
  textOf: (result: Result) => string,
): Promise<void> {
  if (output === "json") await printJson(io, result);
  else await io.write(`${textOf(result)}\n`);
}

const shownTime = (time: unknown) => momentText(String(time));

function madeText({ type, time, sizeBytes, tookMs, reason }: Result): string {
  const size = sizeText(Number(sizeBytes));
  // A newer backup becomes a full one where that is less to read, or where the log has a gap.
  const why = typeof reason === "string" ? `\n(${reason})` : "";
  return `${type} backup of ${shownTime(time)}: ${size} in ${ageText(Number(tookMs))}${why}`;
}

function drillText({ isPassed, time, rpoMs, rtoMs, keyCount }: Result): string {
  const result = isPassed === true ? "restored and matches the cluster" : "failed";
  return `${shownTime(time)} ${result}: ${grouped(Number(keyCount))} keys in ` +
    `${ageText(Number(rtoMs))}; archive lag ${ageText(Number(rpoMs))}`;
}

function verifyText(result: Result): string {
  const { problems, gaps, lastGood, repaired = [] } = result as Result & Findings;
  const keys = result.keyIds as readonly string[];
  const foreignText = " (in a timeline of another cluster)";
  const isHarmless = verificationFailure(result) === undefined && problems.length + gaps.length > 0;
  return [
    `${grouped(Number(result.pieceCount))} segments read, ${sizeText(Number(result.readBytes))}: ` +
    (problems.length === 0 ? "all are intact" : `${problems.length} objects failed verification`),
    ...problems.map(({ name, reason, isCovered, isForeign }) =>
      `  ${name}: ${reason}${isCovered ? "; recoverable from other objects" : ""}` +
      (isForeign ? foreignText : "")
    ),
    ...repaired.map((name) => `repaired ${name} or its copy, which was corrupt or missing`),
    // A piece that is gone is in no listing: only its gap tells of it.
    ...gaps.map(({ from, to, isDiscarded, isExpired, isForeign }) =>
      `the log has a gap: ${shownTime(from)} to ${shownTime(to)} cannot be restored` +
      (isDiscarded ? ", because the backlog was discarded during an outage of the archive" : "") +
      (isExpired ? " (before the recovery window)" : "") + (isForeign ? foreignText : "")
    ),
    ...isHarmless ? ["none of these findings is a threat to the recovery window"] : [],
    lastGood === null ? "nothing can be restored" : `latest recovery point: ${shownTime(lastGood)}`,
    ...(keys.length === 0 ? [] : [`keys in use: ${keys.join(", ")}`]),
  ].join("\n");
}

function expireText(result: Result): string {
  const {
    isDryRun,
    deletedCount,
    deletedBytes,
    start,
    reason,
    expiredTimelines = [],
    retained = [],
    loss,
  } = result;
  const count = Number(deletedCount);
  const verb = isDryRun === true ? "would delete" : "deleted";
  const what = count === 0
    ? "nothing"
    : `${grouped(count)} objects, ${sizeText(Number(deletedBytes))}`;
  const why = typeof reason === "string" ? `: ${reason}` : "";
  const rest = typeof start === "string"
    ? `; everything since ${shownTime(start)} is retained`
    : "";
  return [
    `${verb} ${what}${why}${rest}`,
    ...(expiredTimelines as string[]).map((name) => `${verb} the ended timeline ${name}`),
    ...(retained as string[]).map((line) => `retained: ${line}`),
    ...typeof loss === "string" ? [loss] : [],
  ].join("\n");
}

function keptText({ name, time, sizeBytes }: Result): string {
  return `kept ${name}: ${shownTime(time)}, ${sizeText(Number(sizeBytes))}`;
}

/** Works on an archive: here if its URL is given, else as a job of the node that works for it. */
export async function runTask(
  io: CliIo,
  type: ArchiveTask,
  given: Readonly<Record<string, string | undefined>>,
  options: ArchiveOptions,
): Promise<Record<string, unknown>> {
  if (options.from === undefined) {
    const path = archivePath(route, options, { type, ...given });
    return await runJob(io, clientOf(io, options), { path, name: type });
  }
  const { openScratch } = await import("../../node/mod.ts");
  const { runArchiveTask, taskQuery } = await import("../../api/archive_tasks/archive_tasks.ts");
  const { store, past } = await openArchive(io, options);
  const scratchDirectory = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
  const progress = new Progress(io, { unit: "bytes", total: 0 });
  try {
    const fields = readQuery(taskQuery, queryOf({ past, ...given }).slice(1));
    return await runArchiveTask(type, {
      store,
      clock: new SystemClock(),
      scratch: () => openScratch({ disk: diskOf(io, options), directory: scratchDirectory }),
      onProgress: ({ doneBytes, totalBytes }) => progress.update(doneBytes, totalBytes),
    }, fields) as Record<string, unknown>;
  } finally {
    progress.stop();
    await Deno.remove(scratchDirectory, { recursive: true });
  }
}

/** Reads what the archive has: from its URL, or by the node that works for it. */
async function backupsOf(io: CliIo, options: ArchiveOptions): Promise<BackupsView> {
  if (options.from !== undefined) {
    const { readBackups } = await import("../../api/archive_tasks/backups_view.ts");
    const view = await readBackups(await openForReading(io, options));
    if (view.past !== "") return view;
    throw new CliError(
      "not_found",
      `No archive found at ${view.target}${versionsAdvice(view.target)}`,
    );
  }
  const { target } = await archiveOf(io, options);
  return await clientOf(io, options).json<BackupsView>(
    archivePath(route, { ...options, target }),
  );
}

/** Returns the backup whose name is given, whole or by its end. @throws {CliError} `not_found`. */
function findBackup({ older, ...newest }: BackupsView, name: string): BackupView {
  const all = [newest, ...older].flatMap(({ backups }) => backups);
  const found = all.filter((backup) => backup.name.endsWith(name));
  if (found.length === 1) return found[0];
  const why = found.length === 0 ? "no such backup" : `${found.length} backups have this suffix`;
  throw new CliError("not_found", `Cannot show the backup ${name}: ${why}`);
}

/** Prints what can be restored, then the backups of each past as a tree. */
async function printBackups(
  io: CliIo,
  { target, url = target, older, ...newest }: BackupsView,
  options: ArchiveOptions,
): Promise<void> {
  const nowMs = Date.now();
  const timeline = newest.past && `   timeline ${newest.past}`;
  await io.write(`${target}${timeline}   times are ${zoneText(nowMs)}\n`);
  await printPast(io, newest, nowMs);
  for (const past of older) {
    await io.write(`\nother timeline in this archive (${past.past})\n`);
    await printPast(io, past, nowMs);
  }
  const restorable = [newest, ...older].filter(({ to }) => to !== null);
  if (restorable.length > 0) await io.write("\n");
  for (const { past, to } of restorable) {
    const from = older.length === 0 ? options.from ?? url : timelineUrl(url, `${past}/`);
    const moment = `--to "${localTimeText(parseTime(to ?? "") ?? 0)}"`;
    const { archiveAsOf } = options;
    const asOf = archiveAsOf === undefined ? undefined : localTimeText(archiveAsOf);
    const access = keyFileOptions(options) + shellOptions({ "archive-as-of": asOf });
    await io.write(`ankylo restore --from ${shellWord(from)}${access} ${moment} --data-dir DIR\n`);
  }
}

async function printPast(io: CliIo, past: PastView, nowMs: number): Promise<void> {
  await io.write(`recovery window: ${reachText(past, nowMs)}\n`);
  if (past.backups.length > 0) {
    await printTable(
      io,
      ["backup", "type", "size", "took", "state", "name"],
      treeOf(past.backups).map(([branch, backup]) => [
        branch + momentText(backup.time),
        backup.type,
        sizeText(backup.sizeBytes),
        backup.tookMs === null ? "" : ageText(backup.tookMs),
        stateText(backup),
        backup.name.split("-").at(-1) ?? "",
      ]),
    );
  }
  const named = [
    ...past.points.map(({ name, time }) => `restore point ${name}: ${momentText(time)}`),
    ...past.kept.map(({ name, time, sizeBytes }) =>
      `kept ${name}: ${momentText(time)}, ${sizeText(sizeBytes)} (${past.past}/kept/${name})`
    ),
  ];
  if (named.length > 0) await io.write(`${named.join("\n")}\n`);
  if (past.backups.some(({ flaw, restorable }) => flaw !== null && !restorable)) {
    await io.write(
      "run `ankylo backup full` to start a new chain, and `ankylo backup verify` to " +
        "check the archive\n",
    );
  }
}

/** Returns the backups with the branches of a tree: below each full one those that need it. */
function treeOf(backups: readonly BackupView[]): [string, BackupView][] {
  const trunks = backups.filter(({ type }) => type === "full");
  const trunkOf = ({ from }: BackupView) => trunks.findLast(({ time }) => time <= (from ?? ""));
  const others = backups.filter(({ type }) => type !== "full");
  const branches = (trunk: BackupView | undefined): [string, BackupView][] => {
    const found = others.filter((other) => trunkOf(other) === trunk);
    return found.map((backup, place) => [place < found.length - 1 ? "├ " : "└ ", backup]);
  };
  return [
    ...branches(undefined),
    ...trunks.flatMap((trunk): [string, BackupView][] => [["", trunk], ...branches(trunk)]),
  ];
}

function stateText({ flaw, restorable, verified }: BackupView): string {
  if (flaw === null) return verified ? "verified" : "not verified yet";
  return restorable ? `${flaw}; recoverable from other objects` : flaw;
}
