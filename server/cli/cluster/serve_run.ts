/**
 * `ankylo serve`: runs a node until a signal stops it.
 *
 * 1. Reads the configuration. An error exits with 2.
 * 2. Starts the node. An error, such as a locked folder or a used port, exits with 1.
 * 3. Prints the line `ready URL` to stdout, and notifies systemd.
 * 4. The first SIGTERM or SIGINT stops the node and exits with 0, also before it is ready. One that comes
 *    more than a second later exits at once. With an incomplete archive, the exit code is 3. A supervisor must
 *    not restart the node then, or it could bring a primary back while its standby is promoted.
 * 5. SIGHUP reads tokens and certificates anew, and stops the node if its terminal is gone.
 * 6. A fatal error blocks the thread while it is written, and exits with 70: nothing may be acknowledged after it.
 *
 * @module
 */
import { type Clock, SystemClock, trimAllocator } from "../../../storage/env/mod.ts";
import { memoryPlan } from "../../config/memory_plan.ts";
import { ConfigError, formatValue, type ServerConfig } from "../../config/config.ts";
import type { ConfigField } from "../../config/field.ts";
import { configFields } from "../../config/fields.ts";
import { memoryLimitOf, tuneAllocator } from "../../config/memory_settings.ts";
import { lowerHelperPriority } from "../../config/thread_priority.ts";
import { readTextFile } from "../../config/text_file.ts";
import { servedPath } from "../support/caller_paths.ts";
import { narrowestCommand } from "./permissions.ts";
import { SystemdNotifier } from "./systemd_notifier.ts";
import { readUnitConfig } from "./unit_data_directory.ts";
import { createServer, type HostParts, type Server } from "../../mod.ts";
import { CliError, exitCodes, oneLine } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { type OutputForm, printJson, printTable } from "../support/output.ts";
import { nodeSignals, StopPatience } from "../support/signals.ts";
import { refuseNearMisses } from "../../config/near_misses.ts";

/** The trim blocks the thread briefly, so the requests that have waited for the node go first. */
const trimDelayMs = 1_000;

/** Options of `runServer`. */
export interface RunOptions {
  readonly config: ServerConfig;
  readonly io: CliIo;
  /** Replaced parts of the host, for tests. */
  readonly parts?: HostParts;
  /** Trims the allocator soon after the node is ready. Absent if the process runs more than the node. */
  readonly trim?: { readonly clock: Pick<Clock, "setTimer">; readonly run: () => void };
}

/** Runs a node, or prints its configuration or its command. */
export async function runServe(io: CliIo, options: Record<string, unknown>): Promise<void> {
  const config = readServeConfig(options, io);
  if (options.printConfig === true) {
    return await printConfig(config, io, options.output === "json" ? "json" : "table");
  }
  if (options.printCommand === true) {
    const narrowest = narrowestCommand(config, io.environment, configPathOf(options, io));
    if (options.output === "json") return await printJson(io, narrowest);
    for (const note of narrowest.notes) io.writeError(`note: ${note}\n`);
    return await io.write(`${narrowest.command}\n`);
  }
  let trim: RunOptions["trim"];
  if (Deno.args[0] === "serve") {
    trim = { clock: new SystemClock(), run: () => trimAllocator(config.word("dataDir")) };
    tuneAllocator();
    await lowerHelperPriority(memoryPlan(memoryLimitOf(config)).helperNiceness);
  }
  const exitCode = await runServer({ config, io, trim });
  if (exitCode === exitCodes.incomplete) {
    const message = "The node has stopped, but its archive may lack writes. " +
      "Keep the data directories, and start the cluster again to archive them";
    throw new CliError("archive_incomplete", message, { exitCode });
  }
  if (exitCode !== exitCodes.done) {
    throw new CliError("stopped", "The node stopped after a failure", { exitCode });
  }
}

/**
 * Reads the configuration of a command line.
 *
 * @throws {ConfigError}
 */
export function readServeConfig(options: Readonly<Record<string, unknown>>, io: CliIo) {
  refuseNearMisses(io);
  const flags: Record<string, unknown> = {};
  for (const { name } of configFields) {
    if (options[name] !== undefined) flags[name] = options[name];
  }
  const path = configPathOf(options, io);
  const file = path === undefined ? undefined : { path, text: readFile(path) };
  const resolvePath = (given: string, { shape }: ConfigField) =>
    servedPath(io, given, { isDataDirectory: shape === "DIR" });
  return readUnitConfig({ flags, environment: io.environment, file, resolvePath });
}

function configPathOf(options: Readonly<Record<string, unknown>>, io: CliIo): string | undefined {
  const path = options.config ?? io.environment("ANKYLO_CONFIG");
  if (path === "") {
    throw new ConfigError("invalid_config", "ANKYLO_CONFIG is empty; name a file, or unset it");
  }
  return path === undefined ? undefined : servedPath(io, String(path));
}

function readFile(path: string): string {
  try {
    return readTextFile(path);
  } catch (error) {
    const found = oneLine(error instanceof Error ? error.message : String(error));
    throw new ConfigError("invalid_config", `Cannot read the file ${path} (--config): ${found}`);
  }
}

/**
 * Runs a node until a signal comes.
 *
 * @returns The exit code.
 * @throws {CliError} if it cannot start.
 */
export async function runServer(options: RunOptions): Promise<number> {
  const { config, io, parts, trim } = options;
  const stopAsked = Promise.withResolvers<void>();
  const onFatal = (error: unknown) => {
    io.writeError(`ankylo: fatal: ${describeError(error)}\n`);
    Deno.exit(exitCodes.fatal);
  };
  const onRejection = (event: PromiseRejectionEvent) => onFatal(event.reason);
  const onError = (event: ErrorEvent) => onFatal(event.error);
  globalThis.addEventListener("unhandledrejection", onRejection);
  globalThis.addEventListener("error", onError);
  const patience = new StopPatience();
  const onSignal = () => {
    if (!patience.lasts(performance.now())) Deno.exit(exitCodes.interrupted);
    stopAsked.resolve();
  };
  const systemd = new SystemdNotifier(io);
  // The operator may start the other nodes only after `systemctl start` has returned for this one.
  const onWaiting = (reason: string) => systemd.started(`Not ready: ${reason}`);
  const server = createServer({ config, parts, onFatal, onWaiting });
  const hasTerminal = io.isInputTerminal;
  const onHangUp = () => {
    if (hasTerminal && !io.isInputTerminal) onSignal();
    else server.reload().catch(onFatal);
  };
  const listeners = [["SIGTERM", onSignal], ["SIGINT", onSignal], ["SIGHUP", onHangUp]] as const;
  try {
    for (const [signal, listener] of listeners) Deno.addSignalListener(signal, listener);
    nodeSignals.areHandled = true;
    // A founder may wait long for the others. The race also absorbs a failure that follows the stop.
    const isStarted = await Promise.race([
      startServer(server).then(() => true),
      stopAsked.promise.then(() => false),
    ]);
    if (isStarted) {
      // Stdout may share a full pipe with the log.
      const printing = io.write(`ready ${server.url}\n`).then(() => stopAsked.promise);
      const notifying = systemd.started(`Listening on ${server.url}`);
      // Loading the program leaves free pages in the allocator, above all without a code cache.
      const timer = trim?.clock.setTimer(trimDelayMs, trim.run);
      await Promise.all([notifying, Promise.race([printing, stopAsked.promise])]);
      timer?.cancel();
    }
    await server.stop();
    return server.isArchiveInDoubt ? exitCodes.incomplete : exitCodes.done;
  } finally {
    for (const [signal, listener] of listeners) Deno.removeSignalListener(signal, listener);
    globalThis.removeEventListener("unhandledrejection", onRejection);
    globalThis.removeEventListener("error", onError);
  }
}

async function startServer(server: Server): Promise<void> {
  try {
    await server.start();
  } catch (error) {
    if (error instanceof ConfigError) throw error;
    throw new CliError("cannot_start", describeError(error), { cause: error });
  }
}

function describeError(error: unknown): string {
  if (!(error instanceof Error)) return oneLine(String(error));
  return oneLine(error.message === "" ? error.name : error.message);
}

/** Prints each field with its value and the source of the value. */
async function printConfig(config: ServerConfig, io: CliIo, output: OutputForm): Promise<void> {
  const rows = config.settings.map(({ field, value, source }) => ({
    name: field.name,
    value: value === undefined ? null : formatValue(field, value),
    source,
  }));
  if (output === "json") return await printJson(io, { settings: rows });
  await printTable(
    io,
    ["field", "value", "source"],
    rows.map(({ name, value, source }) => [name, value ?? "", source]),
  );
}
