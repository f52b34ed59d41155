/**
 * Builds a copy of the working tree that has the tests and the manual of a release.
 *
 * @module
 */
import { execFileSync } from "node:child_process";
import { copyFileSync, existsSync, readdirSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import project from "../../../deno.json" with { type: "json" };
import type { Release } from "../changelog.ts";
import { bridgesOf, currentTests } from "./bridges.ts";
import { archiveOf, git, root } from "./history.ts";
import type { Edit } from "./known_failures.ts";

/** A folder in which the tests of a release run. */
export interface Tree {
  readonly folder: string;
  /** The client and CLI test files. */
  readonly testPaths: readonly string[];
}

/** Replaces `.tmp/compat/VERSION`. The path is fixed, so that Deno reuses its compiled code. */
export function buildTree(
  release: Release,
  editsByPath: readonly [string, readonly Edit[]][],
): Tree {
  const folder = `${root}.tmp/compat/${release.version}`;
  // Tests run the manual's examples.
  const archive = archiveOf(release, ["tests", "docs"]);
  rmSync(folder, { recursive: true, force: true });
  copyWorkingTree(folder);
  execFileSync("tar", ["-x", "-C", folder], { input: archive });
  for (const [path, edits] of editsByPath) {
    const file = `${folder}/${path}`;
    Deno.writeTextFileSync(file, edits.reduce(edited, Deno.readTextFileSync(file)));
  }
  const paths = readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((path) => /\.[jt]s$/.test(path)).sort();
  addPackages(folder, release, paths);
  writeBridges(folder, paths);
  const testPaths = paths.filter((path) => /^tests\/(client|server\/cli)\/.*_test\.ts$/.test(path));
  return { folder, testPaths };
}

/** Applies an edit to the text of a file. */
export function edited(text: string, [before, after]: Edit): string {
  if (!text.includes(before)) throw new Error(`stale edit, its file lacks the text: ${before}`);
  return text.replaceAll(before, () => after);
}

function copyWorkingTree(folder: string): void {
  const listed = git("ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!docs");
  for (const path of new TextDecoder().decode(listed).split("\0").slice(0, -1)) {
    if (!existsSync(root + path)) continue;
    const target = `${folder}/${path.replace(/^tests\b/, currentTests)}`;
    Deno.mkdirSync(dirname(target), { recursive: true });
    copyFileSync(root + path, target);
  }
}

/** Makes the tests of a release import the versions of packages that they were written for, and locks those. */
function addPackages(folder: string, { revision }: Release, paths: readonly string[]): void {
  const [{ imports }, { specifiers }] = [project.importMap, "deno.lock"]
    .map((path) => JSON.parse(new TextDecoder().decode(git("show", `${revision}:${path}`))));
  for (const path of paths.filter((path) => path.startsWith("tests/"))) {
    const text = Deno.readTextFileSync(`${folder}/${path}`).replaceAll(
      /(?<=^(?:import|export|\}).* from ")[^"]+/gm,
      (name) => imports[name] ?? name,
    );
    Deno.writeTextFileSync(`${folder}/${path}`, text);
  }
  const flags = ["--quiet", "--lock=deno.lock", "--frozen=false"];
  execFileSync(Deno.execPath(), ["cache", ...flags, ...Object.keys(specifiers)], { cwd: folder });
  // The suites with a lockfile of their own load today's client, which may have new dependencies.
  const separate = ["--quiet", "--no-config", "--lock=tests/packages.lock", "--frozen=false"];
  execFileSync(Deno.execPath(), ["cache", ...separate, "client/mod.ts"], { cwd: folder });
}

function writeBridges(folder: string, paths: readonly string[]): void {
  const sources = new Map(paths.map((path) => [path, Deno.readTextFileSync(`${folder}/${path}`)]));
  const redirects: Record<string, string> = {};
  Deno.mkdirSync(`${folder}/bridges`);
  for (const [path, code] of bridgesOf(sources)) {
    const bridge = `bridges/${path.replaceAll("/", ".")}`;
    Deno.writeTextFileSync(`${folder}/${bridge}`, code);
    redirects[`./${path}`] = `./${bridge}`;
  }
  const { imports } = JSON.parse(Deno.readTextFileSync(`${folder}/${project.importMap}`));
  const importMap = "./bridges.json";
  Deno.writeTextFileSync(
    `${folder}/${importMap}`,
    JSON.stringify({ imports, scopes: { "./tests/": redirects } }),
  );
  Deno.writeTextFileSync(`${folder}/deno.json`, JSON.stringify({ ...project, importMap }));
}
