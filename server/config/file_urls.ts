/**
 * Converts between the path of a directory archive, its URL and its target.
 *
 * A _target_ is the name under which a cluster stores its archive's state: `file://` and the native path, without
 * escapes. It is a stored format, and only looks like a URL.
 *
 * @module
 */
import { posix, sep, win32 } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

const targetScheme = "file://";
const isWindowsHost = sep === win32.sep;

/** Returns the target of an absolute path. */
export function targetOfPath(path: string): string {
  return targetScheme + path;
}

/** Returns the path of a target; undefined for a bucket. */
export function pathOfTarget(target: string): string | undefined {
  return target.startsWith(targetScheme) ? target.slice(targetScheme.length) : undefined;
}

/**
 * Returns the URL of a path, which stays relative if the path is. It has only the escapes that a list of URLs needs,
 * because members of different releases compare the text of `--follow`.
 */
export function urlOfPath(path: string, windows = isWindowsHost): string {
  const text = (windows ? win32 : posix).isAbsolute(path)
    ? decodeURIComponent(pathToFileURL(path, { windows }).href)
    : `file:${path}`;
  return text.replaceAll(/[%?#,]/g, encodeURIComponent);
}

/**
 * Returns the absolute path of a `file:` URL.
 *
 * @param directory The absolute path against which a relative URL is resolved.
 * @throws {URIError} for an invalid escape. @throws {TypeError} for a host, except on Windows.
 */
export function pathOfUrl(url: string, directory: string, windows = isWindowsHost): string {
  // The URL parser would drop these characters, or read them as separators and drive letters.
  const literal = windows ? /\s/g : /[\s\\:|]/g;
  const rest = url.slice("file:".length).replaceAll(literal, encodeURIComponent)
    .replaceAll(/%2f/gi, "/");
  const base = pathToFileURL(`${directory}/`, { windows });
  return (windows ? win32 : posix).resolve(
    fileURLToPath(new URL(`file:${rest}`, base), { windows }),
  );
}

/** Returns the path of `file:FOLDER`, a form that URLs lack; undefined for other URLs and for an invalid escape. */
export function relativePathOf(url: string): string | undefined {
  const path = /^file:([^/#][^#]*)$/.exec(url)?.[1];
  try {
    return path && decodeURIComponent(path);
  } catch {
    return undefined;
  }
}
