/**
 * Packages the Python client with `python -m build`. The variable `PYTHON` selects the interpreter.
 *
 * @module
 */
import { copyFileSync, cpSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { type Programs, ReleaseError } from "./programs.ts";

const project = fileURLToPath(new URL("../../client/python", import.meta.url));
/** The time of every packaged file, since a repeated release needs the same bytes. ZIP has no dates before 1980. */
const fileTimeSeconds = Date.UTC(2000, 0, 1) / 1000;

/** Writes the source archive and, from that, the wheel. Returns their paths. */
export async function packPython(
  programs: Programs,
  { folder, version }: Readonly<Record<"folder" | "version", string>>,
): Promise<Record<"wheel" | "source", string>> {
  checkVersion(version);
  const python = programs.env.PYTHON || "python3";
  if (!(await programs.attempt([python, "-c", "import build.env, flit_core"])).isSuccess) {
    throw new ReleaseError(
      `${python} lacks the package build or flit_core. Install both, or set PYTHON to an interpreter that has them`,
    );
  }
  const staging = Deno.makeTempDirSync({ prefix: "python_" });
  try {
    // The backend packages only what is in the project's folder, which lacks the license.
    cpSync(project, staging, { recursive: true });
    copyFileSync(`${project}/../../LICENSE`, `${staging}/LICENSE`);
    // An isolated build would download the newest backend, whose output may differ.
    await programs.run([
      ...["env", `SOURCE_DATE_EPOCH=${fileTimeSeconds}`],
      ...[python, "-m", "build", "--no-isolation", "--outdir", folder, staging],
    ]);
  } finally {
    Deno.removeSync(staging, { recursive: true });
  }
  const stem = `${folder}/ankylo-${version}`;
  return { wheel: `${stem}-py3-none-any.whl`, source: `${stem}.tar.gz` };
}

function checkVersion(version: string): void {
  for (const path of ["pyproject.toml", "ankylo/_version.py"]) {
    const text = Deno.readTextFileSync(`${project}/${path}`);
    const own = /^(?:version|__version__) = "(.+)"$/m.exec(text)?.[1];
    if (own === version) continue;
    throw new ReleaseError(
      `client/python/${path} has version ${own}, but deno.json has ${version}`,
    );
  }
}
