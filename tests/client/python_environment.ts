/**
 * Runs Python, and installs the Python client as a user would.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { Programs } from "../../deploy/release/programs.ts";
import { packPython } from "../../deploy/release/python.ts";
import { areProgramsRequired } from "../support/installed_programs.ts";

export const root: string = fileURLToPath(new URL("../../", import.meta.url));
export const python: string = Deno.env.get("ANKYLO_TEST_PYTHON") ?? "python3";
export const version: string = JSON.parse(Deno.readTextFileSync(`${root}deno.json`)).version;

/** Returns the programs of a directory, which see none of the caller's Python settings. */
export function programsIn(cwd: string, env: Record<string, string> = {}): Programs {
  return new Programs({ cwd, env: { PATH: Deno.env.get("PATH") ?? "", ...env }, report() {} });
}

/** Returns whether to run the tests that need Python with these further packages. */
export async function canUsePython(...packages: readonly string[]): Promise<boolean> {
  const check = "import importlib.util as u, sys; assert all(map(u.find_spec, sys.argv[1:]))";
  const command = [python, "-c", check, "httpx", "pip", ...packages];
  return areProgramsRequired || (await programsIn(root).attempt(command)).isSuccess;
}

/** Installs the wheel into a new environment that has only `httpx` and its dependencies. Returns its interpreter. */
export async function installWheel(folder: string): Promise<string> {
  const programs = programsIn(folder);
  const { wheel } = await packPython(programs, { folder, version });
  await programs.run([python, `${root}tests/client/python/environment.py`, "venv"]);
  const installed = `${folder}/venv/bin/python`;
  await programs.run([python, "-m", "pip", "--python", installed, "install", "--no-index", wheel]);
  return installed;
}
