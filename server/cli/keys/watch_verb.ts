/**
 * `ankylo watch`: shows changes of keys as they happen.
 *
 * @module
 */
import { type Command, Option } from "commander";
import {
  AnkyloError,
  type Commit,
  commitsOf,
  progressCursorOf,
  readAhead,
  SilenceError,
  watchPositionOf,
  watchStartOf,
  withCursors,
} from "../../../client/mod.ts";
import { FaultTolerance } from "../../../client/transport.ts";
import { type Clock, SystemClock } from "../../../storage/env/mod.ts";
import { parseExactJson } from "../../formats/exact_json.ts";
import { backoffMs, retryAfterOf } from "../support/backoff.ts";
import { CliError, oneLine, usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { type EntryFields, shownKey, shownValue } from "../support/entry_text.ts";
import { keyBytes, type KeyFormOptions, queryOf, tupleEnd } from "../support/key_argument.ts";
import { type OutputForm, visible } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { onSignals } from "../support/signals.ts";
import { streamWarner } from "../support/stream_warnings.ts";
import {
  moment,
  rangeClientOf,
  type ServerVerbOptions,
  wholeNumber,
  withServer,
} from "../support/verb_options.ts";
import { runForEvent } from "./watch_exec.ts";
import type { PathFor } from "../support/api_paths.ts";

interface WatchVerbOptions extends ServerVerbOptions, KeyFormOptions {
  readonly prefix?: string;
  readonly key?: string;
  readonly from?: string;
  readonly initial?: boolean;
  readonly prev?: boolean;
  readonly conflicts?: boolean;
  readonly progress?: boolean;
  readonly count?: number;
  readonly exec?: readonly string[];
}

/** The fields of an event. */
interface EventData extends EntryFields {
  /** A drop has these in place of a key. */
  readonly prefix?: string;
  readonly prefixBase64?: string;
  readonly versionstamp?: string;
  readonly cluster?: string;
  readonly prev?: EventData | null;
}

const valueStyle = { isQuoted: true, lengthMax: 100 };

export function defineWatch(command: Command, io: CliIo): void {
  command
    .argument("[key]", "only this key")
    .argument("[command...]", "the command for --exec, after --")
    .addOption(
      new Option("--prefix <prefix>", "only keys with this prefix; '' for all keys").conflicts(
        "key",
      ),
    )
    .option("--key <key>", "same as the key argument")
    .option("--key-base64", "the key or prefix is base64-encoded")
    .option(
      "--from <version>",
      "start after this cursor, versionstamp or time, such as 14:05",
      (text: string) => watchPositionOf(text) === undefined ? moment(text) : text,
    )
    .addOption(new Option("--initial", "print the current values first").conflicts("from"))
    .option("--prev", "include the previous value")
    .option(
      "--progress",
      "add a progress event with a cursor for --from when the watch has started, and every 5s while nothing changes",
    )
    .option("--conflicts", "include conflicts with writes from linked clusters")
    .addOption(
      new Option(
        "--exec [command...]",
        "run a program for each event, without a shell, and stop if it fails. It gets the value on stdin, " +
          "and ANKYLO_WATCH_EVENT, _KEY, _KEY_BASE64, _VERSIONSTAMP, _CURSOR and _CONTENT_TYPE",
      ).conflicts("prev"),
    )
    .option("-n, --count <n>", "exit after this many events", wholeNumber(1));
  withServer(command, [
    "watch --prefix user/",
    "watch config/app --exec -- ./reload.sh --quiet",
    "watch user/1 --prev --output json",
    "watch --prefix config/ --initial",
    "watch --from 2026-11-23T08:00:00Z --count 100",
  ]);
  command.hook("preAction", () => moveArgumentsToOptions(command));
  command.action(() => runWatch(io, command.opts()));
}

/** Turns the key argument into `--key`, and the words after `--` into `--exec`. */
function moveArgumentsToOptions(command: Command): void {
  const { exec, key, prefix } = command.opts();
  // Only the raw arguments show where `--` was.
  const { rawArgs } = command.parent as Command & { rawArgs: string[] };
  const tail = exec !== undefined && rawArgs.includes("--")
    ? rawArgs.slice(rawArgs.indexOf("--") + 1)
    : [];
  const keys = command.args.slice(0, command.args.length - tail.length);
  if (keys.length > ((key ?? prefix) === undefined ? 1 : 0)) {
    throw usageError("Specify one key or --prefix PREFIX; to run a command, add --exec -- COMMAND");
  }
  command.processedArgs[0] = undefined;
  command.setOptionValue("key", key ?? keys[0]);
  if (exec === undefined) return;
  const words = [...exec === true ? [] : exec, ...tail];
  if (words.length === 0) throw usageError("--exec requires a command");
  command.setOptionValue("exec", words);
}

async function runWatch(io: CliIo, options: WatchVerbOptions): Promise<void> {
  const named = (text: string | undefined) =>
    text === undefined ? undefined : keyBytes(text, options.keyBase64 === true);
  const after = watchPositionOf(options.from);
  const start: ReturnType<typeof watchStartOf> = after === undefined
    ? { from: options.from }
    : watchStartOf(after);
  const query = queryOf({
    prefix: named(options.prefix),
    end: tupleEnd(named(options.prefix), options),
    key: named(options.key),
    // On later connections the last id counts.
    initial: options.initial === true || start.initial ? "true" : undefined,
    at: start.at,
    prev: options.prev === true ? "true" : undefined,
    exact: options.exec === undefined ? undefined : "true",
    conflicts: options.conflicts === true ? "true" : undefined,
  });
  const stopping = new AbortController();
  const stop = () => stopping.abort();
  const client = rangeClientOf(io, options);
  const request = {
    path: `/v1/watch${query}`,
    from: start.from,
    clock: new SystemClock(),
    onCut: (reason: string) => io.writeError(`reconnecting: ${reason}\n`),
  } as const;
  const commits = readAhead((signal) => watchedCommits(client, { ...request, signal }), {
    sizeOf: ({ events }) => events.reduce((sum, { data }) => sum + data.length, 0),
    signals: [stopping.signal],
  });
  const warn = streamWarner(io);
  let left = options.count ?? Infinity;
  using _signals = onSignals(["SIGINT"], stop);
  /** The position after the last event that was handled. */
  let cursor = options.from;
  let hasStarted = false;
  try {
    for await (const commit of commits) {
      if (!hasStarted && io.isErrorTerminal) io.writeError(`watching from ${commit.id}\n`);
      hasStarted = true;
      const events = withCursors(commit, { isInitial: isState(commit), after });
      const shown = events.slice(0, left);
      left -= shown.length;
      for (const { data } of shown) warn(data);
      if (options.progress === true && isState(commit) && left > 0) {
        const data = JSON.stringify({ versionstamp: commit.id });
        shown.push({ type: "progress", data, cursor: progressCursorOf(commit.id, options.from) });
      }
      if (shown.length === 0) continue;
      if (options.exec === undefined) {
        await io.write(shown.map((event) => lineOf(event, options.output)).join(""));
        cursor = shown.at(-1)?.cursor ?? cursor;
      } else {
        for (const event of shown) {
          if (stopping.signal.aborted) return;
          await runForEvent(io, options.exec, { event, signal: stopping.signal });
          // An interrupted command may not have handled its event.
          if (!stopping.signal.aborted) cursor = event.cursor;
        }
      }
      if (left === 0) break;
    }
  } catch (error) {
    if (error !== stopping.signal.reason) throw withRecovery(error);
  } finally {
    if (watchPositionOf(cursor) !== undefined && options.output !== "json") {
      io.writeError(`note: more events belong to this version; resume with --from ${cursor}\n`);
    }
  }
}

/** Adds the next step to the error for a position that is no longer retained. */
function withRecovery(error: unknown): unknown {
  if (!(error instanceof CliError) || !/vacuumed$|^version_abandoned$/.test(error.code)) {
    return error;
  }
  const advice = "To recover, watch with --initial, and save the cursors of --progress too";
  return new CliError(error.code, `${error.message}. ${advice}`, { cause: error.cause });
}

/** Returns true for the initial entries, and for progress. Only the last event of a real commit has an ID. */
function isState({ events }: Commit): boolean {
  return events.at(-1)?.id === undefined;
}

function lineOf(
  { type: kind, id, data, cursor }: Commit["events"][number] & { readonly cursor: string },
  output: OutputForm,
): string {
  if (output === "json") {
    // The data stays unparsed: its numbers may have more digits than JavaScript's.
    const lead = id === undefined ? "" : `"id":${JSON.stringify(id)},`;
    return `{"kind":${JSON.stringify(kind)},${lead}${data.slice(1, -1)},"cursor":"${cursor}"}\n`;
  }
  if (kind === "progress") return `${cursor} progress\n`;
  const { key, keyBase64, versionstamp, prev, ...rest } = parseExactJson(data) as EventData;
  const name = shownKey({ key: key ?? rest.prefix, keyBase64: keyBase64 ?? rest.prefixBase64 });
  const before = prev === undefined
    ? ""
    : ` (was ${prev === null ? "nothing" : shownValue(prev, valueStyle)})`;
  const value = kind === "set" ? ` ${shownValue(rest, valueStyle)}` : "";
  const origin = rest.cluster === undefined ? "" : ` (from ${rest.cluster})`;
  return visible(`${versionstamp} ${kind.padEnd(6)} ${name}${value}${origin}${before}`) + "\n";
}

/** How long an open watch outlasts refusals of its token, or a proxy's. This is the client's default timeout. */
const refusalMsMax = 10_000;

/** A watch to follow. */
interface FollowRequest {
  /** Path and query, without `from`. */
  readonly path: PathFor<"GET">;
  /** Start after this versionstamp or time (default the newest). */
  readonly from?: string;
  /** Ends the watch. */
  readonly signal: AbortSignal;
  readonly clock: Clock;
  /** Called with the reason after each lost connection. */
  onCut(reason: string): void;
}

/**
 * Yields the commits of a watch, and its progress as empty ones, over as many connections as it takes.
 *
 * @throws {CliError} if changes were lost, after a failed first attempt, and for errors that a new attempt cannot
 * solve.
 */
export async function* watchedCommits(
  client: Pick<ServerCalls, "send" | "failOver">,
  { path, from, signal, clock, onCut }: FollowRequest,
): AsyncGenerator<Commit> {
  const stopped = new Promise((resolve) => signal.addEventListener("abort", resolve));
  const headers: Record<string, string> = { accept: "text/event-stream, application/problem+json" };
  if (from !== undefined) headers["last-event-id"] = from;
  const tolerance = new FaultTolerance(refusalMsMax, () => clock.monotonicMs());
  let wasOpen = false;
  for (let failureCount = 1; !signal.aborted; failureCount++) {
    let answer: Response | undefined;
    let retryAfter: number | undefined;
    let hasHeard = false;
    let reason = "the stream has ended";
    try {
      answer = await client.send(path, { headers, signal });
      wasOpen = true;
      tolerance.reset();
      for await (const commit of commitsOf(answer, signal)) {
        hasHeard = true;
        headers["last-event-id"] = commit.id;
        yield commit;
      }
    } catch (error) {
      if (error instanceof AnkyloError && !isPassing(error)) throw resetError(error);
      if (!signal.aborted && !(wasOpen && (tolerance.tolerates(error) || isPassing(error)))) {
        throw error;
      }
      retryAfter = retryAfterOf(error);
      reason = oneLine(error instanceof Error ? error.message : String(error));
    }
    if (signal.aborted) return;
    if (answer !== undefined) client.failOver(answer);
    if (hasHeard) {
      onCut(reason);
      failureCount = 1;
    }
    await Promise.race([clock.sleep(backoffMs(failureCount, retryAfter)), stopped]);
  }
}

/** Returns true if a new attempt may succeed. */
function isPassing(error: unknown): boolean {
  if (error instanceof SilenceError) return true;
  if (error instanceof AnkyloError) return error.problem?.code === "too_slow";
  if (!(error instanceof CliError)) return error instanceof TypeError;
  const problem = error.cause as { retryable?: unknown } | undefined;
  return error.code === "unreachable" || (problem?.retryable === true && error.code !== "removed");
}

function resetError({ message, problem }: AnkyloError): CliError {
  const kept = `events up to ${problem?.resume} were delivered, and the oldest retained ` +
    `version is ${problem?.oldest}`;
  return new CliError(String(problem?.code), `${oneLine(message)}; ${kept}`);
}
