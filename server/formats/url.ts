/**
 * URLs of requests, taken apart by hand. Keys are bytes: a URL library would decode them as text and
 * remove `..`, and it would take longer than the rest of a request.
 *
 * Bytes are latin1 strings, one character a byte. `+` is a plus here; see `query_encoding.ts`.
 *
 * @module
 */
import { RequestError } from "./errors.ts";

/** Parts of a URL, as they came. */
export interface UrlParts {
  /** Scheme, host and port; empty if there are none. */
  readonly origin: string;
  /** Begins with a slash. */
  readonly path: string;
  /** Without its question mark; empty if there is none. */
  readonly query: string;
}

let urlKept = "";
let partsKept: UrlParts = { origin: "", path: "/", query: "" };

/** Returns the parts of a URL. */
export function splitUrl(url: string): UrlParts {
  // The router and the exchange of a request ask for the same string.
  if (url !== urlKept) {
    partsKept = split(url);
    urlKept = url;
  }
  return partsKept;
}

function split(url: string): UrlParts {
  const scheme = url.indexOf("://");
  const pathStart = url.indexOf("/", scheme < 0 ? 0 : scheme + 3);
  if (pathStart < 0) return { origin: url, path: "/", query: "" };
  // Reusing the string makes later comparisons of the origin a pointer check.
  const given = url.slice(0, pathStart);
  const origin = given === partsKept.origin ? partsKept.origin : given;
  const fragment = url.indexOf("#", pathStart);
  const end = fragment < 0 ? url.length : fragment;
  const mark = url.indexOf("?", pathStart);
  if (mark < 0 || mark > end) return { origin, path: url.slice(pathStart, end), query: "" };
  return { origin, path: url.slice(pathStart, mark), query: url.slice(mark + 1, end) };
}

const beyondHost = /[?#]/;
let validOrigin: string = "";

/**
 * Tells whether the host of a request runs on into a path. The runtime joins `Host` and the target without a look at
 * them: with `Host: a/v1/kv/x#`, a proxy lets `/livez` through, and the node reads `/v1/kv/x`.
 */
export function hasPathInHost(origin: string, host: string | null): boolean {
  if (origin !== validOrigin && beyondHost.test(origin)) return true;
  validOrigin = origin;
  return host?.includes("/") === true;
}

const dotSegment = /\/(?:\.|%2e){1,2}(?:\/|$)/i;

/**
 * Tells whether a segment of a path is `.` or `..`, also as `%2e`. URL libraries and proxies fold such
 * segments, so the path would mean something else on its way. In `a%2F..%2Fb` none is.
 */
export function hasDotSegment(path: string): boolean {
  return dotSegment.test(path);
}

/**
 * Returns the bytes of percent-encoded text.
 *
 * @param what Name of the text, for the error.
 * @throws {RequestError} `invalid_request` for a broken escape or a character beyond ASCII.
 */
export function percentDecode(text: string, what: string): string {
  let decoded = "";
  let copied = 0;
  for (let index = 0; index < text.length; index++) {
    const code = text.charCodeAt(index);
    if (code === 0x25) {
      const high = hexDigit(text.charCodeAt(index + 1));
      const low = hexDigit(text.charCodeAt(index + 2));
      if (high < 0 || low < 0) {
        throw new RequestError(
          "invalid_request",
          `Cannot read ${what}: the percent escape at character ${index} is broken`,
        );
      }
      decoded += text.slice(copied, index) + String.fromCharCode(high * 16 + low);
      index += 2;
      copied = index + 1;
    } else if (code > 0x7e) {
      throw new RequestError(
        "invalid_request",
        `Cannot read ${what}: the character at ${index} must be percent-encoded`,
      );
    }
  }
  return copied === 0 ? text : decoded + text.slice(copied);
}

function hexDigit(code: number): number {
  if (code >= 0x30 && code <= 0x39) return code - 0x30;
  if (code >= 0x41 && code <= 0x46) return code - 0x37;
  if (code >= 0x61 && code <= 0x66) return code - 0x57;
  return -1;
}
