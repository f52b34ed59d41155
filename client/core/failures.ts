/**
 * The classification of failures. Each is classified once, where it arises, and retries, workers, renewals and watches
 * decide from the result. An error's public `code` is too coarse for that: `unavailable` may be an outage or the
 * caller's own timeout, and `invalid` a mistake or a proxy's error page.
 *
 * @module
 */

/** What all failures of one kind have in common. */
interface Traits {
  /** Who reported it: the cluster, the network or a proxy, the client's own deadline, or the caller's code. */
  readonly source: "cluster" | "path" | "deadline" | "caller";
  /** What it concerns: the request and its keys, their shard, or all requests. */
  readonly scope: "key" | "shard" | "cluster";
  /**
   * What ends it.
   *
   * - `retry`: time, or another node. A call retries until its timeout.
   * - `space`: a deletion or a larger quota. A call fails at once, and long-running work waits without a limit.
   * - `access`: a repaired token or proxy. A call fails at once, and long-running work waits for one timeout.
   * - `none`: nothing. It is the result of the request, and also settles its earlier attempts.
   */
  readonly remedy: "retry" | "space" | "access" | "none";
  /** Set if a request can cause it by itself on a healthy cluster, for example by being too slow or too large. */
  readonly isAmbiguous?: true;
}

/** Every kind of failure. */
export const failureKinds = {
  /** A condition failed, something that the request names has ended, or an administrator has cancelled it. */
  rejected: { source: "cluster", scope: "key", remedy: "none" },
  invalid: { source: "cluster", scope: "key", remedy: "none" },
  forbidden: { source: "cluster", scope: "key", remedy: "access", isAmbiguous: true },
  unauthorized: { source: "cluster", scope: "cluster", remedy: "access", isAmbiguous: true },
  quota: { source: "cluster", scope: "key", remedy: "space" },
  /** The request needs a feature that some member lacks. */
  upgrading: { source: "cluster", scope: "key", remedy: "retry" },
  contended: { source: "cluster", scope: "shard", remedy: "retry" },
  noLeader: { source: "cluster", scope: "shard", remedy: "retry" },
  /** A write was proposed, and its result did not arrive in time. */
  undecided: { source: "cluster", scope: "shard", remedy: "retry", isAmbiguous: true },
  notPrimary: { source: "cluster", scope: "cluster", remedy: "retry" },
  /** A write named no retry scope, or that of another cluster. */
  wrongScope: { source: "cluster", scope: "cluster", remedy: "retry" },
  overloaded: { source: "cluster", scope: "cluster", remedy: "retry" },
  diskFull: { source: "cluster", scope: "cluster", remedy: "retry" },
  /** A node cannot serve for another reason, such as its shutdown. */
  unavailable: { source: "cluster", scope: "cluster", remedy: "retry" },
  serverError: { source: "cluster", scope: "key", remedy: "retry", isAmbiguous: true },
  /** The connection failed, the node is silent, or a proxy reports one of these. */
  unreachable: { source: "path", scope: "cluster", remedy: "retry" },
  /** A proxy responded with a status below 500. */
  blocked: { source: "path", scope: "cluster", remedy: "access", isAmbiguous: true },
  /** The time ran out, in the client or at whoever was waiting on its behalf. */
  timeout: { source: "deadline", scope: "key", remedy: "retry", isAmbiguous: true },
  /** The `token` function threw, or returned no usable token. */
  noToken: { source: "caller", scope: "cluster", remedy: "access", isAmbiguous: true },
  /** Anything else: a wrong argument, an abort, a closed client, or an error of the program. */
  caller: { source: "caller", scope: "key", remedy: "none" },
} as const;

export type FailureKind = keyof typeof failureKinds;

/** How a client reaches its cluster. */
export interface Endpoints {
  readonly urls: readonly string[];
  readonly fetch: unknown;
}

/** What is known about one failure besides its kind. */
interface Circumstances {
  /** Set if the request is a write that may have been applied. */
  readonly isInDoubt?: boolean;
  /** Where the request was sent. */
  readonly endpoints?: Endpoints;
}

/** The classification of one error. */
export interface Failure extends Traits, Circumstances {
  readonly kind: FailureKind;
}

const kindsByCode: ReadonlyMap<string | undefined, FailureKind> = new Map([
  ["quota_exceeded", "quota"],
  ["lease_not_found", "rejected"],
  ["cancelled", "rejected"],
  ["upgrading", "upgrading"],
  ["contended", "contended"],
  ["no_leader", "noLeader"],
  ["outcome_unknown", "undecided"],
  ["standby", "notPrimary"],
  ["read_only", "notPrimary"],
  ["retry_scope_changed", "wrongScope"],
]);

/** These statuses mean the same whoever sends them, and a gateway may have replaced the body. */
const kindsByStatus: Readonly<Record<number, FailureKind>> = {
  408: "timeout",
  428: "wrongScope",
  429: "overloaded",
  500: "serverError",
  504: "timeout",
  507: "diskFull",
};

const kindsByClusterStatus: Readonly<Record<number, FailureKind>> = {
  401: "unauthorized",
  403: "forbidden",
  409: "rejected",
  410: "rejected",
  412: "rejected",
};

/** Kept beside the errors, because a `token` function throws its own, and programs compare and print them. */
const failures = new WeakMap<object, Failure>();
const callerFailure: Failure = { kind: "caller", ...failureKinds.caller };

/** Records the classification of an error, and returns the error. Circumstances that were recorded before remain. */
export function classified<Thrown extends object>(
  error: Thrown,
  kind: FailureKind,
  circumstances?: Circumstances,
): Thrown {
  const { isInDoubt, endpoints } = { ...failures.get(error), ...circumstances };
  failures.set(error, { kind, ...failureKinds[kind], isInDoubt, endpoints });
  return error;
}

/** Gives an error the classification of the one that it replaces. */
export function classifiedLike<Thrown extends object>(error: Thrown, original: unknown): Thrown {
  failures.set(error, failureOf(original));
  return error;
}

/** Returns the classification of anything that was thrown. */
export function failureOf(error: unknown): Failure {
  return failures.get(error as object) ?? callerFailure;
}

/** Tells whether a call ends with this error instead of retrying. */
export function isFinal(error: unknown): boolean {
  return failureOf(error).remedy !== "retry";
}

/** Returns the kind of an error response. */
export function kindOfResponse(
  { status, code }: { readonly status: number; readonly code?: string },
  isFromCluster: boolean,
): FailureKind {
  if (!isFromCluster) return kindsByStatus[status] ?? (status < 500 ? "blocked" : "unreachable");
  return kindsByCode.get(code) ?? kindsByStatus[status] ?? kindsByClusterStatus[status] ??
    (status < 500 ? "invalid" : "unavailable");
}

/** Tells whether a failure came from the cluster at some endpoints, also through another client. */
export function isFrom({ endpoints }: Failure, { urls, fetch }: Endpoints): boolean {
  return !!endpoints && endpoints.fetch === fetch &&
    endpoints.urls.some((url) => urls.includes(url));
}
