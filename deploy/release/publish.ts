/**
 * Publishes a release. A run that failed halfway can be repeated, and never changes a published version.
 *
 * @module
 */
import { hash } from "node:crypto";
import { basename } from "node:path";
import type { ReleaseFiles } from "./files.ts";
import type { Plan } from "./plan.ts";
import { type Programs, ReleaseError } from "./programs.ts";

/** A release that has been built and checked. */
export interface BuiltRelease extends Plan {
  readonly files: ReleaseFiles;
  /** One image for each architecture. */
  readonly images: readonly string[];
}

/** The packages go first: they record the commit, so they reveal a moved tag. The announcement goes last. */
export async function publish(programs: Programs, release: BuiltRelease): Promise<void> {
  await publishPackages(programs, release);
  await publishImage(programs, release);
  await publishChart(programs, release);
  await publishOnGitHub(programs, release);
}

async function publishPackages(
  programs: Programs,
  { files, version }: BuiltRelease,
): Promise<void> {
  const missing = new Map<string, string>();
  for (const [name, path] of Object.entries(files.packages)) {
    const id = `${name}@${version}`;
    const integrity = await programs.lookUp(["npm", "view", id, "dist.integrity"], /\bE404\b/);
    // For an unknown version of a known package, some releases of npm succeed without output.
    if (!integrity) missing.set(id, path);
    else if (integrity === `sha512-${hash("sha512", Deno.readFileSync(path), "base64")}`) {
      programs.report(`${id} is already published`);
    } else throw new ReleaseError(`${id} is published with other contents: release a new version`);
  }
  for (const [id, path] of missing) {
    // npm exchanges the workflow's identity for a token. If that fails, it reports only a missing login or package.
    await programs.run(["npm", "publish", path, "--provenance", "--access=public"]).catch(
      (error) => {
        if (!/\b(ENEEDAUTH|E40[134])\b/.test(error.message)) throw error;
        const advice =
          "The package must exist and trust this workflow: see docs/internals/publishing.md";
        throw new ReleaseError(`${error.message}\n${advice}`);
      },
    );
    programs.report(`published ${id}`);
  }
}

async function publishImage(programs: Programs, { image, images }: BuiltRelease): Promise<void> {
  // A registry may deny a query for a repository that does not exist yet, so the parts are pushed first. The version's
  // tag refers to them by digest, and is not affected if they are pushed again.
  for (const name of images) await programs.run(["docker", "push", name]);
  const tool = ["docker", "buildx", "imagetools"];
  if (await programs.lookUp([...tool, "inspect", image], /: not found$|manifest unknown/m)) {
    return programs.report(`${image} is already published`);
  }
  await programs.run([...tool, "create", "--tag", image, ...images]);
  programs.report(`published ${image}`);
}

/** Needs no query, which a registry may deny: the same commit pushes the same digest. Helm uses Docker's login. */
async function publishChart(programs: Programs, { image, files }: BuiltRelease): Promise<void> {
  // Helm appends the chart's name and version, which beside the image would be the image's own tag.
  const repository = `oci://${image.slice(0, image.lastIndexOf("/"))}/charts`;
  await programs.run(["helm", "push", files.chart, repository]);
  programs.report(`published the chart to ${repository}`);
}

async function publishOnGitHub(programs: Programs, { tag, files }: BuiltRelease): Promise<void> {
  const gh = (verb: string, ...args: string[]): string[] => ["gh", "release", verb, tag, ...args];
  const found = await programs.lookUp(gh("view", "--json", "isDraft"), /release not found/);
  if (found === undefined) {
    await programs.run(
      gh("create", "--draft", "--verify-tag", "--title", tag, "--notes-file", files.notes),
    );
  } else if (!JSON.parse(found).isDraft) {
    // A release that was created on GitHub's page is public before it has any files.
    const names = (await programs.run(gh("view", "--json", "assets", "--jq", ".assets[].name")))
      .split("\n");
    const missing = files.assets.filter((path) => !names.includes(basename(path)));
    if (missing.length > 0) await programs.run(gh("upload", ...missing));
    return programs.report(
      `the release ${tag} is already published; added ${missing.length} files`,
    );
  }
  await programs.run(gh("upload", "--clobber", ...files.assets));
  await programs.run(gh("edit", "--draft=false"));
  programs.report(`published the release ${tag}`);
}
