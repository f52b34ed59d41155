/**
 * Rejects standard headers that restrict a write in ways that Ankylo does not support. Ignoring them would overwrite
 * data that the client meant to keep (RFC 9110, sections 13.1 and 14.5).
 *
 * @module
 */
import { RequestError } from "../wire/errors.ts";
import type { Exchange } from "./exchange.ts";
import type { Route } from "./route.ts";

/** Checks a request whose method is not `GET` or `HEAD`. @throws {RequestError} `invalid_request`. */
export function checkWriteHeaders(route: Route, exchange: Exchange): void {
  if (exchange.header("content-range") !== null) {
    throw unsupported("Content-Range", "partial writes are not supported; send the whole value");
  }
  const isConditional = route.headers?.includes("If-Match") === true;
  // If-Match takes precedence over the date.
  if (
    exchange.header("if-unmodified-since") !== null &&
    (!isConditional || exchange.header("if-match") === null)
  ) {
    throw unsupported(
      "If-Unmodified-Since",
      "a key can change twice in one second; send its ETag in If-Match",
    );
  }
  if (!isConditional && exchange.header("if-match") !== null) {
    throw unsupported("If-Match", "this route has no ETag; use the checks of /v1/txn");
  }
}

function unsupported(header: string, reason: string): RequestError {
  return new RequestError("invalid_request", `Cannot use ${header}: ${reason}`, { header });
}
