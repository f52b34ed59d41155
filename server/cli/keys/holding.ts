/**
 * Helpers of the commands that hold a lock or a lease until they are interrupted.
 *
 * @module
 */
import { type Client, connect, type Holding } from "../../../client/mod.ts";
import { trustingFetch } from "../../wire/trusting_fetch.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError, exitCodes } from "../support/cli_error.ts";
import { clientOf, type ServerVerbOptions } from "../support/verb_options.ts";

const signals: readonly Deno.Signal[] = ["SIGINT", "SIGTERM", "SIGHUP"];

/** Runs with a client, and a signal that aborts when this process is asked to end. */
export async function withClient(
  io: CliIo,
  options: ServerVerbOptions,
  run: (db: Client, signal: AbortSignal) => Promise<number>,
): Promise<number> {
  const { urls, token, ca } = clientOf(io, options);
  const { fetch: send, close } = trustingFetch(ca);
  const ending = new AbortController();
  const end = () =>
    ending.abort(new CliError("interrupted", "", { exitCode: exitCodes.interrupted }));
  for (const signal of signals) Deno.addSignalListener(signal, end);
  try {
    await using db = connect(urls, { token, fetch: (url, init = {}) => send(String(url), init) });
    return await run(db, ending.signal);
  } finally {
    for (const signal of signals) Deno.removeSignalListener(signal, end);
    close();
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
