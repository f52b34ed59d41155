/**
 * `ankylo promote-standby`: a cluster that follows an archive goes on by itself.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { runJob } from "../support/job_follower.ts";
import { printJson } from "../support/output.ts";
import { printNotRestored } from "./restore_into_cluster.ts";
import { clientOf, type ServerVerbOptions, withServer } from "../support/verb_options.ts";

export function addPromoteStandby(program: Command, io: CliIo): void {
  const command = program
    .command("promote-standby")
    .description(
      "promote a standby cluster so that it accepts writes. It stops following the " +
        "archive. Stop the primary cluster first",
    );
  withServer(command, ["promote-standby --url http://standby:4512"]);
  command.action((options: ServerVerbOptions) => runPromotion(io, options));
}

async function runPromotion(io: CliIo, options: ServerVerbOptions): Promise<void> {
  const path = "/v1/admin/standby/promote";
  const result = await runJob(io, clientOf(io, options), { path, name: "promotion" });
  if (options.output === "json") return await printJson(io, result);
  printNotRestored(io, result.notRestored);
  await io.write(`promoted with data as of ${result.time}; the cluster now accepts writes\n`);
}
