/**
 * `ankylo switchover`: makes a standby the primary without losing a write.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { type Clock, SystemClock } from "../../../storage/env/mod.ts";
import type { SwitchoverPeer } from "../../node/mod.ts";
import { olderSideError, SwitchoverError } from "../../node/definitions.ts";
import { parseDurationMs } from "../../formats/durations.ts";
import { timeText } from "../../formats/times.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { printJson } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { onSignals } from "../support/signals.ts";
import { clientOf, duration, type ServerVerbOptions, withServer } from "../support/verb_options.ts";
import { printNotRestored } from "./restore_into_cluster.ts";
import type { SwitchoverStatus, Upgrade } from "../support/responses.ts";

interface SwitchoverOptions extends ServerVerbOptions {
  readonly to?: string;
  readonly toToken?: string;
  readonly toTlsCa?: string;
  readonly timeout: string;
  readonly yes?: boolean;
  readonly dryRun?: boolean;
  readonly abort?: boolean;
  readonly force?: boolean;
}

const path = "/v1/admin/switchover";
const timeoutMsMin = 1_000;
/** Time for a response to arrive after the server's deadline. */
const graceMs = 2_000;
const signals = ["SIGINT", "SIGTERM"] as const;

export function defineSwitchover(command: Command, io: CliIo): void {
  command
    .option("--to <url>", "URL of the standby, or a comma-separated list")
    .option("--to-token <token>", "its access token (or ANKYLO_TO_TOKEN; default: as --token)")
    .option("--to-tls-ca <file>", "its CA certificate (default: as --tls-ca)")
    .option("--timeout <duration>", "time for each step, before an abort", duration, "30s")
    .option("--yes", "do not ask for confirmation")
    .addOption(new Option("--dry-run", "only check both clusters").conflicts("abort"))
    .option("--abort", "make the primary accept writes again, unless the standby is promoted")
    .option(
      "--force",
      "switch over although a related cluster is not fenced; with --abort, abort although the standby is unreachable, which must never run again",
    );
  withServer(command, [
    "switchover --url https://primary:4512 --to https://standby:4512",
    "switchover --url https://primary:4512 --abort",
  ]);
  command.action((options: SwitchoverOptions) =>
    run(io, options).catch((error) => {
      if (!(error instanceof SwitchoverError)) throw error;
      throw new CliError(error.code, error.message, { cause: error });
    })
  );
}

async function run(io: CliIo, options: SwitchoverOptions): Promise<void> {
  const { to, abort = false, force = false } = options;
  if (force && !abort && to === undefined) throw usageError("--force requires --abort or --to");
  const timeoutMs = parseDurationMs(options.timeout) ?? 0;
  if (timeoutMs < timeoutMsMin) throw usageError("--timeout must be at least 1s");
  const clock = new SystemClock();
  const interruption = new AbortController();
  const { SwitchoverProcedure } = await import("../../node/mod.ts");
  const procedure = new SwitchoverProcedure({
    primary: peerAt(clientOf(io, options), { clock, title: "primary" }),
    clock,
    timeoutMs,
    force,
    signal: interruption.signal,
    onProgress: (text) => io.writeError(`${text}\n`),
  });
  const standbyAt = (url: string) =>
    peerAt(standbyClient(io, { ...options, to: to ?? url }), { clock, title: "standby" });
  const report = (text: string, json: object): Promise<void> =>
    options.output === "json" ? printJson(io, { ...json }) : io.write(`${text}\n`);
  if (abort) {
    const aborted = await procedure.abort(standbyAt, { force });
    const text = aborted ? "aborted; the primary accepts writes" : "no switchover is in progress";
    return await report(text, { aborted });
  }
  if (to === undefined) throw usageError("Specify the standby with --to URL, or use --abort");
  const [url] = standbyClient(io, options).urls;
  const plan = await procedure.plan(standbyAt(to), new URL(url).href.replace(/\/$/, ""));
  const { successor, warnings, progress, isReady } = plan;
  for (const warning of warnings) io.writeError(`warning: ${warning}\n`);
  if (options.dryRun === true) {
    const text = {
      new: isReady
        ? "both clusters are ready"
        : "a switchover is possible, but permissions are missing",
      begun: `a switchover to ${successor} is unfinished`,
      done: `the switchover to ${successor} is complete`,
    }[progress];
    return await report(`${text}; nothing was changed`, {
      dryRun: true,
      progress,
      ready: isReady,
      successor,
      warnings,
    });
  }
  if (options.yes !== true && progress !== "done") confirm(io, plan);
  const listeners = onSignals(signals, () => interruption.abort());
  const result = await procedure.switchOver(plan).finally(() => listeners[Symbol.dispose]());
  for (const warning of result.warnings) io.writeError(`warning: ${warning}\n`);
  const { pauseMs = null, notRestored, hasRejoined: rejoined } = result;
  printNotRestored(io, notRestored);
  const time = timeText(result.lastVersion);
  await report(
    `switched over to ${successor} with all writes up to ${time}` +
      (pauseMs === null ? "" : `; writes were paused for ${pauseMs} ms`) +
      "\nRedirect the clients that do not list both clusters. The old primary " +
      (rejoined ? "is now a standby of the new one." : "stays read-only."),
    {
      successor,
      time,
      pauseMs,
      rejoined,
      notRestored,
      warnings: [...warnings, ...result.warnings],
    },
  );
}

/** Returns a client for the standby. Its usage errors name the standby's flags. */
function standbyClient(io: CliIo, options: SwitchoverOptions): ServerCalls {
  const token = options.toToken ?? io.environment("ANKYLO_TO_TOKEN") ?? options.token;
  const tlsCa = options.toTlsCa ?? options.tlsCa;
  try {
    return clientOf(io, { ...options, url: options.to, token, tlsCa });
  } catch (error) {
    if (!(error instanceof CliError) || error.code !== "invalid_usage") throw error;
    throw usageError(error.message.replace("--url", "--to").replace(/--(token|tls-ca)/, "--to-$1"));
  }
}

function confirm(io: CliIo, { successor, isReady }: { successor: string; isReady: boolean }): void {
  if (!io.isInputTerminal) {
    const state = isReady ? "Both clusters are ready" : "Permissions are missing";
    throw usageError(`${state}, and nothing was changed: add --yes to switch over`);
  }
  if (io.confirm(`Make this cluster read-only, and promote ${successor}?`)) return;
  throw new CliError("cancelled", "Nothing was changed");
}

/** Returns a cluster behind its HTTP API. */
function peerAt(
  client: ServerCalls,
  { clock, title }: { readonly clock: Clock; readonly title: "primary" | "standby" },
): SwitchoverPeer {
  // Each response of a fenced primary says that it is.
  client.onWarning = undefined;
  const call = async <Body>(
    deadlineMs: number,
    send: (request: { headers: Record<string, string>; signal: AbortSignal }) => Promise<Body>,
  ): Promise<Body> => {
    const limitMs = Math.max(1, Math.ceil(deadlineMs - clock.monotonicMs()));
    const headers = { "ankylo-timeout": `${limitMs}ms` };
    const ending = new AbortController();
    const timer = clock.setTimer(limitMs + graceMs, () => ending.abort());
    try {
      return await send({ headers, signal: ending.signal });
    } catch (cause) {
      if (ending.signal.aborted) {
        const message = `On the ${title}: Cannot reach ${
          client.urls.join(", ")
        }: no response in time`;
        throw new SwitchoverError("unreachable", message, { cause });
      }
      if (!(cause instanceof CliError)) throw cause;
      if (cause.message.includes("UnknownIssuer")) {
        const flag = title === "standby" ? "--to-tls-ca" : "--tls-ca";
        const message = `The ${title}'s certificate is not trusted: provide its CA with ${flag}`;
        throw new SwitchoverError("untrusted_certificate", message, { cause });
      }
      const problem = cause.cause as { status?: number; reason?: string } | undefined;
      const { status, reason = cause.code } = problem?.status === undefined ? {} : problem;
      // Every supported release has both routes.
      if (status === 404) throw olderSideError(title);
      throw new SwitchoverError(reason, `On the ${title}: ${cause.message}`);
    } finally {
      timer.cancel();
    }
  };
  return {
    status: ({ deadlineMs }) =>
      call(deadlineMs, (request) => client.json<SwitchoverStatus>(path, request)),
    run: (json, { deadlineMs }) =>
      call(
        deadlineMs,
        (request) => client.json<SwitchoverStatus>(path, { ...request, method: "POST", json }),
      ),
    protocol: async ({ deadlineMs }) =>
      (await call(deadlineMs, (request) => client.json<Upgrade>("/v1/admin/upgrade", request)))
        .protocol,
  };
}
