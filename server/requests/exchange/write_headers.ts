/**
 * Rejects standard headers that restrict a write in ways that Ankylo does not support. Ignoring them would overwrite
 * data that the client meant to keep (RFC 9110, sections 13.1 and 14.5).
 *
 * @module
 */
import { RequestError } from "../../formats/errors.ts";
import type { Exchange } from "./exchange.ts";
import { checkRetryScope } from "./retry_scope.ts";
import type { RouteDescription } from "./route.ts";

/** Checks a request whose method is not `GET` or `HEAD`. @throws {RequestError} `invalid_request`. */
export function checkWriteHeaders(route: RouteDescription, exchange: Exchange): void {
  checkRetryScope(exchange);
  const range = exchange.header("content-range");
  if (range !== null && !isWholeBody(range, exchange.header("content-length"))) {
    throw unsupported("Content-Range", "partial writes are not supported; send the whole value");
  }
  const hasDate = exchange.header("if-unmodified-since") !== null;
  const limit = hasDate ? modificationLimit(exchange) : undefined;
  if (hasDate && limit === undefined) {
    throw unsupported("If-Unmodified-Since", "it must be an HTTP date, as in Last-Modified");
  }
  if (hasDate && (exchange.header("if-match") === "*")) {
    throw unsupported(
      "If-Unmodified-Since",
      "it cannot be combined with If-Match: *; send the ETag",
    );
  }
  if (route.headers?.includes("If-Match")) return;
  const advice = "this route has no ETag; use the checks of /v1/txn";
  const ifMatch = exchange.header("if-match");
  // Deleting only what exists is the same as deleting.
  if (ifMatch !== null && !(ifMatch === "*" && route.method === "DELETE")) {
    throw unsupported("If-Match", advice);
  }
  if (exchange.header("if-none-match") !== null) throw unsupported("If-None-Match", advice);
  if (limit !== undefined && limit <= exchange.context.clock.wallMicros()) {
    throw unsupported("If-Unmodified-Since", "only a single key has a modification time");
  }
}

/** Refuses a condition on a read that has no ETag. @throws {RequestError} `invalid_request`. */
export function checkReadHeaders(route: RouteDescription, exchange: Exchange): void {
  if (route.query === "any" || route.headers?.includes("If-Match")) return;
  if (exchange.header("if-match") !== null) {
    throw unsupported("If-Match", "this route has no ETag; to read a version, use at=");
  }
}

/** Returns the first version that violates `If-Unmodified-Since`; undefined without a valid date. */
export function modificationLimit(exchange: Exchange): number | undefined {
  const text = exchange.header("if-unmodified-since");
  if (text === null || !/\d:\d\d/.test(text)) return undefined;
  // The obsolete asctime format has no zone.
  const dateMs = Date.parse(text.replace(/ \d{4}$/, "$& GMT"));
  return Number.isNaN(dateMs) ? undefined : (Math.floor(dateMs / 1_000) + 1) * 1_000_000;
}

function isWholeBody(range: string, length: string | null): boolean {
  const [, last = -1, total] = /^bytes[ =](?:0-(-1|\d+)|\*)\/(\d+)$/i.exec(range) ?? [];
  return Number(last) + 1 === Number(total) && Number(length ?? total) === Number(total);
}

function unsupported(header: string, reason: string): RequestError {
  return new RequestError("invalid_request", `Cannot use ${header}: ${reason}`, { header });
}
