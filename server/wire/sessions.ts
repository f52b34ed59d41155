/**
 * The text of `Ankylo-Session`: a versionstamp whose last four digits, zeros otherwise, name the site on a linked
 * cluster. Versions of different sites are unrelated, so a site must recognize the sessions of the others.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { versionstampText } from "./times.ts";

const noSite = "0000";
let last = { siteName: "", tag: noSite };

/** Returns the session of a client that has seen a version. One that has seen nothing is valid at every site. */
export function sessionText(version: number, siteName: string | undefined): string {
  const text = versionstampText(version);
  return siteName === undefined || version === 0 ? text : text.slice(0, 16) + tagOf(siteName);
}

/** Returns whether a valid session names another site. */
export function isForeignSession(text: string, siteName: string | undefined): boolean {
  return siteName !== undefined && !text.endsWith(noSite) && !text.endsWith(tagOf(siteName));
}

/** On the wire: never change it. */
function tagOf(siteName: string): string {
  if (siteName !== last.siteName) {
    last = { siteName, tag: (crc32(siteName) % 0xffff + 1).toString(16).padStart(4, "0") };
  }
  return last.tag;
}
