/**
 * Determines what a checkout would release, and whether it may.
 *
 * @module
 */
import { type Programs, ReleaseError } from "./programs.ts";

/** What to release, and where. */
export interface Plan {
  readonly version: string;
  readonly tag: string;
  readonly commit: string;
  /** The version's section of the changelog. */
  readonly notes: string;
  /** Undefined outside GitHub Actions. */
  readonly repositoryUrl: string | undefined;
  /** The image's name and tag. */
  readonly image: string;
  /** The reasons why only a dry run is possible. */
  readonly obstacles: readonly string[];
}

/** The last one shows that npm can obtain the identity with which it publishes. */
const workflowVariables: readonly string[] = [
  "GITHUB_SERVER_URL",
  "GITHUB_REPOSITORY",
  "IMAGE_REGISTRY",
  "GH_TOKEN",
  "ACTIONS_ID_TOKEN_REQUEST_URL",
];

/** @throws if the manifests and the changelog disagree on the version. */
export async function planRelease(programs: Programs): Promise<Plan> {
  const { cwd, env } = programs;
  const { version, notes, isUnreleased } = readVersion(cwd);
  const tag = `v${version}`;
  const commit = await programs.run(["git", "rev-parse", "HEAD"]);
  const obstacles: string[] = [];
  if (isUnreleased) obstacles.push(`CHANGELOG.md marks ${version} as unreleased`);
  if (await programs.run(["git", "status", "--porcelain"]) !== "") {
    obstacles.push("the checkout has uncommitted changes");
  }
  if (!(await programs.run(["git", "tag", "--points-at", "HEAD"])).split("\n").includes(tag)) {
    obstacles.push(`the commit is not tagged ${tag}`);
  }
  if (env.GITHUB_REF !== `refs/tags/${tag}`) {
    obstacles.push(`this is not a workflow run for the tag ${tag}`);
  } else {
    for (const name of workflowVariables) if (!env[name]) obstacles.push(`${name} is not set`);
  }
  const { GITHUB_SERVER_URL: server, GITHUB_REPOSITORY: path, IMAGE_REGISTRY: registry } = env;
  const repositoryUrl = server && path ? `${server}/${path}` : undefined;
  const image = `${registry && path ? `${registry}/${path}`.toLowerCase() : "ankylo"}:${version}`;
  // A release's page does not resolve links relative to the changelog.
  const base = repositoryUrl === undefined ? "" : `${repositoryUrl}/blob/${tag}/`;
  const linked = notes.replaceAll("](#", "](CHANGELOG.md#").replaceAll(
    /\]\((?!\w+:)/g,
    `](${base}`,
  );
  return { version, tag, commit, notes: linked, repositoryUrl, image, obstacles };
}

/** Returns a checkout's version and its section of the changelog. @throws if the files disagree. */
export function readVersion(
  root: string,
): { version: string; notes: string; isUnreleased: boolean } {
  const read = (name: string): string => Deno.readTextFileSync(`${root}/${name}`);
  const { version } = JSON.parse(read("deno.json"));
  if (!/^\d+\.\d+\.\d+$/.test(version)) {
    throw new ReleaseError(`The version in deno.json must be MAJOR.MINOR.PATCH, but is ${version}`);
  }
  const packaged = JSON.parse(read("package.json")).version;
  if (packaged !== version) {
    throw new ReleaseError(`package.json has version ${packaged}, but deno.json has ${version}`);
  }
  const [heading, ...lines] = (read("CHANGELOG.md").split(/^## /m)[1] ?? "").split("\n");
  const notes = lines.join("\n").trim();
  const isUnreleased = heading === `${version} (unreleased)`;
  if ((heading !== version && !isUnreleased) || notes === "") {
    throw new ReleaseError(`The first section of CHANGELOG.md must describe ${version}`);
  }
  return { version, notes, isUnreleased };
}
