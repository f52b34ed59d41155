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
  const basics = { PATH: Deno.env.get("PATH") ?? "", PYTHON: python };
  return new Programs({ cwd, env: { ...basics, ...env }, report() {} });
}

/** Returns whether to run the tests that need Python with these further packages. */
export async function canUsePython(...packages: readonly string[]): Promise<boolean> {
  const check = "import importlib.util as u, sys; assert all(map(u.find_spec, sys.argv[1:]))";
  const basics = ["httptools", "httpx", "pip", "build", "flit_core"];
  const command = [python, "-c", check, ...basics, ...packages];
  return areProgramsRequired || (await programsIn(root).attempt(command)).isSuccess;
}

/** Installs the wheel into a new environment that has only its dependencies. Returns its interpreter. */
export async function installWheel(folder: string, extra?: "httpx"): Promise<string> {
  const programs = programsIn(folder);
  const { wheel } = await packPython(programs, { folder, version });
  const extras = extra ? [extra] : [];
  await programs.run([python, `${root}tests/client/python/environment.py`, "venv", ...extras]);
  const installed = `${folder}/venv/bin/python`;
  const pip = [python, "-m", "pip", "--python", installed];
  await programs.run([...pip, "install", "--no-index", extra ? `${wheel}[${extra}]` : wheel]);
  return installed;
}
