/**
 * `deno task install [--root FOLDER]`: creates an `ankylo` command that runs this checkout, in the directory that
 * `deno install --global` uses. That command copies the configuration elsewhere, where the lockfile does not apply.
 *
 * @module
 */
import { homedir } from "node:os";
import { basename, delimiter, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import project from "../deno.json" with { type: "json" };

const config = fileURLToPath(new URL("../server/deno.jsonc", import.meta.url));
const main = fileURLToPath(new URL("../server/main.ts", import.meta.url));
const preload = fileURLToPath(new URL("../server/cli/preload.ts", import.meta.url));
const flags = project.tasks.ankylo.split(" ").filter((word) => word.startsWith("--"));
const launcherWords = ["run", ...flags, "--config", config, main];

/** Writes the command into a directory. @returns Its path. */
function writeLauncher(folder: string): string {
  const path = join(folder, "ankylo");
  Deno.mkdirSync(folder, { recursive: true });
  const quoted = launcherWords.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(" ");
  // The rename replaces a link, such as that of an npm installation, instead of writing through it.
  Deno.writeTextFileSync(`${path}.new`, `#!/bin/sh\nexec deno ${quoted} "$@"\n`, { mode: 0o755 });
  Deno.renameSync(`${path}.new`, path);
  if (Deno.build.os === "windows") {
    const line = launcherWords.map((word) => `"${word.replaceAll("%", "%%")}"`).join(" ");
    Deno.writeTextFileSync(`${path}.cmd`, `@deno ${line} %*\r\n`);
  }
  return path;
}

if (import.meta.main) {
  const { values } = parseArgs({ options: { root: { type: "string" } } });
  const given = values.root ?? (Deno.env.get("DENO_INSTALL_ROOT") || join(homedir(), ".deno"));
  const root = resolve(Deno.env.get("INIT_CWD") ?? ".", given);
  const folder = basename(root) === "bin" ? root : join(root, "bin");
  // Downloads a node's packages, and verifies their hashes. `deno cache` succeeds even if it rejects one.
  const args = ["run", "--no-prompt", "--allow-env", "--config", config, preload];
  const { code } = await new Deno.Command(Deno.execPath(), { args, stdout: "null" }).spawn().status;
  if (code !== 0) Deno.exit(code);
  const isOnPath = Deno.env.get("PATH")?.split(delimiter).includes(folder);
  const advice = isOnPath ? "" : `Add ${folder} to PATH\n`;
  Deno.stdout.writeSync(new TextEncoder().encode(`Installed ${writeLauncher(folder)}\n${advice}`));
}
