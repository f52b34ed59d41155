/**
 * Helpers of the commands that hold a lock or a lease until they are interrupted.
 *
 * @module
 */
import type { Command } from "commander";
import { type Client, connect, type Duration, type Holding } from "../../../client/mod.ts";
import { trustingFetch } from "../../formats/trusting_fetch.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError, exitCodes } from "../support/cli_error.ts";
import { onSignals, StopPatience } from "../support/signals.ts";
import { clientOf, duration, type ServerVerbOptions } from "../support/verb_options.ts";
import type { Interruption } from "./supervised_command.ts";

/** Options of the commands that supervise a command. */
export interface StopOptions {
  readonly stopTimeout?: Duration;
}

/** The signal for acquiring a lock or a lease. */
export interface Acquisition extends Disposable {
  readonly signal: AbortSignal;
  /** Stops following the interruption, so that the signal of the lock or lease reports only its loss. */
  detach(): void;
}

/** Adds `--stop-timeout`. */
export function withStopTimeout(command: Command): Command {
  return command.option(
    "--stop-timeout <duration>",
    "time that the command gets to exit after SIGTERM or Ctrl-C (default: no limit)",
    duration,
  );
}

/** Runs with a client, and the requests to end this process. */
export async function withClient(
  io: CliIo,
  options: ServerVerbOptions,
  run: (db: Client, interruption: Interruption) => Promise<number>,
): Promise<number> {
  const { urls, token, ca, onWarning } = clientOf(io, options);
  const { fetch: send, close } = trustingFetch(ca, {
    isHttp1: urls.some((url) => url.startsWith("https:")),
  });
  const ending = new AbortController();
  const interruption = { signal: ending.signal, isRepeated: false };
  const patience = new StopPatience();
  const end = () =>
    ending.abort(new CliError("interrupted", "", { exitCode: exitCodes.interrupted }));
  try {
    using _requests = onSignals(["SIGINT", "SIGTERM"], () => {
      interruption.isRepeated = !patience.lasts(performance.now());
      end();
    });
    using _hangUp = onSignals(["SIGHUP"], end);
    await using db = connect(urls, {
      token,
      // `clientOf` has checked the URLs.
      plaintextTokens: true,
      fetch: (url, init = {}) => send(String(url), init),
      onWarning: ({ code, message }) => onWarning?.(code ? `${code}: ${message}` : message),
    });
    return await run(db, interruption);
  } finally {
    close();
  }
}

/** Returns a signal that aborts with an interruption, until it is detached. */
export function beginAcquisition({ signal }: Interruption): Acquisition {
  const acquisition = new AbortController();
  const abort = (): void => acquisition.abort(signal.reason);
  const detach = (): void => signal.removeEventListener("abort", abort);
  signal.addEventListener("abort", abort);
  if (signal.aborted) abort();
  return { signal: acquisition.signal, detach, [Symbol.dispose]: detach };
}

/** Tells the user why this process has not exited yet. */
export function reportSlowShutdown(io: CliIo, [program]: readonly string[]): void {
  try {
    io.writeError(`waiting for ${program} and its children to exit; signal again to kill them\n`);
  } catch {
    // The terminal may be closed.
  }
}

/** Resolves when the signal of a lock or lease aborts. */
export function lossOf({ signal }: Holding): Promise<undefined> {
  return new Promise((resolve) => {
    signal.addEventListener("abort", () => resolve(undefined));
    if (signal.aborted) resolve(undefined);
  });
}

/** Ends the verb with the exit code of a command, which has said itself why. */
export function endWith(exitCode: number): void {
  if (exitCode !== exitCodes.done) throw new CliError("command_failed", "", { exitCode });
}
