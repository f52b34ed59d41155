/**
 * The short way of requests for one key: from the listener straight to their route.
 *
 * ```
 * Deno.serve ─▶ shortWay ─▶ RequestServer.serve ─▶ routes/key.ts
 *                  └─▶ Hono ────────▲  └─▶ all other routes
 * ```
 *
 * The router takes longer than the memtable, and most requests are for one key. Both ways meet in
 * `RequestServer.serve`: checks, limits, counters and log lines are the same.
 *
 * @module
 */
import type { Hono } from "npm:hono@4.13.19";
import type { Handler } from "./middleware/page_access.ts";
import type { Route } from "./middleware/route.ts";
import type { RequestServer } from "./middleware/serve.ts";
import { keyPathPrefix, keyRoutes } from "./routes/keys/key.ts";
import { splitUrl } from "./wire/url.ts";

/** Returns the function that answers all requests of an application. */
export function shortWay(
  app: Hono,
  server: RequestServer,
): Handler {
  return (request, connection) => {
    const route = splitUrl(request.url).path.startsWith(keyPathPrefix)
      ? keyRouteOf(request.method)
      : undefined;
    return route === undefined
      ? app.fetch(request, connection)
      : server.serve(route, request, connection);
  };
}

/** A `Map` would be slower: the method is a new string each time, which it would have to hash. */
function keyRouteOf(method: string): Route | undefined {
  return keyRoutes.find((route) => route.method === method);
}
