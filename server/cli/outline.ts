/**
 * The program before any command is loaded.
 *
 * @module
 */
import { Command } from "commander";
import { productVersion } from "../formats/version.ts";
import { type CommandEntry, commandGroups, hiddenCommands } from "./commands.ts";
import { helpWidth } from "./support/command_line.ts";

/** Every top-level command by name. */
export const commandEntries: ReadonlyMap<string, CommandEntry> = new Map(
  [...Object.values(commandGroups), hiddenCommands].flatMap((group) => Object.entries(group)),
);

/** Returns a program whose commands have only a name and a description. `print` receives help and version. */
export function programOutline(print: (text: string) => void): Command {
  const program = emptyProgram(print);
  for (const [heading, commands] of Object.entries(commandGroups)) {
    for (const [name, { description }] of Object.entries(commands)) {
      program.command(name).helpCommand(false).helpGroup(`${heading}:`).description(description);
    }
  }
  for (const [name, { description }] of Object.entries(hiddenCommands)) {
    program.command(name, { hidden: true }).description(description);
  }
  program.commands.forEach(addSummaries);
  // Commands that are added later would inherit this.
  return program.configureHelp({ subcommandTerm: (command) => command.name() });
}

/** Tells whether a command needs the options for the forms of keys. */
export function takesKeys({ options, commands }: Command): boolean {
  return options.some(({ long }) => long === "--key-base64") || commands.some(takesKeys);
}

/** A list of commands shows only the first sentence of each description. */
export function addSummaries(command: Command): void {
  command.summary(command.description().split(". ")[0]).commands.forEach(addSummaries);
}

function emptyProgram(print: (text: string) => void): Command {
  return new Command("ankylo")
    .description("Ankylo, a distributed key-value database server")
    .version(productVersion, "-V, --version", "print the version")
    // After a command, `--version` is a mistake, and must not end it with success.
    .enablePositionalOptions()
    .helpCommand(false)
    .exitOverride()
    .configureOutput({
      writeOut: print,
      // `runCli` prints the message of commander's error.
      outputError: () => {},
      // The help of a command that lacks its subcommand.
      writeErr: print,
      getOutHelpWidth: () => helpWidth,
      getErrHelpWidth: () => helpWidth,
      // Commander would read variables of the environment without permission.
      getOutHasColors: () => false,
      getErrHasColors: () => false,
    })
    .showHelpAfterError(false)
    .addHelpText(
      "after",
      "\nRun `ankylo help COMMAND` for options and examples, or `ankylo help config` for server settings.",
    );
}
