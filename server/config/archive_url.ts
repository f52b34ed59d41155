/**
 * Turns the location of an archive, as people type it, into a URL.
 *
 * @module
 */
import { parseBoolean } from "../formats/booleans.ts";
import { relativePathOf, urlOfPath } from "./file_urls.ts";

/** The URL parameters that set the backup policy of an archive. */
export const policyParameters: readonly string[] = [
  "keep",
  "keep_full",
  "full",
  "differential",
  "incremental",
  "drill",
];

const explicitPathPattern = /^(\.{0,2}[/\\]|[a-z]:[/\\])/i;

/** Returns the `file:` URL of a plain path. Other text is returned for the caller to validate. */
export function archiveUrl(text: string): string {
  if (isPlainPath(text)) return urlOfPath(text);
  return text.replace(/^file:\/\/(?=\.\.?\/)/, "file:").replace(
    /^file:\/\/localhost\//,
    "file:///",
  );
}

/**
 * Normalizes a comma-separated list of archives, each of which may have parameters.
 *
 * @param resolvePath Applied to each relative path.
 */
export function archiveUrls(list: string, resolvePath: (path: string) => string): string {
  return splitUrls(list).map((given, index) => {
    // The comma in `/backups/a,b` may be part of the name.
    if (index > 0 && isPlainPath(given) && !explicitPathPattern.test(given)) return given;
    return given.replace(/^[^?]+/, (place) => resolved(archiveUrl(place), resolvePath));
  }).join(",");
}

/** Splits a list of URLs. Within parameters, such as a cron list, a comma separates only before a scheme or a path. */
export function splitUrls(list: string | undefined): string[] {
  const urls: string[] = [];
  for (const part of list?.split(",") ?? []) {
    const isContinued = urls.at(-1)?.includes("?") && !/^\s*([a-z][a-z\d]*:|\.*\/)/i.test(part);
    urls.push(isContinued ? `${urls.pop()},${part}` : part);
  }
  return urls;
}

/** A mistyped URL, an unexpanded `~` or variable, or a word such as `off` must not become a local directory. */
function isPlainPath(text: string): boolean {
  if (explicitPathPattern.test(text)) return true;
  return !/^$|^[~$\s-]|:|\/\/|^(none|never|null)$/i.test(text) && parseBoolean(text) === undefined;
}

function resolved(url: string, resolvePath: (path: string) => string): string {
  const path = relativePathOf(url);
  // Opening the archive reports an invalid escape.
  if (path === undefined) return url;
  const found = resolvePath(path);
  return found === path ? url : urlOfPath(found);
}

/** Returns the URL of one timeline of an archive. The parameters stay at the end. */
export function timelineUrl(url: string, folder: string): string {
  return url.replace(/(?=\?)|$/, () => `/${folder.replace(/\/$/, "")}`);
}

/** Removes the parameters of the backup policy, which matter only in `--archive`. */
export function withoutPolicy(url: string): string {
  const [place, query = ""] = url.split(/\?(.*)/s);
  const rest = query.split("&").filter((part) =>
    part !== "" && !policyParameters.includes(part.split("=")[0])
  );
  return rest.length === 0 ? place : `${place}?${rest.join("&")}`;
}
