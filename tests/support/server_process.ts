/**
 * A real server in a process of its own, with the permissions that `deno task start` gives it.
 *
 * The command is read from deno.json, so that a permission missing there fails here. Only the data
 * folder and the port differ.
 *
 * @module
 */
import { RunningProcess } from "./running_process.ts";

/** Options of a server. */
export interface ServerProcessOptions {
  readonly dataDirectory: string;
  /** More arguments of `ankylo serve`. */
  readonly arguments?: readonly string[];
  /** Folder of another version of the project, whose server is started. */
  readonly sourceDirectory?: string;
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
  static async start(options: ServerProcessOptions): Promise<ServerProcess> {
    const process = new RunningProcess(startArguments(options));
    const url = /https?:\/\/[^\s"/]+/.exec(await process.ready ?? "")?.[0];
    if (url !== undefined) return new ServerProcess(url, process);
    const code = await process.ended;
    throw new Error(`Cannot start the server: it exited ${code}\n${process.lines.join("\n")}`);
  }

  /** Starts a server and ends it (`kill -9`) after a while, ready or not. */
  static async startAndKill(options: ServerProcessOptions, afterMs: number): Promise<void> {
    const process = new RunningProcess(startArguments(options));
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

/** Returns the arguments of the start task, with another folder and any free port. */
function startArguments(options: ServerProcessOptions): string[] {
  const { dataDirectory, arguments: more = [], sourceDirectory } = options;
  const path = sourceDirectory === undefined
    ? new URL("../../deno.json", import.meta.url)
    : `${sourceDirectory}/deno.json`;
  const { tasks } = JSON.parse(Deno.readTextFileSync(path)) as { tasks: { start: string } };
  const command = tasks.start.replace(/^(.* && )?deno /, "").replaceAll("./data", dataDirectory)
    .replace("--allow-read=.", `--allow-read=${sourceDirectory ?? "."},${dataDirectory}`)
    .replace("server/main.ts", `${sourceDirectory ?? "."}/server/main.ts`);
  // A permission for a folder holds only if the folder is there.
  Deno.mkdirSync(dataDirectory, { recursive: true });
  return [...command.split(" "), "--data-dir", dataDirectory, "--listen", "127.0.0.1:0", ...more];
}
