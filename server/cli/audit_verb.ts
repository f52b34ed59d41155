/**
 * `ankylo audit verify`: checks the trail in a folder, or has a node check its own.
 *
 * It takes no lock, so it works beside a node that runs.
 *
 * @module
 */
import type { Command } from "commander";
import { auditDirectory, type AuditSeal, readIdentity, readSeals } from "../node/mod.ts";
import { SystemClock } from "../../storage/env/mod.ts";
import { type AuditReport, reaches, verifyTrail } from "../access/audit_seals.ts";
import { parseDurationMs } from "../wire/times.ts";
import { CliError } from "./cli_error.ts";
import { type CliIo, givenPath } from "./cli_io.ts";
import { runJob } from "./job_follower.ts";
import { printJson, printPairs } from "./output.ts";
import {
  clientOf,
  diskOf,
  duration,
  type KeyOptions,
  type ServerVerbOptions,
  withExamples,
  withKeys,
  withServer,
} from "./verb_options.ts";

interface VerifyOptions extends ServerVerbOptions, KeyOptions {
  readonly dataDir?: string;
  readonly reach?: string;
}

export function addAudit(program: Command, io: CliIo): void {
  const verify = program
    .command("audit")
    .description("check the audit: the trail of orders and refusals that each node writes")
    .helpCommand(false)
    .command("verify")
    .description("name the first line that does not fit its seal, or those that the cluster keeps")
    .option("--data-dir <dir>", "data folder (or ANKYLO_DATA_DIR; default ./data without --url)")
    .option(
      "--reach <duration>",
      "fail if lines of this last time may have been dropped",
      duration,
    );
  withExamples(withServer(withKeys(verify)), [
    "audit verify --data-dir ./data --reach 30d",
    "audit verify --data-dir ./copy-of-node1 --url http://10.0.0.2:4512",
    "audit verify --url http://127.0.0.1:4512",
  ]).action(async (options: VerifyOptions) => {
    const job = { path: "/v1/admin/audit/verify", name: "check" };
    const report = options.url !== undefined && options.dataDir === undefined
      ? await runJob(io, clientOf(io, options), job) as unknown as AuditReport
      : await verifyFolder(io, options);
    await (options.output === "json" ? printJson(io, report) : printReport(io, report));
    if (report.problem === null) return checkReach(report, options);
    const { file, line, reason } = report.problem;
    const place = file === "" ? "there is no file" : `line ${line} of ${file} does not fit`;
    throw new CliError("damage_found", `Cannot confirm the audit: ${place}: ${reason}`);
  });
}

function checkReach(report: AuditReport, { reach }: VerifyOptions): void {
  if (reach === undefined || reaches(report, Date.now() - (parseDurationMs(reach) ?? 0))) return;
  const reason = `it begins with ${beginningText(report)}`;
  throw new CliError("damage_found", `Cannot confirm the last ${reach} of the audit: ${reason}`);
}

function beginningText({ beginning }: AuditReport): string {
  if (beginning === null) return "no line";
  const gone = beginning.line === 1 ? "" : "; the lines before it are gone";
  return `line ${beginning.line}, of ${beginning.time}${gone}`;
}

async function verifyFolder(io: CliIo, options: VerifyOptions): Promise<AuditReport> {
  const disk = diskOf(io, options);
  const folder = givenPath(io, options.dataDir ?? io.environment("ANKYLO_DATA_DIR") ?? "./data");
  const identity = readIdentity(disk, folder);
  if (identity === undefined) {
    throw new CliError("file_not_found", `Cannot use ${folder}: it is no data folder`);
  }
  const { clusterId, nodeId, nodeName } = identity;
  const kept = options.url === undefined
    ? { clusterId, seals: readSeals(disk, folder) }
    : await clientOf(io, options).json("/v1/admin/audit");
  if (kept.clusterId !== clusterId) {
    throw new CliError("refused", `Cannot compare ${folder}: it belongs to another cluster`);
  }
  const place = { disk, directory: auditDirectory(folder), nodeId, nodeName };
  return await verifyTrail(place, { seals: kept.seals as AuditSeal[], clock: new SystemClock() });
}

function printReport(io: CliIo, report: AuditReport): Promise<void> {
  const { fileCount, sealedCount, unsealedCount, vouchedLine, formerTrails } = report;
  return printPairs(io, [
    ["files", String(fileCount)],
    ["begins with", beginningText(report)],
    ["sealed lines", String(sealedCount)],
    ["unsealed lines at the end", String(unsealedCount)],
    ["seal of the cluster", vouchedLine === null ? "none" : `fits, at line ${vouchedLine}`],
    ...formerTrails.map(({ nodeId, lineCount }): [string, string] => [
      "not in this folder",
      `the ${lineCount} lines of member ${nodeId}, which had this name`,
    ]),
  ]);
}
