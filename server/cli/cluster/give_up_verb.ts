/**
 * `ankylo give-up`: removes nodes that are lost for good, and has placed shards go on that had their majority there.
 *
 * Without `--yes` it only shows these shards, and what would be lost.
 *
 * @module
 */
import type { Command } from "commander";
import { CliError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { printJson, printTable } from "../support/output.ts";
import { order } from "./split_verb.ts";
import { clientOf, type ServerVerbOptions, withServer } from "../support/verb_options.ts";

interface GiveUpOptions extends ServerVerbOptions {
  readonly yes?: boolean;
}

interface Recovery {
  readonly shard: number;
  readonly from: string;
  readonly lastWrite: string | null;
}

interface Reconciliation {
  readonly phase: keyof typeof phaseTexts;
  readonly report: readonly string[];
}

const pollMs = 250;
/** A large unique index takes longer. The cluster finishes it without this command. */
const pollCountMax = 60;

const phaseTexts = {
  reconciling: "The shards are still being reconciled, which blocks writes to the recovered " +
    "ones. Run this again to see the result.",
  validating: "Unique indexes are still being revalidated, which blocks new indexed values. " +
    "`ankylo index` shows the progress.",
  done: "All shards have the same indexes, retention rules, partitions and links.",
};

const loss = [
  "Writes to these shards that reached only the failed nodes are lost, even " +
  "acknowledged ones.",
  "Recent cross-shard transactions may be partially lost.",
  "Unique indexes are rebuilt, which blocks new indexed values. Links pause until resumed.",
];

export function defineGiveUp(command: Command, io: CliIo): void {
  command
    .argument("<names...>", "names of all lost members")
    .option("--yes", "perform the recovery; without this flag the command is a dry run");
  withServer(command, ["give-up n4 n5", "give-up n4 n5 --yes"]);
  command.action((names: string[], options: GiveUpOptions) => run(io, names, options));
}

async function run(io: CliIo, names: readonly string[], options: GiveUpOptions): Promise<void> {
  const dryRun = options.yes !== true;
  const answer = await order(clientOf(io, options), "give-up", { names, dryRun });
  const reconciliation = () => answer.reconciliation as Reconciliation | undefined;
  for (let count = 0; count < pollCountMax && !dryRun && answer.changing !== true; count++) {
    if ((reconciliation()?.phase ?? "done") === "done") break;
    await new Promise((resolve) => setTimeout(resolve, pollMs));
    // The nodes are given up already, so a failed poll must not hide the report.
    const polled = await order(clientOf(io, options), "give-up", { names, dryRun: true }).catch(
      () => undefined,
    );
    if (polled?.reconciliation === undefined) break;
    answer.reconciliation = polled.reconciliation;
  }
  const recoveries = (answer.recoveries ?? []) as readonly Recovery[];
  if (options.output === "json") await printJson(io, answer);
  else await printReport(io, recoveries);
  if (answer.changing === true) {
    const found = "the nodes were removed, but a shard has no leader yet";
    throw new CliError(
      "recovery_waits",
      `Recovery is incomplete: ${found}; run this again for details`,
    );
  }
  if (options.output === "json") return;
  const { phase, report = [] } = reconciliation() ?? {};
  for (const line of report) await io.write(`  ${line}\n`);
  if (phase !== undefined) await io.write(`${phaseTexts[phase]}\n`);
  await io.write(
    dryRun
      ? "Nothing was changed. Make sure that these nodes never run again, then add --yes.\n"
      : `done: removed ${names.join(", ")}. \`ankylo shards\` shows the progress of the ` +
        "new replicas.\n",
  );
}

async function printReport(io: CliIo, recoveries: readonly Recovery[]): Promise<void> {
  if (recoveries.length === 0) return await io.write("All shards have a majority.\n");
  await printTable(
    io,
    ["shard", "recovered from", "last write"],
    recoveries.map(({ shard, from, lastWrite }) => [String(shard), from, lastWrite ?? ""]),
  );
  await io.write(`${loss.join("\n")}\n`);
}
