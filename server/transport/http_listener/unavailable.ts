/**
 * The responses of a server that is still starting, or has failed.
 *
 * @module
 */
import { problemBody } from "../../formats/errors.ts";
import { splitUrl } from "../../formats/url.ts";

/** Responds with 503, except to `/livez`: a new node may wait long for its peers, and a restart would not help. */
export function startingResponse({ method, url }: Request, why: string): Response {
  const isProbe = method === "GET" || method === "HEAD";
  if (isProbe && splitUrl(url).path === "/livez") return Response.json({ live: true });
  return unavailable("no_leader", `Not ready: the node is starting: ${why}`);
}

/** Responds to any request after a fatal error. */
export function failedResponse(): Response {
  return unavailable("stopping", "Cannot serve the request: the node has failed");
}

function unavailable(code: "no_leader" | "stopping", detail: string): Response {
  const headers = {
    "content-type": "application/problem+json",
    "retry-after": "1",
    "cache-control": "no-cache",
  };
  return new Response(JSON.stringify(problemBody(code, detail)), { status: 503, headers });
}
