/**
 * Processes that may have few file descriptors.
 *
 * @module
 */

const root = new URL("../../", import.meta.url).pathname;

/** Returns the arguments with which `sh` runs Deno under a limit of file descriptors. */
export function limitedArguments(descriptorCountMax: number, args: readonly string[]): string[] {
  return ["-c", `ulimit -n ${descriptorCountMax} && exec "$0" "$@"`, Deno.execPath(), ...args];
}

/** Returns a command of Deno that may have so many files and connections at once. */
export function limitedCommand(descriptorCountMax: number, args: readonly string[]): Deno.Command {
  return new Deno.Command("sh", {
    args: limitedArguments(descriptorCountMax, ["run", "-A", "--no-prompt", "--no-check", ...args]),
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
