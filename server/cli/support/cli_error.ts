/**
 * Errors of verbs. Each becomes one line on stderr with a stable code, and an exit code.
 *
 * @module
 */

/** Exit codes of every verb. */
export const exitCodes = {
  /** Done. */
  done: 0,
  /** Refused or failed. */
  failed: 1,
  /** Wrong usage: the command line or the configuration. */
  usage: 2,
  /** An undo or a live restore ran to its end, but skipped some keys; an erasure left data; or a node stopped before its archive was complete. */
  incomplete: 3,
  /** The server had to give up, for example after a failed sync (`EX_SOFTWARE` of sysexits). */
  fatal: 70,
  /** A later signal cut a stop short. */
  interrupted: 130,
} as const;

/** The error of a verb. */
export class CliError extends Error {
  override readonly name = "CliError";
  /** The code of the server's problem, or one of the command line's own. */
  readonly code: string;
  readonly exitCode: number;

  constructor(
    code: string,
    message: string,
    options: ErrorOptions & { readonly exitCode?: number } = {},
  ) {
    super(message, options);
    this.code = code;
    this.exitCode = options.exitCode ?? exitCodes.failed;
  }
}

/** Returns the error for a wrong command line. */
export function usageError(message: string): CliError {
  return new CliError("invalid_usage", message, { exitCode: exitCodes.usage });
}

/** Returns a text without line breaks. */
export function oneLine(text: string): string {
  // Plain spaces may be part of a path in a suggested command.
  return text.replaceAll(/\s+/g, (run) => /^ +$/.test(run) ? run : " ").trim();
}
