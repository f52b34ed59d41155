/**
 * `ankylo audit verify`: checks the trail in a folder, or has a node check its own.
 *
 * It takes no lock, so it works beside a node that runs.
 *
 * @module
 */
import type { Command } from "commander";
import { SystemClock } from "../../../storage/env/mod.ts";
import { type AuditReport, reaches, verifyTrail } from "../../requests/access/audit_seals.ts";
import { parseDurationMs } from "../../formats/times.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { runJob } from "../support/job_follower.ts";
import { printJson, printPairs } from "../support/output.ts";
import {
  clientOf,
  credentialFlags,
  duration,
  type ServerVerbOptions,
  withServer,
} from "../support/verb_options.ts";
import { diskOf, type KeyOptions, withKeys } from "../support/local_disk.ts";
import { settingDefault } from "../../config/settings.ts";
import type { AuditSeals } from "../support/responses.ts";
import { requires } from "../support/argument_checks.ts";

interface VerifyOptions extends ServerVerbOptions, KeyOptions {
  readonly dataDir?: string;
  readonly reach?: string;
}

export function defineAudit(command: Command, io: CliIo): void {
  const verify = command
    .command("verify")
    .description(
      "verify the audit log against its seals. Also checks the seals stored in the " +
        "cluster, and reports the first line that does not match",
    )
    .option("--data-dir <dir>", "data directory (or ANKYLO_DATA_DIR; default ./data without --url)")
    .option(
      "--reach <duration>",
      "fail unless the log covers at least this much recent time",
      duration,
    );
  requires(verify, credentialFlags, ["--url"]);
  withServer(withKeys(verify), [
    "audit verify --data-dir ./data --reach 30d",
    "audit verify --data-dir ./copy-of-node1 --url https://10.0.0.2:4512",
    "audit verify --url http://127.0.0.1:4512",
  ]).action(async (options: VerifyOptions) => {
    const job = { path: "/v1/admin/audit/verify", name: "check" } as const;
    const isRemote = options.url !== undefined && options.dataDir === undefined;
    if (isRemote && options.encryptionKeyFile !== undefined) {
      throw usageError("With --url, --encryption-key-file requires --data-dir");
    }
    const report = isRemote
      ? await runJob<AuditReport>(io, clientOf(io, options), job)
      : await verifyFolder(io, options);
    await (options.output === "json" ? printJson(io, report) : printReport(io, report));
    if (report.problem === null) return checkReach(report, options);
    const { file, line, reason } = report.problem;
    const place = file === "" ? "no audit file found" : `mismatch at line ${line} of ${file}`;
    throw new CliError("damage_found", `Audit log verification failed: ${place}: ${reason}`);
  });
}

function checkReach(report: AuditReport, { reach }: VerifyOptions): void {
  if (reach === undefined || reaches(report, Date.now() - (parseDurationMs(reach) ?? 0))) return;
  const reason = `it begins with ${beginningText(report)}`;
  throw new CliError("damage_found", `The audit log does not cover the last ${reach}: ${reason}`);
}

function beginningText({ beginning }: AuditReport): string {
  if (beginning === null) return "no line";
  const gone = beginning.line === 1 ? "" : "; earlier lines were removed";
  return `line ${beginning.line}, written at ${beginning.time}${gone}`;
}

async function verifyFolder(io: CliIo, options: VerifyOptions): Promise<AuditReport> {
  const { auditDirectory, readIdentity } = await import("../../node/mod.ts");
  const { readSeals } = await import("../../node/lifecycle.ts");
  const disk = diskOf(io, options);
  const folder = givenPath(
    io,
    options.dataDir ?? io.environment("ANKYLO_DATA_DIR") ?? settingDefault("dataDir"),
  );
  const identity = readIdentity(disk, folder);
  if (identity === undefined) {
    throw new CliError("file_not_found", `${folder} is not an Ankylo data directory`);
  }
  const { clusterId, nodeId, nodeName } = identity;
  const kept = options.url === undefined
    ? { clusterId, seals: readSeals(disk, folder) }
    : await clientOf(io, options).json<AuditSeals>("/v1/admin/audit");
  if (kept.clusterId !== clusterId) {
    throw new CliError("refused", `Cannot compare ${folder}: it belongs to another cluster`);
  }
  const place = { disk, directory: auditDirectory(folder), nodeId, nodeName };
  return await verifyTrail(place, { seals: kept.seals, clock: new SystemClock() });
}

function printReport(io: CliIo, report: AuditReport): Promise<void> {
  const { fileCount, sealedCount, unsealedCount, vouchedLine, formerTrails } = report;
  return printPairs(io, [
    ["files", String(fileCount)],
    ["begins with", beginningText(report)],
    ["sealed lines", String(sealedCount)],
    ["unsealed lines at the end", String(unsealedCount)],
    ["cluster seal", vouchedLine === null ? "none" : `matches at line ${vouchedLine}`],
    ...formerTrails.map(({ nodeId, lineCount }): [string, string] => [
      "not in this directory",
      `${lineCount} lines from member ${nodeId}, which previously had this name`,
    ]),
  ]);
}
