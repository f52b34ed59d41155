/**
 * The terminal and the input of a verb, so that tests can run verbs without a process.
 *
 * @module
 */
import process from "node:process";
import { resolve } from "node:path";

/** A stream for progress bars. */
export interface TerminalStream {
  readonly isTTY?: boolean;
  readonly columns?: number;
  write(text: string): boolean;
}

/** The input and output of a verb. */
export interface CliIo {
  /** Returns a variable of the environment, or `undefined` without permission to read it. */
  environment(name: string): string | undefined;
  /** Returns the names of all variables, or `undefined` if `ANKYLO_*` can be read but not listed. */
  variableNames?(): readonly string[] | undefined;
  readonly stdin: ReadableStream<Uint8Array>;
  /** Writes to stdout. */
  write(chunk: string | Uint8Array): Promise<void>;
  /** Writes to stderr. */
  writeError(text: string): void;
  readonly progressStream: TerminalStream;
  /** The time between two lines of progress if stderr is not a terminal. Without it, none are written. */
  readonly progressIntervalMs?: number;
  /** False also once the terminal is gone. */
  readonly isInputTerminal: boolean;
  readonly isOutputTerminal: boolean;
  readonly isErrorTerminal: boolean;
  /** Asks a yes-or-no question. */
  confirm(question: string): boolean;
}

const encoder = new TextEncoder();
const pending = new WeakMap<CliIo, (() => Promise<void>)[]>();

/** Returns the terminal of this process. */
export function processIo(): CliIo {
  return {
    environment: readVariable,
    variableNames: listVariables,
    get stdin() {
      return Deno.stdin.readable;
    },
    async write(chunk) {
      const bytes = typeof chunk === "string" ? encoder.encode(chunk) : chunk;
      for (let written = 0; written < bytes.length;) {
        written += await Deno.stdout.write(bytes.subarray(written));
      }
    },
    writeError(text) {
      const bytes = encoder.encode(text);
      for (let written = 0; written < bytes.length;) {
        written += Deno.stderr.writeSync(bytes.subarray(written));
      }
    },
    get progressStream() {
      return process.stderr;
    },
    progressIntervalMs: 10_000,
    get isInputTerminal() {
      return Deno.stdin.isTerminal();
    },
    isOutputTerminal: Deno.stdout.isTerminal(),
    isErrorTerminal: Deno.stderr.isTerminal(),
    confirm: (question) => confirm(question),
  };
}

/** Resolves a path against the folder in which the user has called the task. */
export function givenPath(io: CliIo, path: string): string {
  return resolve(io.environment("ANKYLO_CALLER_FOLDER") ?? ".", path);
}

/** Returns all bytes of a file, or of stdin for the path `-`. */
export async function readInput(io: CliIo, path: string): Promise<Uint8Array> {
  if (path !== "-") return await Deno.readFile(givenPath(io, path));
  return await new Response(io.stdin).bytes();
}

function readVariable(name: string): string | undefined {
  try {
    return Deno.env.get(name);
  } catch (error) {
    // Without permission the variable counts as missing.
    if (error instanceof Deno.errors.NotCapable) return undefined;
    throw error;
  }
}

function listVariables(): readonly string[] | undefined {
  const isGranted = (variable?: string): boolean => {
    const { state, partial } = Deno.permissions.querySync({ name: "env", variable });
    return state === "granted" && !partial;
  };
  if (isGranted()) return Object.keys(Deno.env.toObject());
  return isGranted("ANKYLO_ANY_NAME") ? undefined : [];
}

/** Registers work for the end of the command that uses `io`, whether it succeeds or fails. */
export function atCommandEnd(io: CliIo, work: () => Promise<void>): void {
  pending.getOrInsert(io, []).push(work);
}

/** Runs the work of {@linkcode atCommandEnd}. */
export async function endCommand(io: CliIo): Promise<void> {
  for (const work of pending.get(io)?.splice(0) ?? []) await work();
}
