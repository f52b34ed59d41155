/**
 * Reads from the changelog which release came before this checkout, and what has changed since.
 *
 * @module
 */

/** A release in the Git history. */
export interface Release {
  readonly version: string;
  /** The commit that its section of the changelog names, or else its tag. */
  readonly revision: string;
}

/** The first two sections of a changelog. */
export interface Changelog {
  /** The section of this checkout, from its version on. Each run of white space is one space. */
  readonly changes: string;
  readonly previous: Release;
}

/** Parses the project's changelog, or the given text. */
export function readChangelog(
  text: string = Deno.readTextFileSync(new URL("../../CHANGELOG.md", import.meta.url)),
): Changelog {
  const [, current, previous = ""] = text.split(/^## /m);
  const [, version, commit] = /^(\d\S+).*\n+(?:Commit (\w+))?/.exec(previous) ?? [];
  if (version === undefined) throw new Error("The changelog has no previous release");
  return {
    changes: current.replaceAll(/\s+/g, " "),
    previous: { version, revision: commit ?? `v${version}` },
  };
}
