/**
 * Processes that may have few file descriptors.
 *
 * @module
 */
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../../", import.meta.url));

/** Returns the arguments with which `sh` runs Deno under a limit of file descriptors. */
export function limitedArguments(descriptorCountMax: number, args: readonly string[]): string[] {
  return ["-c", `ulimit -n ${descriptorCountMax} && exec "$0" "$@"`, Deno.execPath(), ...args];
}

/**
 * Returns a command of Deno that may have so many files and connections at once.
 *
 * V8's background threads, new malloc arenas and the update check each hold a descriptor for a moment. They are
 * disabled, so that none becomes free after the program has taken all.
 */
export function limitedCommand(descriptorCountMax: number, args: readonly string[]): Deno.Command {
  const flags = [
    "-A",
    "--no-prompt",
    "--no-check",
    "--no-code-cache",
    "--v8-flags=--single-threaded",
  ];
  return new Deno.Command("sh", {
    args: limitedArguments(descriptorCountMax, ["run", ...flags, ...args]),
    env: { MALLOC_ARENA_MAX: "1", DENO_NO_UPDATE_CHECK: "1" },
    cwd: root,
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  });
}

/** Runs a module that prints nothing but what went wrong. */
export async function runLimited(descriptorCountMax: number, path: string): Promise<string> {
  const { code, stdout, stderr } = await limitedCommand(descriptorCountMax, [path]).output();
  const decoder = new TextDecoder();
  return code === 0 ? decoder.decode(stdout) : `${code}: ${decoder.decode(stderr)}`;
}
