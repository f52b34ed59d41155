/**
 * Runs a task of the project from a test.
 *
 * @module
 */
import { equal } from "node:assert/strict";

/** Runs a task that must succeed. @returns Its output, indented so that `.ci/run` does not count its tests again. */
export async function runTask(args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["task", "--quiet", ...args],
    cwd: new URL("../../", import.meta.url),
    env: { NO_COLOR: "1" },
  }).output();
  const output = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join("")
    .replaceAll(/^(?=.)/gm, "  ");
  equal(code, 0, `deno task ${args.join(" ")} failed:\n${output}`);
  return output;
}
