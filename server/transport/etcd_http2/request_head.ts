/**
 * Validates the fields of a request (RFC 9113, 8.2 and 8.3).
 *
 * It is lenient in two ways, as gRPC's own servers are: `:authority` may be any text, and a value may begin or end
 * with a space.
 *
 * @module
 */
import type { Field } from "./hpack.ts";

/** The header section of a request. */
export interface RequestHead {
  readonly method: string;
  readonly path: string;
  /** From `:authority` or `Host`. It need not be a valid host. */
  readonly authority: string;
  /** Without the pseudo-header fields. */
  readonly headers: Field[];
  readonly contentLength: number | undefined;
}

const pseudoNames: readonly string[] = [":method", ":scheme", ":path", ":authority"];
const connectionNames: ReadonlySet<string> = new Set(
  ["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"],
);
const namePattern = /^[a-z0-9!#$%&'*+.^_`|~-]+$/;
const methodPattern = new RegExp(namePattern, "i");
const pathPattern = /^\/[!-~\x80-\xff]*$/;
const forbiddenInValue = /[\0\r\n]/;

/** Returns undefined for a malformed request, and for one without a path, such as CONNECT. */
export function parseHead(fields: readonly Field[]): RequestHead | undefined {
  const pseudo: (string | undefined)[] = [undefined, undefined, undefined, undefined];
  let count = 0;
  for (; count < fields.length && isPseudo(fields[count]); count++) {
    const index = pseudoNames.indexOf(fields[count][0]);
    if (index < 0 || pseudo[index] !== undefined) return undefined;
    pseudo[index] = fields[count][1];
  }
  const headers = fields.slice(count);
  let contentLength: number | undefined;
  for (const field of headers) {
    if (!isRegular(field)) return undefined;
    if (field[0] === "host") pseudo[3] ??= field[1];
    if (field[0] !== "content-length") continue;
    if (contentLength !== undefined || !/^\d{1,15}$/.test(field[1])) return undefined;
    contentLength = Number(field[1]);
  }
  const [method = "", scheme, path = "", authority = ""] = pseudo;
  const isValid = scheme && methodPattern.test(method) && pathPattern.test(path) &&
    !forbiddenInValue.test(authority);
  return isValid ? { method, path, authority, headers, contentLength } : undefined;
}

/** Tells whether a field is a pseudo-header field. */
export function isPseudo(field: Field): boolean {
  return field[0].charCodeAt(0) === 0x3a;
}

/** Tells whether a field is valid after the pseudo-header fields, or as a trailer. */
export function isRegular(field: Field): boolean {
  const name = field[0];
  if (name === "te") return field[1].toLowerCase() === "trailers";
  return namePattern.test(name) && !connectionNames.has(name) && !forbiddenInValue.test(field[1]);
}
