/**
 * The command line: all verbs, help, errors and exit codes.
 *
 * Commander parses the arguments and prints help, but never ends the process. An error is one line on
 * stderr: `ankylo: CODE: MESSAGE`.
 *
 * @module
 */
import { type Command, CommanderError } from "commander";
import { ConfigError } from "../config/config_error.ts";
import { CliError, exitCodes, oneLine } from "./support/cli_error.ts";
import { type CliIo, endCommand } from "./cli_io.ts";
import type { CommandLine } from "./support/command_line.ts";
import { addSummaries, commandEntries, programOutline, takesKeys } from "./outline.ts";
import { permissionAdvice } from "../config/permission_advice.ts";
import { onBrokenInvariant } from "../../storage/env/invariant.ts";

/** Runs a command line and returns the exit code. Never rejects. */
export async function runCli(args: readonly string[], io: CliIo): Promise<number> {
  // Commander prints synchronously. Its text is written at the end.
  let printed = "";
  const { program, load } = commandLine(io, (text) => printed += text);
  // A command may clean up after a broken invariant, but must not succeed.
  let broken: Error | undefined;
  using _invariants = onBrokenInvariant((error) => broken ??= error);
  try {
    try {
      // A `preSubcommand` hook would be too late: by then, commander has set the defaults of `--no-` options.
      await load(args);
      // Without a verb there is nothing to run but help; with a wrong one commander suggests another.
      await program.parseAsync(args.length === 0 ? ["--help"] : [...args], { from: "user" });
    } finally {
      await endCommand(io);
      if (printed !== "") await io.write(printed);
    }
    if (broken !== undefined) throw broken;
    return exitCodes.done;
  } catch (error) {
    const { code, message, exitCode } = failureOf(error);
    const meant = meantVerbs.get(args[0]);
    const removal = code === "invalid_usage"
      ? (await import("./removed_names.ts")).removalAdvice(args[0], message)
      : undefined;
    const text = meant === undefined
      ? removal ?? withAdvice(code, withAddressAdvice(args[0], message))
      : `unknown command '${args[0]}' (Did you mean ${meant}?)`;
    if (message !== "") io.writeError(`ankylo: ${code}: ${text}\n`);
    return exitCode;
  }
}

/** Returns a command line whose commands are not loaded yet. `print` receives help and version. */
export function commandLine(io: CliIo, print: (text: string) => void = () => {}): CommandLine {
  const program = programOutline(print);
  const loaders = new Map<string, () => Promise<void>>();
  const line: CommandLine = {
    program,
    // No option of the program takes a value.
    load: async (args) => await loaders.get(args.find((word) => !word.startsWith("-")) ?? "")?.(),
    loadAll: async () => (await import("./program.ts")).buildProgram(io, print),
    run: runCli,
  };
  for (const command of program.commands) {
    let loaded: Promise<void> | undefined;
    loaders.set(command.name(), () => loaded ??= define(command, io, line));
  }
  return line;
}

async function define(command: Command, io: CliIo, line: CommandLine): Promise<void> {
  (await commandEntries.get(command.name())?.load())?.(command, io, line);
  addSummaries(command);
  if (takesKeys(command)) (await import("./keys/key_forms.ts")).addKeyForms(command, io);
  (await import("./support/argument_checks.ts")).addArgumentChecks(command);
}

/** Advice by the code and the message of a failure. The texts for `unreachable` are those of the runtime. */
const advices: readonly (readonly [RegExp, string])[] = [
  [/^key_missing: /, "specify the correct key file with --encryption-key-file or --key-file"],
  [/^unauthorized: /, "provide a token with --token or ANKYLO_TOKEN"],
  [/^unreachable: .*UnknownIssuer/, "provide the CA certificate with --tls-ca or ANKYLO_TLS_CA"],
  [/^unreachable: .*invalid HTTP version/, "the server may require https://"],
  [/^unreachable: .*InvalidContentType/, "the server may require http://"],
  [
    /^cannot_start: Cannot (open|lock|create|list) .*permission denied/i,
    "the data directory and its contents must belong to the node's user (chown -R)",
  ],
];

/** Verbs of other programs. By its letters alone, `delete` is nearest to `undelete`. */
const meantVerbs: ReadonlyMap<string, string> = new Map([
  ["delete", "del"],
  ["rm", "del"],
  ["set", "put"],
]);

/** Names the flag that helps. The runtime's advice about permissions is for those who call deno themselves. */
function withAdvice(code: string, message: string): string {
  const advice = advices.find(([pattern]) => pattern.test(`${code}: ${message}`));
  if (advice !== undefined) return `${message}; ${advice[1]}`;
  return message.replace(
    /, run again with the (--allow-\w+) flag/,
    (_, flag) => `: ${permissionAdvice(flag)}`,
  );
}

/** Replaces the suggestion for the address options of other programs, which would go by their letters. */
function withAddressAdvice(verb: string, message: string): string {
  const [unknown] =
    /^unknown option '(?:--(?:port|host|hostname|bind)|-p)(?:=[^']*)?'/.exec(message) ?? [];
  return verb === "serve" && unknown !== undefined
    ? `${unknown}; set the address with --listen, as in --listen 127.0.0.1:4512`
    : message;
}

function failureOf(error: unknown): { code: string; message: string; exitCode: number } {
  if (error instanceof CliError) {
    // The code before the message already says so.
    const message = oneLine(error.message).replace(/^Operation refused: /, "");
    return { code: error.code, message, exitCode: error.exitCode };
  }
  if (error instanceof ConfigError) {
    return { code: error.code, message: oneLine(error.message), exitCode: exitCodes.usage };
  }
  if (error instanceof CommanderError) {
    if (error.exitCode === 0) return { code: error.code, message: "", exitCode: exitCodes.done };
    const message = error.code === "commander.help"
      ? "missing subcommand"
      : oneLine(error.message.replace(/^error: /, ""));
    return { code: "invalid_usage", message, exitCode: exitCodes.usage };
  }
  if (error instanceof Deno.errors.BrokenPipe) {
    // Whoever read our output has seen enough, as with `| head`.
    return { code: "output_closed", message: "", exitCode: exitCodes.failed };
  }
  const message = oneLine(error instanceof Error ? error.message : String(error));
  return { code: codeOf(error), message, exitCode: exitCodes.failed };
}

function codeOf(error: unknown): string {
  if (error instanceof Deno.errors.NotFound) return "file_not_found";
  if (error instanceof Deno.errors.NotCapable) return "not_permitted";
  const code = (error as { code?: unknown } | null)?.code;
  return typeof code === "string" ? code : "failed";
}
