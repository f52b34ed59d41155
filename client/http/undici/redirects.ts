/**
 * Follows redirects by the rules of `fetch`.
 *
 * @module
 */
import type { HttpRequest } from "../transport.ts";

export const redirectCountMax = 20;

export function isRedirect(status: number): boolean {
  return (status >= 301 && status <= 303) || status === 307 || status === 308;
}

/** Returns the request for the new location. Credentials do not follow to another origin. @throws for a bad location. */
export function redirected(request: HttpRequest, status: number, location: string): HttpRequest {
  const from = new URL(request.url + request.path);
  const to = new URL(location, from);
  if (!/^https?:$/.test(to.protocol)) throw new Error("a redirect leads to no HTTP URL");
  const becomesGet = status === 303 || (status < 303 && request.method?.toUpperCase() === "POST");
  const headers = Object.entries(request.headers).filter(([name]) =>
    !(becomesGet && name.startsWith("content-")) &&
    !(to.origin !== from.origin && /^(authorization|proxy-authorization|cookie)$/.test(name))
  );
  return {
    ...request,
    ...becomesGet && { method: "GET", body: undefined },
    url: to.origin,
    path: to.pathname + to.search,
    headers: Object.fromEntries(headers),
  };
}
