/**
 * `ankylo help`, and the headings under which commands are listed there and in the reference.
 *
 * @module
 */
import { type Command, Help } from "commander";
import { formatBounds, formatValue } from "../config/config.ts";
import { type ConfigField, environmentNameOf, flagOf } from "../config/field.ts";
import { configGroups } from "../config/fields.ts";
import { usageError } from "./support/cli_error.ts";
import type { CliIo } from "./cli_io.ts";

/** Columns that all help fits. */
export const helpWidth = 100;

/** The top-level commands by heading, in the order in which they are listed. */
export const commandGroups: Readonly<Record<string, readonly string[]>> = {
  "Keys": [
    "get",
    "put",
    "patch",
    "del",
    "list",
    "incr",
    "ttl",
    "touch",
    "txn",
    "watch",
    "history",
    "undelete",
    "import",
    "export",
  ],
  "Leases, locks and queues": ["lease", "lock", "elect", "locks", "queue"],
  "Indexes and queries": ["index", "partition", "explain", "analyze", "stats"],
  "Running and monitoring": ["serve", "cluster", "status", "events", "hot"],
  "Cluster membership": [
    "members",
    "add",
    "remove",
    "promote",
    "transfer",
    "failover",
    "drain",
    "cluster-settings",
  ],
  "Shards": ["shards", "locate", "split", "merge", "move", "rebalance"],
  "Backup and recovery": [
    "backup",
    "archive",
    "restore",
    "restore-point",
    "standby",
    "switchover",
    "fencing",
    "promote-standby",
    "give-up",
    "recover-quorum",
  ],
  "Cross-cluster replication": ["link", "conflicts"],
  "Security": ["token", "audit"],
  "Storage": ["retention", "vacuum", "quota", "check", "reserve"],
  "Tools": ["shell", "bench", "gen", "completions", "help"],
};

/** Adds `help` and groups the commands. Call it after all others are added. */
export function addHelp(program: Command, io: CliIo): void {
  program
    .command("help")
    .description("show help for a command, or list all server settings")
    .argument("[topic...]", "a command and its subcommand, or config for the server settings")
    .action(async (topic: string[]) => {
      if (topic.join(" ") === "config") return await io.write(configHelp());
      topic.reduce(subcommandOf, program).outputHelp();
    });
  for (const [heading, names] of Object.entries(commandGroups)) {
    for (const name of names) subcommandOf(program, name).helpGroup(`${heading}:`);
  }
  const names = Object.values(commandGroups).flat();
  // Commander lists headings and commands in the order of this array, and has no option for it.
  (program.commands as Command[]).sort((a, b) => names.indexOf(a.name()) - names.indexOf(b.name()));
  program.configureHelp({ subcommandTerm: (command) => command.name() });
  program.addHelpText(
    "after",
    "\nRun `ankylo help COMMAND` for options and examples, or `ankylo help config` for server settings.",
  );
  addSummaries(program);
}

/** A list of commands shows only the first sentence of each description. */
function addSummaries(parent: Command): void {
  for (const command of parent.commands) {
    addSummaries(command.summary(command.description().split(". ")[0]));
  }
}

function subcommandOf(parent: Command, name: string): Command {
  const found = parent.commands.find((command) => command.name() === name);
  if (found === undefined) throw usageError(`unknown command '${name}'`);
  return found;
}

function configHelp(): string {
  return [
    "Each setting of `ankylo serve` is read from a flag, an environment variable or a field of the\n" +
    "--config file, in that order of precedence.\n",
    ...Object.entries(configGroups)
      .map(([heading, fields]) => `${heading}:\n${fields.map(settingHelp).join("\n")}`),
  ].join("\n");
}

function settingHelp(field: ConfigField): string {
  const indent = "      ";
  const values = field.kind === "text" && field.format === undefined
    ? field.shape
    : formatBounds(field);
  const former = field.formerName === undefined
    ? ""
    : `\nformerly ${flagOf({ name: field.formerName })}, which still works`;
  const byDefault = field.default === undefined
    ? ""
    : `default: ${formatValue(field, field.default)}; `;
  const text = `${field.description}\n${byDefault}values: ${values}${former}`;
  const body = new Help().boxWrap(text, helpWidth - indent.length).replaceAll(/^/gm, indent);
  return `  ${flagOf(field)}, ${environmentNameOf(field)}, ${field.name}\n${body}\n`;
}
