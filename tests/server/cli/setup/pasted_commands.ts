/**
 * Lets a shell run the commands that a user would paste.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { shellWord } from "../../../../server/cli/support/output.ts";
import { commandFlags } from "../../../support/command_process.ts";
import { findProgram } from "../../../support/programs.ts";

const main = fileURLToPath(new URL("../../../../server/main.ts", import.meta.url));
const program = [Deno.execPath(), "run", ...commandFlags, "-A", main].map(shellWord).join(" ");

/** Whether this machine has the programs that those commands use. */
export const canPaste: boolean = ["bash", "curl", "openssl"].every(findProgram);

/** Writes shell scripts, and returns the variables with which they are commands. */
export function withCommands(
  folder: string,
  scripts: Record<string, string>,
): Record<string, string> {
  for (const [name, script] of Object.entries({ ankylo: `exec ${program} "$@"`, ...scripts })) {
    Deno.writeTextFileSync(`${folder}/${name}`, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }
  // Hides the user's own curl configuration.
  Deno.writeTextFileSync(`${folder}/.curlrc`, "");
  return { PATH: `${folder}:${Deno.env.get("PATH")}`, CURL_HOME: folder, no_proxy: "127.0.0.1" };
}
