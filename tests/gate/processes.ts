/**
 * Child processes and output of the gate and the sweep.
 *
 * @module
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { availableParallelism } from "node:os";
import { dirname } from "node:path";
import process from "node:process";

/** How a process ended. */
export interface ProcessResult {
  readonly succeeded: boolean;
  /** Standard output and standard error. */
  readonly output: string;
  readonly seconds: number;
}

/** Options of `runProcess`. */
export interface ProcessOptions {
  /** The root of the project if omitted. */
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Stops the process and its descendants. */
  readonly signal?: AbortSignal;
  /** Receives each complete line of output as it is written. */
  onLine?(line: string): void;
}

/** The process groups of the running children. */
const groups = new Set<number>();

/** Time for a stopped process to clean up. */
const killDelayMs = 10_000;

/** Runs a program in its own process group, so that stopping it also stops the servers that it started. */
export async function runProcess(
  [program, ...args]: readonly string[],
  { cwd, env, signal, onLine }: ProcessOptions = {},
): Promise<ProcessResult> {
  const startMs = performance.now();
  const path = `${dirname(Deno.execPath())}:${process.env.PATH}`;
  const child = spawn(program, args, {
    cwd: cwd ?? new URL("../../", import.meta.url),
    env: { ...process.env, PATH: path, NO_COLOR: "1", ...env },
    stdio: ["ignore", "pipe", "pipe"],
    detached: true,
  });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    let partial = "";
    stream.setEncoding("utf8").on("data", (text: string) => {
      output += text;
      const lines = (partial + text).split("\n");
      partial = lines.pop() ?? "";
      for (const line of lines) onLine?.(line);
    });
  }
  await once(child, "spawn");
  const group = Number(child.pid);
  let timer: ReturnType<typeof setTimeout> | undefined;
  const stop = (): void => {
    signalGroup(group, "SIGTERM");
    timer ??= setTimeout(() => {
      signalGroup(group, "SIGKILL");
      // A descendant that has left the group may still hold the pipes open.
      child.stdout.destroy();
      child.stderr.destroy();
    }, killDelayMs);
  };
  groups.add(group);
  child.once("exit", stop);
  signal?.addEventListener("abort", stop);
  if (signal?.aborted) stop();
  const [code] = await once(child, "close");
  signal?.removeEventListener("abort", stop);
  clearTimeout(timer);
  signalGroup(group, "SIGKILL");
  groups.delete(group);
  return { succeeded: code === 0, output, seconds: (performance.now() - startMs) / 1_000 };
}

/** Wraps a command for `runProcess`, so that it uses only the CPU time that other processes leave. */
export function atLowestPriority(command: readonly string[]): string[] {
  // Linux may schedule each session as a group, and `runProcess` starts a session. `nice` ranks only within a group.
  const script = '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec nice -n 19 "$@"';
  return ["sh", "-c", script, "sh", ...command];
}

/** Makes this process stop its children when it is interrupted. They get no signal from the terminal. */
export function stopChildrenOnSignal(): void {
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
    Deno.addSignalListener(name, () => {
      for (const group of groups) signalGroup(group, "SIGTERM");
      Deno.exit(130);
    });
  }
}

/** Starts work on the items in order, one on each core. @returns The results, in the same order. */
export async function mapOnAllCores<Item, Result>(
  items: readonly Item[],
  work: (item: Item) => Promise<Result>,
  { coreCount = availableParallelism() }: { readonly coreCount?: number } = {},
): Promise<Result[]> {
  const results: Result[] = [];
  const remaining = items.entries();
  await Promise.all(Array.from({ length: coreCount }, async () => {
    for (const [index, item] of remaining) results[index] = await work(item);
  }));
  return results;
}

/** Writes a line to standard output. */
export function print(line: string): void {
  const bytes = new TextEncoder().encode(`${line}\n`);
  for (let at = 0; at < bytes.length;) at += Deno.stdout.writeSync(bytes.subarray(at));
}

function signalGroup(group: number, name: Deno.Signal): void {
  try {
    Deno.kill(-group, name);
  } catch {
    // The group has no process left.
  }
}
