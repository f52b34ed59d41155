/**
 * Keeps a browser's `EventSource` reconnecting while a node is temporarily unavailable.
 *
 * An `EventSource` reconnects after the end of a stream, but closes permanently after any status other than
 * 200. So it receives a temporary error as a stream without events. This happens at the listener: metrics and
 * forwarding nodes see the real status.
 *
 * Other clients send the same `Accept` header and need the status to fail over. An `EventSource` differs from them
 * by `Cache-Control: no-cache`, which browsers add to its requests.
 *
 * @module
 */
import { splitUrl } from "../../formats/url.ts";
import type { Handler } from "./page_access.ts";

const watchPath = "/v1/watch";
const eventStream = "text/event-stream";
const temporaryStatuses: readonly number[] = [429, 503, 504];
/** These may last, so a first connection is told. A stream that was open before keeps trying. */
const lastingCodes: readonly string[] = ["overloaded", "standby", "read_only", "removed"];

/** Returns a handler that turns temporary errors into a request to reconnect, for an `EventSource` only. */
export function keepEventSources(handle: Handler): Handler {
  return (request, connection) => {
    const isEventSource = splitUrl(request.url).path === watchPath && request.method === "GET" &&
      request.headers.get("accept") === eventStream &&
      request.headers.get("cache-control") === "no-cache";
    if (!isEventSource) return handle(request, connection);
    const isReconnect = request.headers.has("last-event-id");
    return withRetry(handle(request, connection), isReconnect);
  };
}

async function withRetry(
  pending: Response | Promise<Response>,
  isReconnect: boolean,
): Promise<Response> {
  const response = await pending;
  if (!temporaryStatuses.includes(response.status)) return response;
  const { code = "unavailable" } = await response.clone().json().catch(() => ({}));
  if (!isReconnect && lastingCodes.includes(code)) return response;
  const headers = new Headers(response.headers);
  const retryMs = Math.round(
    1_000 * (Number(headers.get("retry-after")) || 1) * (1 + Math.random()),
  );
  for (const name of ["content-length", "content-encoding", "retry-after"]) headers.delete(name);
  headers.set("content-type", eventStream);
  headers.set("cache-control", "no-store");
  // A TCP load balancer can only choose another node for a new connection.
  headers.set("connection", "close");
  // No blank line: it would dispatch an event without an id, and a client could forget its last one.
  return new Response(`retry: ${retryMs}\n: ${code}\n`, { headers });
}
