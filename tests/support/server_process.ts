/**
 * Starts `ankylo serve` as a process, for tests, clusters and benchmarks.
 *
 * By default the server has the flags of `deno task start`. They are read from deno.json, so that a
 * permission missing there fails here.
 *
 * @module
 */
import { folderPermissions } from "./command_process.ts";
import { limitedArguments } from "./limited_process.ts";
import { type ProcessOptions, RunningProcess } from "./running_process.ts";

/** Options of a server. */
export interface ServerProcessOptions
  extends Pick<ProcessOptions, "environment" | "lines" | "lineCountMax" | "wrapper"> {
  readonly dataDirectory: string;
  /** The address of the API; a free loopback port by default. */
  readonly listen?: string;
  /** More arguments of `ankylo serve`. */
  readonly arguments?: readonly string[];
  /** Flags of `deno run` that replace the permissions of the start task. */
  readonly denoFlags?: readonly string[];
  /** Folder of another version of the project, whose server is started. */
  readonly sourceDirectory?: string;
  /** The module to run instead of `server/main.ts`, such as that of a package. */
  readonly entry?: string;
  /** Runs Deno in another way, such as in a container. */
  readonly spawn?: (args: readonly string[]) => RunningProcess;
}

/** Starts a server, without waiting until it is ready. */
export function launchServer(options: ServerProcessOptions): RunningProcess {
  const { dataDirectory, listen = "127.0.0.1:0", sourceDirectory = "." } = options;
  const { arguments: given = [], entry = `${sourceDirectory}/server/main.ts` } = options;
  const defaults = [["--data-dir", dataDirectory], ["--listen", listen]];
  const args = [
    ...["run", ...denoFlagsOf(options), entry, "serve"],
    ...defaults.filter(([flag]) => !given.includes(flag)).flat(),
    ...given,
  ];
  return options.spawn?.(args) ?? new RunningProcess(args, options);
}

/** A running server. */
export class ServerProcess {
  /** The base of its URLs, without a slash at the end. */
  readonly url: string;
  readonly #process: RunningProcess;

  private constructor(url: string, process: RunningProcess) {
    this.url = url;
    this.#process = process;
  }

  /** Starts a server and waits until it serves. @throws if it ends before. */
  static start(options: ServerProcessOptions): Promise<ServerProcess> {
    return ServerProcess.whenReady(launchServer(options));
  }

  /** Waits until a process serves, however it was started. @throws if it ends before. */
  static async whenReady(process: RunningProcess): Promise<ServerProcess> {
    const url = /^ready (https?:\/\/\S+)$/.exec(await process.ready ?? "")?.[1];
    if (url !== undefined) return new ServerProcess(url, process);
    process.signal("SIGKILL");
    const code = await process.ended;
    throw new Error(`Cannot start the server: it exited ${code}\n${process.lines.join("\n")}`);
  }

  /** Starts a server and ends it (`kill -9`) after a while, ready or not. */
  static async startAndKill(options: ServerProcessOptions, afterMs: number): Promise<void> {
    const process = launchServer(options);
    await new Promise((resolve) => setTimeout(resolve, afterMs));
    process.signal("SIGKILL");
    await process.ended;
  }

  get pid(): number {
    return this.#process.pid;
  }

  get port(): number {
    return Number(new URL(this.url).port);
  }

  /** The last lines that it printed. */
  get output(): string {
    return this.#process.lines.join("\n");
  }

  /** The exit code, once all output has been read. */
  get ended(): Promise<number> {
    return this.#process.ended;
  }

  /** Sends a signal; does nothing after the end of the process. */
  signal(signal: Deno.Signal): void {
    this.#process.signal(signal);
  }

  /** Ends it as `kill -9` does, and waits until it is gone. */
  async kill(): Promise<void> {
    this.#process.signal("SIGKILL");
    await this.#process.ended;
  }

  /** Asks it to stop. @returns Its exit code. */
  async stop(): Promise<number> {
    this.#process.signal("SIGTERM");
    return await this.#process.ended;
  }
}

/**
 * Gives a test an empty data folder and a function that starts a server on it. In the end the last server
 * is gone, and so is the folder.
 */
export async function withServers(
  serveArguments: readonly string[],
  test: (start: () => Promise<ServerProcess>, options: ServerProcessOptions) => Promise<void>,
): Promise<void> {
  const dataDirectory = Deno.makeTempDirSync({ prefix: "ankylo_servers_" });
  const options = { dataDirectory, arguments: serveArguments };
  let server: ServerProcess | undefined;
  try {
    await test(async () => server = await ServerProcess.start(options), options);
  } finally {
    await server?.kill();
    Deno.removeSync(dataDirectory, { recursive: true });
  }
}

/** Starts a server that may use only one folder, with its data in `data` there. Keeps all output. */
export function spawnServe(folder: string, flags: readonly string[] = []): Promise<ServerProcess> {
  return ServerProcess.start({
    dataDirectory: `${folder}/data`,
    arguments: ["--log-segment-size", "32MiB", ...flags],
    denoFlags: folderPermissions(folder),
    lineCountMax: Infinity,
  });
}

/** Starts a server under a limit of file descriptors. Keeps all output. */
export function spawnLimited(
  folder: string,
  descriptorCountMax: number,
  flags: readonly string[] = [],
): Promise<ServerProcess> {
  return ServerProcess.start({
    dataDirectory: `${folder}/data`,
    arguments: flags,
    denoFlags: ["-A"],
    spawn: (args) =>
      new RunningProcess(limitedArguments(descriptorCountMax, args), {
        program: "sh",
        lineCountMax: Infinity,
      }),
  });
}

function denoFlagsOf(
  { dataDirectory, denoFlags, sourceDirectory }: ServerProcessOptions,
): string[] {
  const path = sourceDirectory === undefined
    ? new URL("../../deno.json", import.meta.url)
    : `${sourceDirectory}/deno.json`;
  const { tasks } = JSON.parse(Deno.readTextFileSync(path)) as { tasks: { start: string } };
  const flags = tasks.start.replace(/^.* && /, "").split(" ").filter((word) =>
    word.startsWith("-")
  );
  if (denoFlags !== undefined) {
    return [...flags.filter((flag) => !flag.startsWith("--allow-")), ...denoFlags];
  }
  // A permission for a folder holds only if the folder is there.
  Deno.mkdirSync(dataDirectory, { recursive: true });
  return flags.map((flag) =>
    flag.replaceAll("./data", dataDirectory)
      .replace("--allow-read=.", `--allow-read=${sourceDirectory ?? "."},${dataDirectory}`)
  );
}
