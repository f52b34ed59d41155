/**
 * `ankylo recover-quorum`: turns one surviving data folder into a new cluster, after the majority was lost.
 *
 * Without `--yes` it only shows the contents of the folder, and what would be lost.
 *
 * @module
 */
import type { Command } from "commander";
import {
  groupTitle,
  previewRecovery,
  recoverQuorum,
  type RecoverReport,
  type RecoveryPreview,
} from "../node/mod.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../storage/env/mod.ts";
import { seedFromHost } from "../assemble.ts";
import { type CliIo, givenPath } from "./cli_io.ts";
import { type OutputForm, printJson, printPairs, printTable } from "./output.ts";
import { diskOf, type KeyOptions, withExamples, withKeys, withOutput } from "./verb_options.ts";

interface RecoverOptions extends KeyOptions {
  readonly dataDir: string;
  readonly yes?: boolean;
  readonly force?: boolean;
  readonly output: OutputForm;
}

export function addRecoverQuorum(program: Command, io: CliIo): void {
  const command = program
    .command("recover-quorum")
    .description(
      "turn the data folder of a stopped node into a new cluster, after the majority was lost",
    )
    .requiredOption("--data-dir <dir>", "data folder of the surviving node, which must be stopped")
    .option("--yes", "do it; without this flag nothing is changed")
    .option("--force", "do it even if the node was just getting new shards, and may lose them");
  withOutput(withKeys(command));
  withExamples(command, [
    "recover-quorum --data-dir ./data-cluster/node1",
    "recover-quorum --data-dir ./data-cluster/node1 --yes",
  ]);
  command.action((options: RecoverOptions) => runRecover(io, options));
}

async function runRecover(io: CliIo, options: RecoverOptions): Promise<void> {
  const request = {
    disk: diskOf(io, options),
    clock: new SystemClock(),
    random: new SeededRandom(seedFromHost()),
    logger: silentLogger,
    dataDirectory: givenPath(io, options.dataDir),
    isConfirmed: options.yes === true,
    isForced: options.force === true,
  };
  const report = await recoverQuorum(request);
  // Damaged tables must not keep the last copy from being recovered.
  const { shards, repairs } = await previewRecovery(request).catch((error): RecoveryPreview => {
    io.writeError(`warning: cannot tell how new the shards are: ${error}\n`);
    return { shards: [], repairs: [] };
  });
  const groups = report.groups.map((group) => {
    const { lastVersion = 0 } = shards.find(({ groupId }) => groupId === group.groupId) ?? {};
    const lastWrite = lastVersion === 0 ? null : new Date(lastVersion / 1_000).toISOString();
    return { ...group, lastWrite };
  });
  if (options.output === "json") return await printJson(io, { ...report, groups, repairs });
  await printPairs(io, [
    ["node", report.nodeName],
    ["cluster", report.clusterId],
    ["given up", report.lostMembers.join(", ")],
  ]);
  await printTable(
    io,
    ["group", "last term", "last index", "committed", "has writes up to"],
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
  }
  if (repairs.length > 0 && report.lackingGroupIds.length === 0) {
    await io.write("Repairs at the first start (`ankylo events` then shows the results):\n");
    for (const line of repairs) await io.write(`  ${line}\n`);
  }
  await io.write(advice(report));
}

function advice({ newClusterId, groups, lackingGroupIds: { length } }: RecoverReport): string {
  if (length > 0) {
    return `This folder lacks ${length} of the shards, and cannot be recovered. Take a survivor with ` +
      "all, such as a learner, or restore from an archive.\n";
  }
  if (newClusterId !== undefined) {
    return `done: this is the new cluster ${newClusterId}. Start the node without --cluster. Let other ` +
      "nodes join it with --join and empty folders.\n";
  }
  return [
    "Nothing was changed. Writes that only the lost members had will be gone, even acknowledged ones.",
    "Entries behind the committed index will stay, even if they were never acknowledged.",
    ...(groups.length === 2 ? choiceOfOne : choiceOfSeveral),
    "run this again with --yes. The old members cannot join the new cluster.",
    "",
  ].join("\n");
}

const choiceOfOne = [
  "Choose the survivor with the highest last term of the data group, then the highest last index, and",
];
const choiceOfSeveral = [
  "Of the last transactions over several shards, a part may be gone. A restore has whole ones only.",
  "A survivor is ahead in a shard if its last term there is higher, or is the same and its last index is",
  "higher. All shards come from the same survivor: choose the one that is ahead in most of them, and",
];
