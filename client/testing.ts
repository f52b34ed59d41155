/**
 * Starts a real, temporary server for an application's tests on Node.js, Deno or Bun.
 *
 * A shell supervises the server and holds one end of a pipe from this process. However this process ends, the pipe
 * closes, and the shell stops the server and deletes its directory.
 *
 * @module
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { AnkyloError, type Client, connect, type ConnectOptions, type Duration } from "./mod.ts";
import { alarm, millisecondsOf } from "./core/time.ts";
import { checkCall } from "./arguments/checked_calls.ts";
import { defined, expecting, isPlain, optional, timeout } from "./arguments/rules.ts";
import { connectOptions, immediate, optionsOf } from "./arguments/signatures.ts";

/** Options of {@linkcode startTestServer}. */
export interface TestServerOptions {
  /** Settings of the server by their names in a configuration file, such as `{ retention: "1h" }`. */
  readonly settings?: Readonly<Record<string, unknown>>;
  /** Options of the client in `db`. Its token is the setting `accessToken` by default. */
  readonly client?: ConnectOptions;
  /** The `ankylo` command and any leading arguments. By default that of this package, or else of the `PATH`. */
  readonly command?: readonly string[];
  /** Time for the server to start; "1m" by default. */
  readonly timeout?: Duration;
}

/** A server with an empty database. Disposing of it closes it. */
export interface TestServer extends AsyncDisposable {
  readonly url: string;
  /** A client of the server. */
  readonly db: Client;
  /** The temporary directory that holds all files of the server. */
  readonly directory: string;
  /** Closes the client, stops the server and deletes the directory. */
  close(): Promise<void>;
}

/** Its arguments are the directory and the server's command. */
const supervisor = `directory=$1; shift
exec 3<&0
"$@" </dev/null 3<&- & server=$!
{ read -r _ <&3; kill "$server"; } >/dev/null 2>&1 & watcher=$!
trap 'kill "$server"; wait "$server"' HUP INT TERM
trap '' PIPE
wait "$server"; status=$?
kill "$watcher" 2>/dev/null
rm -rf -- "$directory"
exit "$status"`;

const logLengthMax = 4_000;

const signature = immediate({
  "options?": optionsOf<TestServerOptions>({
    settings: optional(expecting("a plain object", isPlain)),
    client: connectOptions,
    command: optional(defined),
    timeout: optional(timeout),
  }),
});

/**
 * Starts a server on a free loopback port, and waits until it is ready. It does not keep the process alive.
 *
 * @throws {AnkyloError} `failed`, with the server's output, if it does not start.
 */
export async function startTestServer(options: TestServerOptions = {}): Promise<TestServer> {
  checkCall("startTestServer", [...arguments], signature);
  const { settings = {}, command = defaultCommand(), timeout = "1m" } = options;
  if (settings.dataDir !== undefined) {
    throw new AnkyloError("invalid", "Cannot set dataDir: a test server's data is temporary");
  }
  if (!Array.isArray(command) || command.length === 0) {
    throw new AnkyloError("invalid", 'Invalid command: expected a list such as ["ankylo"]');
  }
  const timeoutMs = millisecondsOf(timeout);
  const defaults = { listen: "127.0.0.1:0", logLevel: "warn", stopTimeout: "1s" };
  const config = JSON.stringify({ ...defaults, ...settings });
  const directory = resolve(mkdtempSync(join(tmpdir(), "ankylo_test_")));
  const configPath = join(directory, "config.json");
  writeFileSync(configPath, config);
  const serve = [
    ...command,
    "serve",
    "--config",
    configPath,
    "--data-dir",
    join(directory, "data"),
  ];
  // The application's variables could name its real archive or cluster.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !name.startsWith("ANKYLO_")),
  );
  // In its own process group, the shell survives a signal to that of the tests.
  const child = spawn("sh", ["-c", supervisor, "sh", directory, ...serve], { env, detached: true });
  await once(child, "spawn").catch((cause: Error) => {
    rmSync(directory, { recursive: true, force: true });
    throw cannotStart(`it needs the shell sh; on Windows, use WSL (${cause.message})`);
  });
  const ended = new Promise<void>((resolve) => child.on("close", resolve).on("error", resolve));
  child.stdin.on("error", () => {});
  const stop = async () => {
    keepAlive(child, true);
    child.stdin.destroy();
    await ended;
    rmSync(directory, { recursive: true, force: true });
  };
  try {
    const url = await readyUrl(child, timeoutMs);
    const db = connect(url, {
      token: settings.accessToken as string,
      // The server is on this machine, whatever address it listens on.
      plaintextTokens: true,
      ...options.client,
    });
    keepAlive(child, false);
    let closing: Promise<void> | undefined;
    const close = () => closing ??= db.close().finally(stop);
    return { url, db, directory, close, [Symbol.asyncDispose]: close };
  } catch (error) {
    await stop();
    throw error;
  }
}

function defaultCommand(): string[] {
  const pathOf = (relative: string) => fileURLToPath(new URL(relative, import.meta.url));
  if (!import.meta.url.startsWith("file:")) return ["ankylo"];
  const [packaged, source] = [pathOf("../../bin/ankylo"), pathOf("../server/main.ts")];
  if (existsSync(source)) {
    const deno = process.versions.deno ? process.execPath : "deno";
    const flags =
      "--v8-flags=--max-semi-space-size=8,--expose-gc,--no-allocation-site-pretenuring --no-prompt"
        .split(" ");
    return [deno, "run", ...flags, "--quiet", "--allow-all", "--no-check", source];
  }
  if (!existsSync(packaged)) return ["ankylo"];
  // Under Yarn Plug'n'Play, only Node can find the Deno runtime.
  return [process.versions.pnp ? process.execPath : "sh", packaged];
}

/** Waits for the line `ready URL`. It keeps reading afterwards, so that a full pipe never blocks the server. */
function readyUrl(child: ChildProcess, timeoutMs: number): Promise<string> {
  const late = alarm(timeoutMs);
  let [output, log] = ["", ""];
  return new Promise<string>((resolve, reject) => {
    const fail = (reason: string) => reject(cannotStart(`${reason}\n${log}`.trimEnd()));
    child.stderr?.on("data", (chunk) => log = (log + chunk).slice(-logLengthMax));
    child.stdout?.on("data", (chunk) => {
      output = (output + chunk).slice(-logLengthMax);
      const url = /^ready (\S+)\n/m.exec(output)?.[1];
      if (url) resolve(url);
    });
    child.on("close", (code) =>
      fail(
        code === 127
          ? "its command was not found; install the package ankylo, or pass { command }"
          : `it exited with code ${code}`,
      ));
    late.signal.onabort = () => fail(`it was not ready within ${timeoutMs} ms`);
  }).finally(late.clear);
}

function cannotStart(reason: string): AnkyloError {
  const message = `Cannot start the test server: ${reason}`;
  return new AnkyloError("failed", message, { code: "cannot_start" });
}

function keepAlive(child: ChildProcess, isKept: boolean): void {
  for (const handle of [child, child.stdin, child.stdout, child.stderr]) {
    (handle as { ref?(): void; unref?(): void } | null)?.[isKept ? "ref" : "unref"]?.();
  }
}
