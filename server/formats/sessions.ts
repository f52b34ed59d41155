/**
 * The text of `Ankylo-Session`: a versionstamp whose last four digits, zeros otherwise, name the site on a linked
 * cluster. Versions of different sites are unrelated, so a site accepts only the sessions that it may have returned
 * itself: those with its tag, and those without one from before it began to tag them (`links/session_tags.ts`).
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { LinkedSite } from "../node/mod.ts";
import { versionstampText } from "./times.ts";

const noSite = "0000";
let last = { name: "", tag: noSite };

/** Returns the tag that ends the sessions of a site, or undefined if they are plain versionstamps. */
export function sessionTagOf(site: LinkedSite | undefined): string | undefined {
  return site?.untaggedUpTo === undefined ? undefined : tagOf(site);
}

/** Returns the session of a client that has seen a version. One that has seen nothing is valid at every site. */
export function sessionText(version: number, tag: string | undefined): string {
  const text = versionstampText(version);
  return tag === undefined || version === 0 ? text : text.slice(0, 16) + tag;
}

/** Returns why a site refuses a valid session with a version, or undefined if it accepts it. */
export function whyForeign(text: string, version: number, site: LinkedSite): string | undefined {
  if (!text.endsWith(noSite)) {
    return text.endsWith(tagOf(site))
      ? undefined
      : `The session is from another site, whose writes may not have reached ${site.name}; ` +
        "send the request to that site";
  }
  return version <= (site.untaggedUpTo ?? Infinity)
    ? undefined
    : "A linked cluster takes no versionstamp as a session, because it may be from another site; " +
      "send the Ankylo-Session of the same response";
}

/** On the wire: never change it. */
function tagOf({ name }: LinkedSite): string {
  if (name !== last.name) {
    last = { name, tag: (crc32(name) % 0xffff + 1).toString(16).padStart(4, "0") };
  }
  return last.tag;
}
