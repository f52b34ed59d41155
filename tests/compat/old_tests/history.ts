/**
 * Reads releases from the Git history.
 *
 * @module
 */
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, rmSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { readChangelog, type Release } from "../changelog.ts";

/** The root of the project, with a final slash. */
export const root: string = fileURLToPath(new URL("../../../", import.meta.url));

/** Returns the newest release before this checkout; undefined if the history lacks it, as in a shallow clone. */
export function previousRelease(): Release | undefined {
  const release = readChangelog().previous;
  const { status } = spawnSync("git", ["cat-file", "-e", release.revision], { cwd: root });
  return status === 0 ? release : undefined;
}

/** Returns a folder with the source of a release. The path is fixed, so that Deno reuses its compiled code. */
export function sourceOf(release: Release): string {
  const folder = `${root}.tmp/releases/${release.revision}`;
  if (existsSync(folder)) return folder;
  const partial = `${folder}.${Deno.pid}`;
  Deno.mkdirSync(partial, { recursive: true });
  execFileSync("tar", ["-x", "-C", partial], { input: archiveOf(release, [":!tests", ":!docs"]) });
  // Another process may have been faster.
  if (existsSync(folder)) rmSync(partial, { recursive: true });
  else Deno.renameSync(partial, folder);
  return folder;
}

/** Returns some paths of a release as a tar archive. */
export function archiveOf({ version, revision }: Release, paths: readonly string[]): Uint8Array {
  try {
    return git("archive", revision, ...paths);
  } catch (cause) {
    const advice = "In a shallow clone, run git fetch --unshallow --tags";
    throw new Error(`Cannot read release ${version} at ${revision}. ${advice}`, { cause });
  }
}

/** Returns the output of a Git command. */
export function git(...args: string[]): Uint8Array {
  return execFileSync("git", args, { cwd: root, maxBuffer: 2 ** 30 });
}
