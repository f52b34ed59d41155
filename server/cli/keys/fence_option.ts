/**
 * `--fenced`: a write commits only while the enclosing `ankylo lock`, `elect` or `lease run` holds its lock or lease.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { usageError } from "../support/cli_error.ts";

/** The option of a command that can be fenced. */
export interface FenceOptions {
  /** The checks to add to its transaction. */
  readonly fenced?: readonly object[];
}

/** Adds `--fenced`. Before the action runs, its value becomes the checks that the environment describes. */
export function withFence(command: Command, io: CliIo): Command {
  return command
    .option(
      "--fenced",
      "apply only while the enclosing lock, elect or lease run still holds its lock or lease",
    )
    .hook("preAction", () => {
      if (command.getOptionValue("fenced")) command.setOptionValue("fenced", fencesOf(io));
    });
}

/** Returns the JSON body of a transaction with further checks after its own. Large numbers keep their digits. */
export function withChecks(body: string, added: readonly object[]): string {
  const { rawJSON } = JSON as JSON & { rawJSON(text: string): unknown };
  const keepDigits = (_key: string, value: unknown, context?: { source: string }): unknown =>
    typeof value === "number" && context ? rawJSON(context.source) : value;
  let given;
  try {
    given = JSON.parse(body, keepDigits);
  } catch (error) {
    throw usageError(`The transaction is not valid JSON: ${(error as Error).message}`);
  }
  const checks = given?.checks ?? [];
  if (!body.trimStart().startsWith("{") || !Array.isArray(checks)) {
    throw usageError("The transaction must be a JSON object, and its checks a list");
  }
  return JSON.stringify({ ...given, checks: [...checks, ...added] });
}

function fencesOf(io: CliIo): object[] {
  const [key, token, lease] = ["ANKYLO_LOCK_KEY", "ANKYLO_LOCK_TOKEN", "ANKYLO_LEASE"]
    .map((name) => io.environment(name) || undefined);
  if ((key === undefined) !== (token === undefined)) {
    throw usageError("--fenced needs both ANKYLO_LOCK_KEY and ANKYLO_LOCK_TOKEN; only one is set");
  }
  if (key === undefined && lease === undefined) {
    throw usageError("--fenced works only in a command run by ankylo lock, elect or lease run");
  }
  return [...key === undefined ? [] : [{ key, token }], ...lease === undefined ? [] : [{ lease }]];
}
