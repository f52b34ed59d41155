/**
 * Builds and checks the files of a release.
 *
 * @module
 */
import { hash } from "node:crypto";
import { basename } from "node:path";
import { packBoth } from "../pack.ts";
import { billOfMaterials } from "../sbom.ts";
import { packChart } from "./chart.ts";
import { checkDebian, packDebian } from "./debian.ts";
import type { Plan } from "./plan.ts";
import { type Programs, ReleaseError } from "./programs.ts";
import { packPython } from "./python.ts";

/** The paths of a release's files. */
export interface ReleaseFiles {
  /** The tarballs, by package name. */
  readonly packages: Readonly<Record<string, string>>;
  readonly chart: string;
  /** All packages, the chart, the SBOM and their checksums. */
  readonly assets: readonly string[];
  readonly notes: string;
}

/** What the files depend on, and the directory for them. */
export interface FileOptions
  extends Pick<Plan, "version" | "commit" | "notes" | "repositoryUrl" | "image"> {
  readonly folder: string;
  /** Saves a test the time to compress Deno. */
  readonly skipsDebian?: boolean;
}

/** Writes the files, and runs the code in each tarball. */
export async function buildFiles(programs: Programs, options: FileOptions): Promise<ReleaseFiles> {
  const { folder, version, commit, repositoryUrl } = options;
  // The registry rejects a provenance statement unless the package names the same repository.
  const repository = repositoryUrl && { type: "git", url: `git+${repositoryUrl}.git` };
  const { full, client } = await packBoth(folder, { repository, gitHead: commit });
  await checkPackages(programs, { full, client, version });
  const chart = await packChart(programs, options);
  const { wheel, source } = await packPython(programs, options);

  const sbom = `${folder}/ankylo-${version}.cdx.json`;
  Deno.writeTextFileSync(sbom, billOfMaterials());
  const paths = [full, client, chart, wheel, source, sbom];
  if (!options.skipsDebian) {
    const debian = await packDebian(programs, { ...options, tarball: full });
    await checkDebian(programs, debian);
    programs.report(`unpacked ${basename(debian)}, and started a node from it`);
    paths.push(debian);
  }
  const checksums = `${folder}/SHA256SUMS`;
  const lines = paths
    .map((path) => `${hash("sha256", Deno.readFileSync(path))}  ${basename(path)}\n`);
  Deno.writeTextFileSync(checksums, lines.join(""));
  const notes = `${folder}/notes.md`;
  Deno.writeTextFileSync(notes, `${options.notes}\n`);
  const packages = { "ankylo": full, "ankylo-client": client };
  return { packages, chart, assets: [...paths, checksums], notes };
}

/** Checks that an `ankylo` command reports the version, and can run a node. */
export async function checkCommand(
  programs: Programs,
  { command, version, flags = [] }: {
    command: readonly string[];
    version: string;
    flags?: readonly string[];
  },
): Promise<void> {
  const reported = await programs.run([...command, "--version"]);
  if (!reported.split(/\s/).includes(version)) {
    throw new ReleaseError(`${command.at(-1)} reports version ${reported} instead of ${version}`);
  }
  await programs.startAndStop([...command, "serve", ...flags]);
}

async function checkPackages(
  programs: Programs,
  { full, client, version }: Readonly<Record<"full" | "client" | "version", string>>,
): Promise<void> {
  const project = Deno.makeTempDirSync({ prefix: "release_" });
  try {
    for (const [name, file] of [["ankylo", full], ["ankylo-client", client]]) {
      const target = `${project}/node_modules/${name}`;
      Deno.mkdirSync(target, { recursive: true });
      await programs.run(["tar", "-xzf", file, "-C", target, "--strip-components=1"]);
      Deno.writeTextFileSync(`${project}/check.mjs`, `export { connect } from "${name}";`);
      await programs.run(["node", `${project}/check.mjs`]);
    }
    // This Deno replaces the package's dependency, so that the check needs no registry.
    Deno.mkdirSync(`${project}/node_modules/deno`);
    Deno.symlinkSync(Deno.execPath(), `${project}/node_modules/deno/deno`);
    await checkCommand(programs, {
      command: [`${project}/node_modules/ankylo/bin/ankylo`],
      version,
      flags: ["--listen", "127.0.0.1:0", "--data-dir", `${project}/data`],
    });
  } finally {
    Deno.removeSync(project, { recursive: true });
  }
}
