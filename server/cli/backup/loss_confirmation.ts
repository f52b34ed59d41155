/**
 * The question and the warning of every command that deletes backups inside the recovery window.
 *
 * @module
 */
import type { CliIo } from "../cli_io.ts";
import { CliError, usageError } from "../support/cli_error.ts";

/** Asks whether to accept a loss. @throws {CliError} `cancelled`, or `invalid_usage` without a terminal. */
export function confirmLoss(io: CliIo, loss: string): void {
  if (!io.isInputTerminal) throw usageError(`${loss}: use --yes to confirm`);
  if (!io.confirm(`${loss}. Continue?`)) throw new CliError("cancelled", "Nothing was changed");
}

/** Reports a loss about which nobody was asked. */
export function warnOfLoss(io: CliIo, loss: string): void {
  io.writeError(`warning: ${loss}\n`);
}
