/**
 * `ankylo watch`: shows changes of keys as they happen.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { AnkyloError, type Commit, commitsOf } from "../../client/mod.ts";
import { type Clock, SystemClock } from "../../storage/env/mod.ts";
import { backoffMs, retryAfterOf } from "./backoff.ts";
import { CliError, oneLine } from "./cli_error.ts";
import type { CliIo } from "./cli_io.ts";
import { keyBytes, queryOf } from "./key_argument.ts";
import { type OutputForm, shorten, visible } from "./output.ts";
import type { ServerCalls } from "./server_calls.ts";
import {
  moment,
  rangeClientOf,
  type ServerVerbOptions,
  wholeNumber,
  withExamples,
  withServer,
} from "./verb_options.ts";

interface WatchVerbOptions extends ServerVerbOptions {
  readonly prefix?: string;
  readonly key?: string;
  readonly keyBase64?: boolean;
  readonly from?: string;
  readonly initial?: boolean;
  readonly prev?: boolean;
  readonly conflicts?: boolean;
  readonly count?: number;
}

/** The fields of an event. */
interface EventData {
  readonly key?: string;
  readonly keyBase64?: string;
  /** A drop has these in place of a key. */
  readonly prefix?: string;
  readonly prefixBase64?: string;
  readonly value?: unknown;
  readonly valueBase64?: string;
  readonly versionstamp?: string;
  readonly cluster?: string;
  readonly prev?: EventData | null;
}

const valueLengthMax = 100;

export function addWatch(program: Command, io: CliIo): void {
  const command = program
    .command("watch")
    .description("stream changes to keys. Reconnects and resumes after a lost connection")
    .addOption(new Option("--prefix <prefix>", "only keys with this prefix").conflicts("key"))
    .option("--key <key>", "only this key")
    .option("--key-base64", "the key or prefix is base64-encoded")
    .option("--from <version>", "start after this versionstamp or time, such as 14:05", moment)
    .addOption(new Option("--initial", "print the current values first").conflicts("from"))
    .option("--prev", "include the previous value")
    .option("--conflicts", "include conflicts with writes from linked clusters")
    .option("-n, --count <n>", "exit after this many events", wholeNumber(1));
  withExamples(withServer(command), [
    "watch --prefix user/",
    "watch --key user/1 --prev --output json",
    "watch --prefix config/ --initial",
    "watch --from 2026-11-23T08:00:00Z --count 100",
  ]);
  command.action((options: WatchVerbOptions) => runWatch(io, options));
}

async function runWatch(io: CliIo, options: WatchVerbOptions): Promise<void> {
  const named = (text: string | undefined) =>
    text === undefined ? undefined : keyBytes(text, options.keyBase64 === true);
  const query = queryOf({
    prefix: named(options.prefix),
    key: named(options.key),
    // On later connections the last id counts.
    initial: options.initial === true ? "true" : undefined,
    prev: options.prev === true ? "true" : undefined,
    conflicts: options.conflicts === true ? "true" : undefined,
  });
  const stopping = new AbortController();
  const stop = () => stopping.abort();
  const commits = watchedCommits(rangeClientOf(io, options), {
    path: `/v1/watch${query}`,
    from: options.from,
    signal: stopping.signal,
    clock: new SystemClock(),
    onCut: (reason) => io.writeError(`reconnecting: ${reason}\n`),
  });
  let left = options.count ?? Infinity;
  Deno.addSignalListener("SIGINT", stop);
  try {
    for await (const { events } of commits) {
      const shown = events.slice(0, left);
      left -= shown.length;
      await io.write(shown.map((event) => lineOf(event, options.output)).join(""));
      if (left === 0) break;
    }
  } finally {
    Deno.removeSignalListener("SIGINT", stop);
  }
}

function lineOf({ type: kind, id, data }: Commit["events"][number], output: OutputForm): string {
  if (output === "json") {
    // The data stays unparsed: its numbers may have more digits than JavaScript's.
    const lead = id === undefined ? "" : `"id":${JSON.stringify(id)},`;
    return `{"kind":${JSON.stringify(kind)},${lead}${data.slice(1)}\n`;
  }
  const { key, keyBase64, versionstamp, prev, ...rest } = JSON.parse(data) as EventData;
  const name = key ?? rest.prefix ?? `base64:${keyBase64 ?? rest.prefixBase64}`;
  const before = prev === undefined
    ? ""
    : ` (was ${prev === null ? "nothing" : shownValue(prev).trim()})`;
  const value = kind === "set" ? shownValue(rest) : "";
  const origin = rest.cluster === undefined ? "" : ` (from ${rest.cluster})`;
  return visible(`${versionstamp} ${kind.padEnd(6)} ${name}${value}${origin}${before}`) + "\n";
}

function shownValue({ value, valueBase64 }: EventData): string {
  const text = valueBase64 === undefined ? JSON.stringify(value) : `base64:${valueBase64}`;
  return ` ${shorten(text, valueLengthMax)}`;
}

/** A watch to follow. */
interface FollowRequest {
  /** Path and query, without `from`. */
  readonly path: string;
  /** Start after this versionstamp or time (default the newest). */
  readonly from?: string;
  /** Ends the watch. */
  readonly signal: AbortSignal;
  readonly clock: Clock;
  /** Called with the reason after each lost connection. */
  onCut(reason: string): void;
}

/**
 * Yields the commits of a watch, over as many connections as it takes.
 *
 * @throws {CliError} after a reset, after a failed first attempt, and for errors that a new attempt cannot
 * solve.
 */
export async function* watchedCommits(
  client: Pick<ServerCalls, "send" | "failOver">,
  { path, from, signal, clock, onCut }: FollowRequest,
): AsyncGenerator<Commit> {
  const stopped = new Promise((resolve) => signal.addEventListener("abort", resolve));
  const headers: Record<string, string> = { accept: "text/event-stream, application/problem+json" };
  if (from !== undefined) headers["last-event-id"] = from;
  let wasOpen = false;
  for (let failureCount = 1; !signal.aborted; failureCount++) {
    let answer: Response | undefined;
    let retryAfter: number | undefined;
    let hasHeard = false;
    let reason = "the stream has ended";
    try {
      answer = await client.send(path, { headers, signal });
      wasOpen = true;
      for await (const commit of commitsOf(answer, signal)) {
        hasHeard = true;
        headers["last-event-id"] = commit.id;
        if (commit.events.length > 0) yield commit;
      }
    } catch (error) {
      if (error instanceof AnkyloError) throw resetError(error);
      if (!signal.aborted && !(wasOpen && isPassing(error))) throw error;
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
  if (!(error instanceof CliError)) return error instanceof TypeError;
  const problem = error.cause as { retryable?: unknown } | undefined;
  return error.code === "unreachable" || problem?.retryable === true;
}

function resetError({ message, problem }: AnkyloError): CliError {
  const kept = `events up to ${problem?.resume} were delivered, and the oldest retained ` +
    `version is ${problem?.oldest}`;
  return new CliError(String(problem?.code), `${oneLine(message)}; ${kept}`);
}
