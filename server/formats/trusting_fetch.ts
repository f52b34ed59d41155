/**
 * `fetch` that also trusts certificates signed by an authority of the operator's own.
 *
 * @module
 */
import { createHttpClient, proxyAwareFetch } from "./proxy.ts";

/** Sends a request, as the host's `fetch` does. */
export type Fetch = (url: string, init: RequestInit) => Promise<Response>;

/** A `fetch` with connections of its own. */
export interface TrustingFetch {
  readonly fetch: Fetch;
  /** Closes its connections. */
  close(): void;
}

/**
 * Returns a `fetch` that trusts an authority beside those of the host.
 *
 * @param ca Certificates of the authority in PEM. Left out, only the host's authorities count.
 * @param options.isPooled False gives each request a connection of its own. On a used one, the host may
 * send any request a second time by itself.
 * @param options.isHttp1 True leaves HTTP/2 out: requests at the same time share no connection.
 * @throws {TypeError} if it contains no certificate, or one that cannot be read.
 */
export function trustingFetch(
  ca?: string,
  { isPooled = true, isHttp1 = false } = {},
): TrustingFetch {
  if (ca === undefined && isPooled && !isHttp1) {
    return { fetch: proxyAwareFetch, close() {} };
  }
  // The host accepts a text without certificates, and then trusts nobody new.
  if (ca !== undefined && !ca.includes("-----BEGIN CERTIFICATE-----")) {
    throw new TypeError("there is no certificate");
  }
  const client = createHttpClient({
    caCerts: ca === undefined ? [] : [ca],
    poolMaxIdlePerHost: isPooled ? undefined : 0,
    http2: !isHttp1,
  });
  return { fetch: (url, init) => fetch(url, { ...init, client }), close: () => client.close() };
}

/**
 * Returns a `fetch` whose connections end with the process, or when a request gets no response: the others may then be
 * silent too. It uses HTTP/1.1, so that no request shares a connection with one that hangs.
 *
 * @throws {TypeError} like {@linkcode trustingFetch}.
 */
export function pooledFetch(ca?: string): Fetch {
  const open = (): TrustingFetch => trustingFetch(ca, { isHttp1: true });
  let current = ca === undefined ? undefined : open();
  return async (url, init) => {
    if (ca === undefined && !url.startsWith("https:")) return await proxyAwareFetch(url, init);
    const pool = current ??= open();
    try {
      return await pool.fetch(url, init);
    } catch (error) {
      if (pool === current) {
        // Its requests in flight continue.
        pool.close();
        current = undefined;
      }
      throw error;
    }
  };
}
