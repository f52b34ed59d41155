/**
 * The complete command line as an object, for completion scripts, references and compatibility checks. Importing this
 * module loads every command, so `run.ts` imports it only on demand.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "./cli_io.ts";
import { addKeyForms } from "./keys/key_forms.ts";
import { addSummaries, commandEntries, programOutline, takesKeys } from "./outline.ts";

const definitions = new Map(
  await Promise.all(
    [...commandEntries].map(async ([name, entry]) => [name, await entry.load()] as const),
  ),
);

/** Returns the program with all its commands and options. `print` receives help and version. */
export function buildProgram(io: CliIo, print: (text: string) => void = () => {}): Command {
  const program = programOutline(print);
  const run = (): Promise<number> =>
    Promise.reject(new Error("This program is only for inspection"));
  const line = {
    program,
    run,
    load: () => Promise.resolve(),
    loadAll: () => Promise.resolve(program),
  };
  for (const command of program.commands) {
    definitions.get(command.name())?.(command, io, line);
    addSummaries(command);
    if (takesKeys(command)) addKeyForms(command, io);
  }
  return program;
}
