/**
 * Options that several verbs share: the server's address, the token, the form of the output.
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { ignoring } from "../../../storage/env/definitions.ts";
import { readTextFile } from "../../config/text_file.ts";
import { defaultListenAddress, parseSize, sizeHint } from "../../config/values.ts";
import {
  durationHint,
  durationText,
  keepHint,
  keepText,
  parseDurationMs,
  parseKeepMs,
} from "../../formats/durations.ts";
import { momentHint, parseMoment, parseVersionstamp, timeText } from "../../formats/times.ts";
import { CliError, oneLine, usageError } from "./cli_error.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { localVersion } from "./moment_argument.ts";
import type { OutputForm } from "./output.ts";
import { ServerCalls } from "./server_calls.ts";
import { parseBoolean } from "../../formats/booleans.ts";

/** The default address of the server. */
export const defaultUrl: string = `http://${defaultListenAddress}`;

/** The options of {@linkcode withServer} that apply only together with a server. */
export const credentialFlags: readonly string[] = ["--token", "--tls-ca", "--plaintext-tokens"];

/** Options of every verb that talks to a server. */
export interface ServerVerbOptions {
  readonly url?: string;
  readonly token?: string;
  readonly tlsCa?: string;
  readonly plaintextTokens?: boolean;
  readonly output: OutputForm;
}

/** Options of a verb that also takes a key or a prefix. */
export interface KeyVerbOptions extends ServerVerbOptions {
  readonly keyBase64?: boolean;
}

/** Adds `--output`. */
export function withOutput(command: Command): Command {
  return command.addOption(
    new Option("-o, --output <format>", "output format").choices(["table", "json"]).default(
      "table",
    ),
  );
}

/** Adds `--url`, the credentials and `--output`, and any examples. */
export function withServer(command: Command, examples?: readonly string[]): Command {
  if (examples !== undefined) withExamples(command, examples);
  return withOutput(
    command
      .option(
        "--url <url>",
        `server URL, or a comma-separated list (or ANKYLO_URL; default ${defaultUrl})`,
      )
      .option("--token <token>", "access token (or ANKYLO_TOKEN)")
      .option(
        "--tls-ca <file>",
        "CA certificate (PEM) used to verify the server (or ANKYLO_TLS_CA)",
      )
      .option(
        "--plaintext-tokens",
        "send the token over http:// beyond loopback, if a proxy or service mesh encrypts it (or ANKYLO_PLAINTEXT_TOKENS)",
      ),
  );
}

/**
 * Returns a client for the server in the options or the environment. It prints the server's warnings on stderr.
 *
 * @throws {CliError} `invalid_usage`.
 */
export function clientOf(io: CliIo, options: ServerVerbOptions): ServerCalls {
  const client = silentClientOf(io, options);
  client.onWarning = (text) => io.writeError(`warning: ${text}\n`);
  return client;
}

function silentClientOf(io: CliIo, options: ServerVerbOptions): ServerCalls {
  const url = options.url ?? io.environment("ANKYLO_URL") ?? defaultUrl;
  if (url === "") throw usageError("ANKYLO_URL is empty; give it a value, or unset it");
  const address = {
    url,
    token: options.token ?? (io.environment("ANKYLO_TOKEN") || tokenReader(io)),
    plaintextTokens: options.plaintextTokens ??
      parseBoolean(io.environment("ANKYLO_PLAINTEXT_TOKENS") ?? ""),
  };
  const caPath = options.tlsCa ?? io.environment("ANKYLO_TLS_CA");
  if (caPath === undefined || caPath === "") return new ServerCalls(address);
  try {
    return new ServerCalls({ ...address, ca: readTextFile(givenPath(io, caPath)) });
  } catch (error) {
    if (error instanceof CliError) throw error;
    const found = oneLine(error instanceof Error ? error.message : String(error));
    throw usageError(`Cannot use --tls-ca ${caPath}: ${found}`);
  }
}

/** Returns a function that reads `ANKYLO_CLIENT_TOKEN_FILE`, which may be replaced while a command runs. */
function tokenReader(io: CliIo): (() => string) | undefined {
  const path = io.environment("ANKYLO_CLIENT_TOKEN_FILE");
  if (path === undefined || path === "") return undefined;
  const read = (): string => {
    const token = readTextFile(givenPath(io, path)).trim();
    if (!/^[!-~]+$/.test(token)) throw new Error("it must contain one token and nothing else");
    return token;
  };
  let token: string;
  try {
    token = read();
  } catch (error) {
    const found = oneLine(error instanceof Error ? error.message : String(error));
    throw usageError(`Cannot use ANKYLO_CLIENT_TOKEN_FILE ${path}: ${found}`);
  }
  // A file that is being rewritten may be empty or missing for a moment.
  return () => token = ignoring(Error, read) ?? token;
}

/** Returns calls that say once, on stderr, if an answer was cut to the rights of the token. */
export function rangeClientOf(io: CliIo, options: ServerVerbOptions): ServerCalls {
  const client = clientOf(io, options);
  client.onCut = () => io.writeError("results are filtered to the keys that the token can read\n");
  return client;
}

/** Adds examples to the help of a verb. */
export function withExamples(command: Command, examples: readonly string[]): Command {
  const lines = examples.map((example) => `  $ ankylo ${example}`).join("\n");
  return command.addHelpText("after", `\nExamples:\n${lines}`);
}

/** Reads a whole number of at least `smallest`. */
export function wholeNumber(
  smallest: number,
  largest = Number.MAX_SAFE_INTEGER,
): (text: string) => number {
  return (text: string): number => {
    const value = /^\d{1,15}$/.test(text) ? Number(text) : NaN;
    if (value >= smallest && value <= largest) return value;
    throw new InvalidArgumentError(`Use an integer from ${smallest} to ${largest}`);
  };
}

/** Reads a duration, and returns it in the form that every release accepts: an integer and a unit. */
export function duration(text: string): string {
  const durationMs = parseDurationMs(text);
  if (durationMs !== undefined) {
    return /^\d{1,9}(ms|[smhd])$/.test(text) ? text : durationText(durationMs);
  }
  throw new InvalidArgumentError(
    `Use a duration such as 500ms, 30s, 10m, 2h or 7d${durationHint(text)}`,
  );
}

/** Reads the value of `--keep`, in which `m` could mean months. */
export function keepDuration(text: string): string {
  const keepMs = parseKeepMs(text);
  if (keepMs !== undefined) return keepText(keepMs);
  throw new InvalidArgumentError(`Use a duration such as 90min, 12h or 30d${keepHint(text)}`);
}

/** Returns a versionstamp or a time as the API takes it. A time without an offset is of this machine's zone. */
export function moment(text: string): string {
  // Every release accepts these forms, and JSON output repeats them as they were given.
  const isRfc3339 = /^[\d-]{10}T[\d:]{8}(\.\d{1,6})?(Z|[+-]\d\d:\d\d)$/i.test(text);
  if ((isRfc3339 ? parseMoment(text) : parseVersionstamp(text)) !== undefined) return text;
  const version = parseMoment(text, Date.now()) ?? localVersion(text, Date.now());
  // Every server reads this form, and JSON output repeats it as given.
  const isPortable = /^\d{4}-\d\d-\d\dT\d\d:\d\d:[0-5]\d(\.\d{1,6})?(Z|[-+]\d\d:\d\d)$/.test(text);
  if (version !== undefined) return isPortable ? text : timeText(version);
  throw new InvalidArgumentError(
    'Use a versionstamp, or a time such as 14:05, "yesterday 14:05", "10 minutes ago" or 2026-11-23T08:00:00Z' +
      momentHint(text),
  );
}

/** Reads a size such as `16MiB`. */
export function size(text: string): number {
  const valueBytes = parseSize(text);
  if (valueBytes !== undefined) return valueBytes;
  throw new InvalidArgumentError(`Use a size such as 65536, 16MiB or 1GB${sizeHint(text)}`);
}

/** Help text of `--at`. */
export const atHelp = "read as of this versionstamp or time, such as 14:05";
