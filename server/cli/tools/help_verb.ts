/**
 * `ankylo help`: the help of the program, of a command or of the server settings.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { usageError } from "../support/cli_error.ts";
import type { CommandLine } from "../support/command_line.ts";

export function defineHelp(command: Command, io: CliIo, { program, load }: CommandLine): void {
  command
    .argument("[topic...]", "a command and its subcommand, or config for the server settings")
    .action(async (topic: string[]) => {
      if (topic.join(" ") === "config") {
        const { configHelp } = await import("./config_help.ts");
        return await io.write(configHelp());
      }
      await load(topic);
      topic.reduce(subcommandOf, program).outputHelp();
    });
}

function subcommandOf(parent: Command, name: string): Command {
  const found = parent.commands.find((command) => command.name() === name);
  if (found === undefined) throw usageError(`unknown command '${name}'`);
  return found;
}
