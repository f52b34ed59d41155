/**
 * Lets the web pages of one other origin use the API (CORS).
 *
 * Before a request that a plain link could not send, a browser asks what is allowed, without the token.
 * It shows the page an answer only if a header permits it.
 *
 * @module
 */
import type { Connection } from "./exchange.ts";

/** Answers the requests of clients. */
export type Handler = (request: Request, connection?: Connection) => Response | Promise<Response>;

const allowed = {
  "access-control-allow-methods": "GET, HEAD, PUT, PATCH, POST, DELETE",
  "access-control-allow-headers": [
    "accept",
    "authorization",
    "content-type",
    "if-match",
    "if-none-match",
    "idempotency-key",
    "last-event-id",
    "prefer",
    "x-request-id",
    "traceparent",
    "tracestate",
    "ankylo-explain",
    "ankylo-retry-scope",
    "ankylo-session",
    "ankylo-timeout",
  ].join(", "),
  // A browser need not ask again for so many seconds.
  "access-control-max-age": "7200",
};
const shown = [
  "accept-patch",
  "ankylo-conflicts",
  "ankylo-consistency",
  "ankylo-cut",
  "ankylo-expires-at",
  "ankylo-lease",
  "ankylo-node",
  "ankylo-role",
  "ankylo-retry-scope",
  "ankylo-session",
  "ankylo-shard",
  "ankylo-stored-type",
  "ankylo-warning",
  "etag",
  "preference-applied",
  "retry-after",
  "x-request-id",
].join(", ");

/** Returns a handler that also serves pages of an origin; without one, the same handler. */
export function allowPages(origin: string | undefined, handle: Handler): Handler {
  if (origin === undefined) return handle;
  return async (request, connection) => {
    const isAllowed = request.headers.get("origin") === origin;
    const isQuestion = request.method === "OPTIONS" &&
      request.headers.has("access-control-request-method");
    const response = isAllowed && isQuestion
      ? new Response(null, { status: 204, headers: allowed })
      : await handle(request, connection);
    response.headers.append("vary", "origin");
    if (isAllowed) {
      response.headers.append("access-control-allow-origin", origin);
      response.headers.append("access-control-expose-headers", shown);
    }
    return response;
  };
}
