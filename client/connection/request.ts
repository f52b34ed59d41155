/**
 * What a request states about itself. The connection chooses its nodes from these fields.
 *
 * @module
 */
import type { AnkyloError } from "../core/errors.ts";
import type { WeakConsistency } from "../core/wire.ts";
import type { Call } from "../types.ts";
import type { Lane } from "./request_lanes.ts";

/** The options of a call, and those that only the client sets. */
export type Timed = Call & {
  readonly endsAt?: number;
  /** A limit for attempts that doubles whenever one reaches it. */
  readonly attemptMsMax?: number;
  readonly lane?: Lane;
  /** Set for watches and renewals, which continue if an earlier request has ended the session. */
  readonly isBackground?: boolean;
};

/** A request for a route of the HTTP API, with all its attempts. */
export interface RouteRequest<Answer> {
  /** Path and query. */
  readonly path: string;
  /** POST with a body and GET without, if left out. */
  readonly method?: string;
  /** Headers in lower case, in place of those for JSON. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Returns the `Prefer` header of each attempt. */
  readonly prefer?: () => string;
  readonly body?: string | Uint8Array<ArrayBuffer>;
  /** Gives the request an `Idempotency-Key`, unless it has one. The default for the creation of a token. */
  readonly isWrite?: boolean;
  /** Asks this node and no other. */
  readonly url?: string;
  /** Sends the first attempt to the leader of this key, if that is known. */
  readonly key?: string;
  /** Further time for each attempt, for a request that the server may hold. */
  readonly waitMs?: number;
  readonly options: Timed;
  /**
   * Reads the response; the JSON in it by default. If that fails, there is another attempt. `doubt` is the failure of
   * an earlier attempt that may have been applied.
   */
  readonly read?: (answer: Response, doubt: unknown) => Answer | Promise<Answer>;
  /** Set if `read` uses only `status`, `text()` and `json()`, which is faster than a stream. */
  readonly readsText?: boolean;
  /** Without `read`, a field of the response. An attempt whose response lacks it has failed. */
  readonly expects?: string;
  /** Returns whether an attempt has applied a part of the write, which a retry must not repeat. */
  readonly isPartlyApplied?: () => boolean;
  /** Called for each failed attempt that is worth another. It may throw to end the request. */
  readonly failed?: (failure: AnkyloError, isInDoubt?: boolean) => void;
  /**
   * Ends the attempts, in place of `timeout`. Such a request goes as it is to the URLs that were given:
   * without a time limit, a lane, a session or a search for the leader.
   */
  readonly isLast?: (failure: AnkyloError, tryCount: number) => boolean;
}

/**
 * Which nodes may serve a request.
 *
 * - `data`: reads or writes keys. It needs the primary, and goes to its leader first.
 * - `admin`: as `data`, for what the primary owns besides keys. A change that has succeeded is never repeated.
 * - `watch`: needs the primary, but any of its nodes.
 * - `node`: concerns whichever node or cluster is asked.
 */
export type RequestKind = "data" | "admin" | "watch" | "node";

/** The facts by which a request finds its node. */
export interface RequestTraits {
  readonly kind: RequestKind;
  /** Set for a read that any replica may serve, also one of a standby. Others are linearizable. */
  readonly consistency?: WeakConsistency;
}

/** A request that states its traits, as all of the client's own do. */
export interface StatedRequest<Answer>
  extends Omit<RouteRequest<Answer>, "isLast">, RequestTraits {}

/** The routes whose data the primary owns. Each pattern is anchored, so that no key or query can match it. */
const primaryRoutes: readonly (readonly [RequestKind, RegExp])[] = [
  ["data", /^\/v1\/(kv|batch|txn|history|queues?|leases|conflicts)\b/],
  ["watch", /^\/v1\/watch\b/],
  [
    "admin",
    /^\/v1\/admin\/(indexes|partitions|retention|tokens|quotas|links|conflicts|archive|backups|backup-policy|restore-points)\b/,
  ],
];

/** Returns the traits of a path that a tool has written. An unlisted route is served by the node that is asked. */
export function traitsOfRoute(path: string): RequestTraits {
  const [kind = "node"] = primaryRoutes.find(([, route]) => route.test(path)) ?? [];
  const consistency = new URLSearchParams(/\?.*/s.exec(path)?.[0]).get("consistency");
  return consistency === "bounded" || consistency === "eventual" ? { kind, consistency } : { kind };
}

/** Tells whether a request creates a token. Without an `Idempotency-Key`, its retry would get no secret. */
export function createsToken(request: RouteRequest<unknown>): boolean {
  return request.path === "/v1/admin/tokens" && methodOf(request) === "POST";
}

/** Returns the HTTP method of a request. */
export function methodOf({ method, body }: Pick<RouteRequest<unknown>, "method" | "body">): string {
  return method ?? (body ? "POST" : "GET");
}
