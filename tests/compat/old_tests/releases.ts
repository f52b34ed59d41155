/**
 * Finds the releases whose tests `deno task compat` runs.
 *
 * @module
 */

/** A release in the Git history. */
export interface Release {
  readonly version: string;
  /** The commit that its section of the changelog names, or else its tag. */
  readonly revision: string;
}

const oldestVersion = "0.3.0";

/** Returns the releases in a changelog, newest first. The first section is that of the checkout itself. */
export function earlierReleases(changelog: string): Release[] {
  const releases = [...changelog.matchAll(/^## (\d\S+).*\n+(?:Commit (\w+))?/gm)]
    .map(([, version, commit]) => ({ version, revision: commit ?? `v${version}` }));
  const end = releases.findIndex(({ version }) => version === oldestVersion) + 1;
  if (end < 2) throw new Error(`The changelog has no release ${oldestVersion}`);
  return releases.slice(1, end);
}
