/**
 * Restores an empty running cluster from an archive: the nodes read it, and this only asks and watches.
 *
 * @module
 */
import { timeText, versionstampText } from "../../formats/times.ts";
import type { CliIo } from "../cli_io.ts";
import { runJob } from "../support/job_follower.ts";
import { printJson } from "../support/output.ts";
import { clientOf, type ServerVerbOptions } from "../support/verb_options.ts";

/** A restore into a running cluster. */
export interface ClusterRestore extends ServerVerbOptions {
  /** URL of the archive, as the nodes can open it. */
  readonly from: string;
  /** The folder of the past in it, with or without "/". */
  readonly past?: string;
  /** The version to come back to; the newest by default. */
  readonly to?: number;
  readonly renewTtl?: boolean;
  readonly withTokens?: boolean;
  readonly pendingLog?: string;
  /** In microseconds since the Unix epoch. */
  readonly archiveAsOf?: number;
}

/**
 * Has the cluster restored, and draws the progress. The restore goes on if this is stopped.
 *
 * @throws {CliError} if the cluster has keys, or the archive does not have the moment.
 */
export async function restoreIntoCluster(io: CliIo, restore: ClusterRestore): Promise<void> {
  const { from, past, to, renewTtl, withTokens, pendingLog, archiveAsOf, output } = restore;
  const result = await runJob(io, clientOf(io, restore), {
    path: "/v1/admin/standby",
    name: "restore",
    body: {
      from,
      past: past?.replace(/\/$/, ""),
      to: to === undefined ? undefined : versionstampText(to),
      renewTtl,
      withTokens,
      pendingLog,
      archiveAsOf: archiveAsOf === undefined ? undefined : timeText(archiveAsOf),
    },
  });
  if (output === "json") return await printJson(io, result);
  for (const warning of result.warnings as string[]) io.writeError(`${warning}\n`);
  printNotRestored(io, result.notRestored);
  await io.write(`restored to ${result.time}; the cluster now accepts writes\n`);
}

/** Prints what a restore or a promotion did not bring back. */
export function printNotRestored(io: CliIo, items: unknown): void {
  for (const item of Array.isArray(items) ? items : []) io.writeError(`not restored: ${item}\n`);
}
