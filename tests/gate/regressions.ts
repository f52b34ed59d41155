/**
 * The list of cases that once failed. Each is a command, which the gate runs.
 *
 * @module
 */

/** From the root of the project. */
export const regressionsPath = "tests/gate/regressions.txt";

/** Returns the commands in the list. */
export function readRegressions(): string[] {
  return Deno.readTextFileSync(new URL(`../../${regressionsPath}`, import.meta.url)).split("\n")
    .map((line) => line.trim()).filter((line) => line !== "" && !line.startsWith("#"));
}

/** Returns the shell command that appends a command to the list. */
export function addingCommand(command: string): string {
  // In double quotes, an interactive shell would expand an exclamation mark.
  const quoted = command.replaceAll(/["$`\\]/g, "\\$&").replaceAll("!", `"'!'"`);
  return `printf '%s\\n' "${quoted}" >> ${regressionsPath}`;
}
