/**
 * What requests need to know of a cluster that has had a link. It is small enough for reports between nodes.
 *
 * @module
 */
import type { Links } from "./settings.ts";

/** See the module. */
export type LinkedSite = Pick<Links, "name" | "version" | "untaggedUpTo" | "firstCopyFrom">;

const known = new WeakMap<Links, LinkedSite>();

/** Returns undefined before the first link. */
export function siteOf(links: Links | undefined): LinkedSite | undefined {
  if (!links?.name) return undefined;
  let site = known.get(links);
  if (site === undefined) {
    const { name, version, untaggedUpTo, firstCopyFrom } = links;
    known.set(links, site = { name, version, untaggedUpTo, ...firstCopyFrom && { firstCopyFrom } });
  }
  return site;
}

/** Returns the one from the later declaration. */
export function newerSite(
  one: LinkedSite | undefined,
  other: LinkedSite | undefined,
): LinkedSite | undefined {
  return (other?.version ?? 0) > (one?.version ?? 0) ? other : one;
}
