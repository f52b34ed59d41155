/**
 * The first stage of the request pipeline: checks the URL, identifies the caller, and takes a request slot.
 *
 * @module
 */
import type { Slots } from "../../../storage/env/mod.ts";
import { type Authenticator, checkReach } from "../access/authenticator.ts";
import { PassedRequest } from "../forwarding/passed_requests.ts";
import type { WorkerContext } from "../context/context.ts";
import type { Connection, Exchange } from "../exchange/exchange.ts";
import { PageGuard } from "../exchange/page_guard.ts";
import type { RateCounting } from "../exchange/request_resources.ts";
import { isScopeDiscovery } from "../exchange/retry_scope.ts";
import type { RouteDescription } from "../exchange/route.ts";
import type { RequestCounts } from "../../telemetry/request_counts.ts";
import { RequestError } from "../../formats/errors.ts";
import { hasDotSegment, hasPathInHost } from "../../formats/url.ts";

/** Dependencies of {@linkcode EntryChecks}. */
export interface EntryChecksConfig {
  readonly context: WorkerContext;
  readonly authenticator: Authenticator;
  readonly requestSlots: Slots;
  readonly counts: RequestCounts;
}

/** Rejects the requests that must not reach admission control. */
export class EntryChecks {
  readonly #config: EntryChecksConfig;
  /** Protects requests that need no secret from being sent by foreign web pages. */
  readonly #pageGuard: PageGuard;

  constructor(config: EntryChecksConfig) {
    const { advertisedHost, pageOrigin, etcdHost } = config.context.config;
    this.#config = config;
    this.#pageGuard = new PageGuard(advertisedHost, pageOrigin, etcdHost);
  }

  /** Returns a promise if the node's copy of the tokens is too old to authenticate a request. */
  waitForToken(
    route: RouteDescription,
    request: Request,
    connection?: Connection,
  ): Promise<unknown> | undefined {
    if (!this.#needsToken(route)) return undefined;
    const authorization = route.authorizationOf === undefined
      ? request.headers.get("authorization")
      : route.authorizationOf(request);
    return this.#config.authenticator.whenKnown(
      authorization,
      this.#tokenNameOf(route, connection),
      { isForStatus: isStatusRoute(route) },
    );
  }

  /** Sets `exchange.caller`, and counts the request against the caller's limits. @throws {RequestError} */
  check(route: RouteDescription, exchange: Exchange): void {
    if (hasPathInHost(exchange.origin, exchange.header("host"))) {
      throw new RequestError("invalid_request", "Cannot use a host that has / ? or # in it");
    }
    // Open routes report the node's health, even under overload or after its removal.
    if (route.access === "open") return;
    this.#checkAccess(route, exchange);
    if (hasDotSegment(exchange.path)) {
      throw new RequestError(
        "invalid_request",
        "Cannot use a path with the segment . or ..: write %2F for the slashes of such a key, or " +
          "name it in the body of /v1/txn",
      );
    }
    this.#checkAvailability(route, exchange);
    exchange.resources.enter(rateCountingOf(route, exchange));
  }

  #checkAccess(route: RouteDescription, exchange: Exchange): void {
    const { authenticator } = this.#config;
    if (authenticator.isOpen || this.#needsToken(route)) this.#authenticate(route, exchange);
    if (authenticator.isOpen) {
      // The node that forwards a request has checked its origin.
      if (exchange.request instanceof PassedRequest) return;
      this.#pageGuard.check(exchange.origin, exchange.headers, exchange.connection);
    } else if (this.#needsToken(route)) {
      if (exchange.caller.isUnconfirmed && !isStatusRoute(route)) {
        throw authenticator.unconfirmedError();
      }
      checkReach(exchange.caller.id, exchange.path);
      if (route.access === undefined) exchange.caller.rights.checkPrefix("admin", "");
    }
  }

  #checkAvailability(route: RouteDescription, exchange: Exchange): void {
    const { requestSlots, counts, context: { cluster } } = this.#config;
    if (!requestSlots.hasRoom(exchange.caller.tenant) && route.isNeverShed !== true) {
      counts.admission.shedCount++;
      throw new RequestError("overloaded", "Too many requests are in flight; retry later");
    }
    if (cluster.removal !== undefined && route.isAboutNode !== true) {
      throw new RequestError(
        "removed",
        `Cannot serve the request: ${cluster.removal}; use another node`,
      );
    }
  }

  #authenticate(route: RouteDescription, exchange: Exchange): void {
    const { authenticator } = this.#config;
    let authorization: string | null = null;
    let name: string | undefined;
    if (!authenticator.isOpen) {
      authorization = route.authorizationOf === undefined
        ? exchange.header("authorization")
        : route.authorizationOf(exchange.request);
      if (authorization === null) name = this.#tokenNameOf(route, exchange.connection);
      if (name !== undefined) this.#pageGuard.checkSecretless(exchange);
    }
    exchange.caller = authenticator.callerOf(authorization, exchange.startedAtMs, name);
  }

  /** Returns the name of the token for a request without a secret. */
  #tokenNameOf({ hasDefaultToken }: RouteDescription, connection?: Connection): string | undefined {
    const name = connection?.certifiedName;
    const { etcdDefaultToken } = this.#config.context.config;
    if (hasDefaultToken !== true || etcdDefaultToken === "") return name;
    return name !== undefined && this.#config.authenticator.mayHave(name) ? name : etcdDefaultToken;
  }

  #needsToken({ access }: RouteDescription): boolean {
    return access !== "open" &&
      (access !== "metrics" || !this.#config.context.config.isMetricsOpen);
  }
}

/** Tells whether a route reads only what the node knows about itself and its cluster, and needs no permission. */
function isStatusRoute({ access, traits }: RouteDescription): boolean {
  return access !== undefined && traits.servedBy === "receiver" && traits.retry === "always";
}

/** A token may get a rate limit while its request runs, so this does not depend on the present one. */
function rateCountingOf(route: RouteDescription, exchange: Exchange): RateCounting {
  if (exchange.caller.made === undefined || !route.traits.isRateLimited) return "nothing";
  if (isScopeDiscovery(route, exchange)) return "nothing";
  return exchange.request instanceof PassedRequest ? "scans" : "all";
}
