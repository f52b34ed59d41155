/**
 * `ankylo recover-quorum`: turns one surviving data folder into a new cluster, after the majority was lost.
 *
 * Without `--yes` it only shows the contents of the folder, and what would be lost.
 *
 * @module
 */
import type { Command } from "commander";
import type {
  RecoverReport,
  RecoverRequest,
  RecoveryPlan,
  RecoveryPreview,
} from "../../node/lifecycle.ts";
import { SeededRandom, seedFromHost, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { CliError } from "../support/cli_error.ts";
import { type OutputForm, printJson, printPairs, printTable, visible } from "../support/output.ts";
import { withExamples, withOutput } from "../support/verb_options.ts";
import { diskOf, withKeys } from "../support/local_disk.ts";
import { replayHost } from "../support/replay_host.ts";
import type { RecoveryArchiveOptions } from "./recovery_archives.ts";

interface RecoverOptions extends RecoveryArchiveOptions {
  readonly dataDir: string;
  readonly yes?: boolean;
  readonly force?: boolean;
  readonly output: OutputForm;
}

export function defineRecoverQuorum(command: Command, io: CliIo): void {
  command
    .requiredOption(
      "--data-dir <dir>",
      "data directory of the surviving node, which must be stopped",
    )
    .option(
      "--archive <url>",
      "the node's --archive, which is searched for related clusters. Needed for S3; can be repeated (or ANKYLO_ARCHIVE)",
      (url: string, earlier: readonly string[] = []) => [...earlier, url],
    )
    .option(
      "--key-file <file>",
      "archive encryption key file, or none for an unencrypted archive (or ANKYLO_ARCHIVE_KEY_FILE)",
    )
    .option("--yes", "perform the recovery; without this flag the command is a dry run")
    .option(
      "--force",
      "proceed even if the lost members or a related cluster cannot be fenced, or the node was receiving new shards, which may be lost",
    );
  withOutput(withKeys(command));
  withExamples(command, [
    "recover-quorum --data-dir ./data-cluster/node1",
    "recover-quorum --data-dir ./data-cluster/node1 --yes",
  ]);
  command.action((options: RecoverOptions) => runRecover(io, options));
}

async function runRecover(io: CliIo, options: RecoverOptions): Promise<void> {
  const { groupTitle } = await import("../../node/mod.ts");
  const { CheckDisk, previewRecovery, recoverQuorum, unfencedRefusal } = await import(
    "../../node/lifecycle.ts"
  );
  const { planArchives } = await import("./recovery_archives.ts");
  const request = {
    disk: diskOf(io, options),
    ...replayHost(),
    clock: new SystemClock(),
    random: new SeededRandom(seedFromHost()),
    logger: silentLogger,
    dataDirectory: givenPath(io, options.dataDir),
    isConfirmed: options.yes === true,
    isForced: options.force === true,
    mustFence: options.force !== true,
  };
  // Opening the log would repair its end.
  const disk = request.isConfirmed ? request.disk : new CheckDisk(request.disk);
  let plans: readonly RecoveryPlan[] = [];
  const unfenced = (): string[] => plans.flatMap((plan) => plan.unfenced);
  const beforeChange: RecoverRequest["beforeChange"] = async (known) => {
    plans = await planArchives(io, options, known);
    if (!request.isConfirmed || request.isForced || unfenced().length === 0) return;
    const { code, reason } = unfencedRefusal(unfenced());
    throw new CliError(code, reason);
  };
  const report = await recoverQuorum({ ...request, disk, beforeChange });
  // If that fails, the next takeover names them again.
  if (request.isConfirmed) await Promise.allSettled(plans.map((plan) => plan.markNamed()));
  // Damaged tables must not keep the last copy from being recovered.
  const { shards, repairs } = await previewRecovery(request).catch((error): RecoveryPreview => {
    io.writeError(`warning: cannot determine the last write of each shard: ${error}\n`);
    return { shards: [], repairs: [] };
  });
  const groups = report.groups.map((group) => {
    const { lastVersion = 0 } = shards.find(({ groupId }) => groupId === group.groupId) ?? {};
    const lastWrite = lastVersion === 0 ? null : new Date(lastVersion / 1_000).toISOString();
    return { ...group, lastWrite };
  });
  if (options.output === "json") {
    return await printJson(io, { ...report, groups, repairs, unfencedClusters: unfenced() });
  }
  await printPairs(io, [
    ["node", report.nodeName],
    ["cluster", report.clusterId],
    ["lost members", report.lostMembers.join(", ")],
  ]);
  await printTable(
    io,
    ["group", "last term", "last index", "committed", "last write"],
    groups.map(({ groupId, lastTerm, lastIndex, committedIndex, lastWrite }) => [
      groupTitle(groupId, { shardCount: report.groups.length - 1 }) +
      (report.newGroupIds.includes(groupId) ? " (new, may be lost)" : ""),
      String(lastTerm),
      String(lastIndex),
      String(committedIndex),
      lastWrite ?? "",
    ]),
  );
  if (report.newClusterId !== undefined) {
    await io.write("Later writes are lost, even acknowledged ones. Links pause until resumed.\n");
    await io.write("Earlier releases can no longer open this directory, or join its cluster.\n");
  }
  if (repairs.length > 0 && report.lackingGroupIds.length === 0) {
    await io.write("Repairs at the first start (`ankylo events` then shows the results):\n");
    for (const line of repairs) await io.write(`  ${line}\n`);
  }
  const needsForce = request.isConfirmed ? "" : ", so the recovery needs --force";
  for (const detail of unfenced()) await io.write(`Not fenced${needsForce}: ${visible(detail)}.\n`);
  await io.write(fencingNotice(report) + advice(report));
}

/** The node writes the records when it starts, so the command can state only the conditions of a fence. */
function fencingNotice(report: RecoverReport): string {
  const { lostMembers, unfencedMembers, fencingArchives, lackingGroupIds, newClusterId } = report;
  if (lackingGroupIds.length > 0) return "";
  if (unfencedMembers.length > 0) {
    return `Not fenced: ${unfencedMembers.join(", ")}. This node knows of no archive, so they ` +
      "accept writes again if a majority of them returns. Keep them switched off" +
      `${newClusterId === undefined ? ", and add --force" : ""}.\n`;
  }
  if (fencingArchives.length === 0) return "";
  const archives = fencingArchives.join(" or ");
  const takeover = `With --archive ${archives}, this node takes over: it fences the old cluster ` +
    "if that is down. To practice on a copy of a directory, give it another archive. This command " +
    "does not know of a copy that has left no trace in the archive.\n";
  if (lostMembers.length === 0) return takeover;
  return `Not fenced yet: ${lostMembers.join(", ")}. Keep them switched off until this node runs ` +
    `with --archive ${archives}, and \`ankylo status\` shows no failure of the job fencing. ` +
    "They then refuse writes whenever they can read that archive, unless their majority has run " +
    `since this node's first start.\n${takeover}`;
}

function advice({ newClusterId, groups, lackingGroupIds: { length } }: RecoverReport): string {
  if (length > 0) {
    return `This directory lacks ${length} of the shards and cannot be recovered. Use a ` +
      "node that has all shards, such as a learner, or restore from an archive.\n";
  }
  if (newClusterId !== undefined) {
    return `done: created the new cluster ${newClusterId}. Start the node without ` +
      "--cluster, then add other nodes with --join and new, empty data directories. Keep " +
      "their old directories until you have checked the recovered data.\n";
  }
  return [
    "Nothing was changed. Writes that reached only the failed members will be " +
    "lost, even acknowledged ones.",
    "Entries after the commit index will be kept, even if they were never acknowledged.",
    ...(groups.length === 2 ? choiceOfOne : choiceOfSeveral),
    "run this again with --yes. The old members cannot join the new cluster.",
    "",
  ].join("\n");
}

const choiceOfOne = [
  "Choose the survivor with the highest last term of the data group, then the highest last index, and",
];
const choiceOfSeveral = [
  "Recent cross-shard transactions may be partially lost. Restoring from an " +
  "archive keeps them atomic.",
  "A survivor is ahead in a shard if its last term there is higher, or is the same and its last index is",
  "higher. All shards come from the same survivor: choose the one that is ahead in most of them, and",
];
