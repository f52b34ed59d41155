/**
 * Keeps web pages away from a node without access tokens.
 *
 * Such a node listens on loopback only, but a browser on the same machine sends it what any page asks
 * for. A request gives the page away:
 *
 *  - A page of another site stands in `Sec-Fetch-Site`, or in `Origin` where a browser leaves that out.
 *  - A page may have a host name of its own that leads to this machine (DNS rebinding). For the
 *    browser, node and page are then one site. The name stands in `Host`.
 *
 * Other programs send neither a site nor an origin. They reach the node by any loopback address, or by
 * the name that it advertises, for example behind a proxy. A gRPC client may name any host: it sends whatever it was
 * configured with.
 *
 * @module
 */
import { isLoopback } from "../../config/values.ts";
import { RequestError } from "../../formats/errors.ts";
import type { Connection, Exchange } from "./exchange.ts";

/** Refuses the requests of web pages. */
export class PageGuard {
  readonly #advertisedHosts: readonly string[];
  readonly #pageOrigin: string;
  /** Scheme, host and port of the last request that was let in: most have the same. */
  #knownOrigin = "";

  /**
   * @param advertisedHost Host that clients may use beside loopback; empty for none.
   * @param pageOrigin Other origin whose pages are let in; empty for none.
   * @param etcdHost Like `advertisedHost`, for the etcd port.
   */
  constructor(advertisedHost: string, pageOrigin = "", etcdHost = "") {
    this.#advertisedHosts = [advertisedHost.toLowerCase(), etcdHost.toLowerCase()];
    this.#pageOrigin = pageOrigin;
  }

  /**
   * Checks a request from outside.
   *
   * @param origin That of its URL: the host of an absolute target overrides `Host`, and HTTP/2 has no `Host`.
   * @throws {RequestError} `forbidden` for another host, or a page of another site.
   */
  check(origin: string, headers: Pick<Headers, "get">, connection?: Connection): void {
    if (origin !== this.#knownOrigin && !isGrpcCall(headers, connection)) {
      this.#checkHost(hostOf(origin));
      this.#knownOrigin = origin;
    }
    const site = headers.get("sec-fetch-site");
    const page = headers.get("origin");
    const isOwn = site === null
      ? isSameHost(page, origin)
      : site === "same-origin" || site === "none";
    if (isOwn || (page !== "" && page === this.#pageOrigin)) return;
    throw new RequestError(
      "forbidden",
      "Cross-site requests and links are rejected because this node has no access tokens",
    );
  }

  /** Checks an etcd call without a secret. A browser's POST has an `Origin`, which only TLS protects from rebinding. */
  checkSecretless({ origin, headers, connection }: Exchange): void {
    const page = headers.get("origin");
    if (page === null || page === this.#pageOrigin) return;
    if (connection?.certifiedName !== undefined && isSameHost(page, origin)) return;
    throw new RequestError("forbidden", "Requests of web pages must have an access token");
  }

  #checkHost(host: string): void {
    if (isLoopback(host) || (host !== "" && this.#advertisedHosts.includes(host))) return;
    throw new RequestError(
      "forbidden",
      `The host ${host.slice(0, 255)} is not allowed: without access tokens this node ` +
        "accepts only loopback addresses and the host of --advertise",
    );
  }
}

/** After DNS rebinding a page needs no preflight for gRPC's content type, but its POST still has an `Origin`. */
function isGrpcCall(headers: Pick<Headers, "get">, connection?: Connection): boolean {
  return connection?.isHttp2 === true && headers.get("origin") === null &&
    headers.get("content-type")?.startsWith("application/grpc") === true;
}

/** Returns the host of `http://host:port`, without the brackets of IPv6. */
function hostOf(origin: string): string {
  const authority = withoutScheme(origin).toLowerCase();
  return authority.replace(/:\d*$/, "").replace(/^\[(.*)\]$/, "$1");
}

/** Tells whether a page comes from the node. A proxy may have taken the TLS away. */
function isSameHost(page: string | null, origin: string): boolean {
  return page === null || withoutScheme(page) === withoutScheme(origin);
}

function withoutScheme(origin: string): string {
  return origin.slice(origin.indexOf("://") + 3);
}
