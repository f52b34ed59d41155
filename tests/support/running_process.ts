/**
 * A process that a test has started.
 *
 * Deno itself is started, not npx, which does not pass signals on.
 *
 * @module
 */
const root = new URL("../../", import.meta.url);

/** Options of a process. */
export interface ProcessOptions {
  /** Deno, if left out. */
  readonly program?: string;
  /** A command that is given the program and its arguments, and executes them. */
  readonly wrapper?: readonly string[];
  /** Added to the environment of the test. */
  readonly environment?: Readonly<Record<string, string>>;
  /** The working directory; the root of the project by default. */
  readonly directory?: string;
  /** Number of output lines to keep; 400 by default. */
  readonly lineCountMax?: number;
  /** Lines of earlier processes, which this one continues. */
  readonly lines?: string[];
  /** Sends a signal to what the process stands for, such as a container. @returns False if it cannot. */
  readonly pass?: (signal: Deno.Signal) => boolean;
}

/** A process that prints a line beginning with `ready` once it serves. */
export class RunningProcess {
  /** The last lines of its output. */
  readonly lines: string[];
  /** The line beginning with `ready`; undefined if the process ended without it. */
  readonly ready: Promise<string | undefined>;
  /** The exit code, once all output has been read. */
  readonly ended: Promise<number>;
  readonly #child: Deno.ChildProcess;
  readonly #pass: ProcessOptions["pass"];
  readonly #lineCountMax: number;
  readonly #ready = Promise.withResolvers<string | undefined>();

  constructor(
    args: readonly string[],
    options: ProcessOptions = {},
  ) {
    const { program, lines = [], pass, environment, directory, lineCountMax = 400 } = options;
    const [first, ...rest] = [...options.wrapper ?? [], program ?? Deno.execPath(), ...args];
    this.#pass = pass;
    this.#lineCountMax = lineCountMax;
    this.lines = lines;
    this.ready = this.#ready.promise;
    // Not through `node:child_process`, which forgets the exit code after a signal.
    this.#child = new Deno.Command(first, {
      args: rest,
      cwd: directory ?? root,
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
      env: {
        NO_COLOR: "1",
        DENO_NO_UPDATE_CHECK: "1",
        AWS_EC2_METADATA_DISABLED: "true",
        ...environment,
      },
    }).spawn();
    this.ended = this.#readToEnd();
  }

  get pid(): number {
    return this.#child.pid;
  }

  /** Sends a signal; does nothing after the end of the process. */
  signal(signal: Deno.Signal): void {
    try {
      if (this.#pass?.(signal) !== true) this.#child.kill(signal);
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
    }
  }

  /** Asks it to stop, and waits until it has. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.signal("SIGTERM");
    await this.ended;
  }

  async #readToEnd(): Promise<number> {
    const { status, stdout, stderr } = this.#child;
    const [{ code }] = await Promise.all([status, this.#read(stdout), this.#read(stderr)]);
    this.#ready.resolve(undefined);
    return code;
  }

  async #read(stream: ReadableStream<Uint8Array<ArrayBuffer>>): Promise<void> {
    let rest = "";
    for await (const text of stream.pipeThrough(new TextDecoderStream())) {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) this.#take(line);
    }
    if (rest !== "") this.#take(rest);
  }

  #take(line: string): void {
    this.lines.push(line);
    if (this.lines.length > this.#lineCountMax) this.lines.shift();
    if (/^ready\b/.test(line)) this.#ready.resolve(line);
  }
}
