/**
 * One command of `ankylo`, as an operator types it.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { runtimeFlags } from "../../server/config/runtime_flags.ts";

const main = fileURLToPath(new URL("../../server/main.ts", import.meta.url));

/**
 * The V8 flags of all supplied launchers. The code cache holds each module for one set of V8 flags, so a
 * process with other flags compiles the program again, and so does the one after it.
 */
export const [launcherFlags] = runtimeFlags(main);

/** As in `deno task ankylo`: a command loads only the modules that it uses. */
export const commandFlags: readonly string[] = [launcherFlags, "--unstable-lazy-dynamic-imports"];

/** Runs a command to its end, and returns what it printed. @throws if it fails, with what it said. */
export async function runCommand(...args: readonly string[]): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", ...commandFlags, "--no-prompt", "--no-check", "-A", main, ...args],
    stdin: "null",
    env: { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1" },
  }).output();
  const decoder = new TextDecoder();
  if (success) return decoder.decode(stdout);
  throw new Error(`ankylo ${args.join(" ")} failed:\n${decoder.decode(stderr)}`);
}

/** Runs a command with {@linkcode folderPermissions}, and returns its result even if it fails. */
export async function runProgram(
  args: readonly string[],
  folder: string,
): Promise<{ code: number; stdout: string; stderr: string }> {
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", launcherFlags, "--no-prompt", ...folderPermissions(folder), main, ...args],
    cwd: new URL("../../", import.meta.url),
    stdin: "null",
  }).output();
  const decoder = new TextDecoder();
  return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
}

/** Returns the least permissions of a node whose files are all in one folder. */
export function folderPermissions(folder: string): string[] {
  return [
    "--allow-net=127.0.0.1",
    `--allow-read=${folder},./storage,./server,./sharding,./consensus`,
    `--allow-write=${folder}`,
    "--allow-env=ANKYLO_*",
    "--allow-sys=statfs,osUptime",
  ];
}
