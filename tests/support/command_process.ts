/**
 * One command of `ankylo`, as an operator types it.
 *
 * @module
 */
const main = new URL("../../server/main.ts", import.meta.url).pathname;

/** Runs a command to its end, and returns what it printed. @throws if it fails, with what it said. */
export async function runCommand(...args: readonly string[]): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "--no-prompt", "--no-check", "-A", main, ...args],
    stdin: "null",
    env: { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1" },
  }).output();
  const decoder = new TextDecoder();
  if (success) return decoder.decode(stdout);
  throw new Error(`ankylo ${args.join(" ")} failed:\n${decoder.decode(stderr)}`);
}
