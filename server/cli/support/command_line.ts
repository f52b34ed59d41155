/**
 * What the commands that describe or run other commands know of the command line.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";

/** Columns that all help fits. */
export const helpWidth = 100;

/** The command line to which a command belongs. */
export interface CommandLine {
  /** Its top-level commands have only a name and a description until they are loaded. */
  readonly program: Command;
  /** Loads the top-level command that these arguments name, if there is one. */
  load(args: readonly string[]): Promise<void>;
  /** Returns a copy of the program with every command loaded. */
  loadAll(): Promise<Command>;
  /** Runs another command line, and returns its exit code. */
  run(args: readonly string[], io: CliIo): Promise<number>;
}
