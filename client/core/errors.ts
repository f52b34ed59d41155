/**
 * The error with which calls reject, and the error that each problem of the server stands for.
 *
 * @module
 */
import { classified, type Endpoints, failureOf, kindOfResponse } from "./failures.ts";

/** Reason why a call was not done. */
export type ErrorCode =
  /** A condition did not hold. */
  | "conflict"
  /** Another key has the value in a unique index. It is `problem.key`, if the token may read it. */
  | "not_unique"
  /** Another cluster takes the writes of the key: `problem.home`, at `problem.url`. */
  | "not_home"
  /** The key has too many lost writes. Decide about some first. */
  | "conflicts_open"
  /** The call can never work as it is. A schema's issues are in `problem`. */
  | "invalid"
  /** The token is missing or has ended; or it lacks the right `problem.needs` on `problem.key`. */
  | "denied"
  /** The keys under `problem.prefix` take all the room that they may. Delete some first. */
  | "quota_exceeded"
  /** That version is not kept any more, or the lease, the lock or the delivery of a job has ended. */
  | "gone"
  /** An administrator has cancelled the call. Nothing was applied. */
  | "cancelled"
  /** Nothing was applied, and every try until `timeout` failed. */
  | "unavailable"
  /** The write may have been applied. */
  | "unknown"
  /** The server is at fault. */
  | "failed";

/** The server's own words about an error, or a schema's. */
export interface Problem {
  readonly code: string;
  readonly [detail: string]: unknown;
}

/** Rejection of a call. */
export class AnkyloError extends Error {
  override readonly name = "AnkyloError";
  readonly code: ErrorCode;
  readonly problem?: Problem;

  constructor(code: ErrorCode, message: string, problem?: Problem, cause?: unknown) {
    super(message, { cause });
    this.code = code;
    this.problem = problem;
  }

  /** True if nothing was applied and the same call may succeed later. */
  get retryable(): boolean {
    return this.code === "unavailable";
  }
}

/** A problem, as the server writes it. */
export interface ShownProblem {
  readonly status: number;
  readonly code?: string;
  readonly detail?: string;
  readonly retryable?: boolean;
}

/** Their statuses would ask for another try, which does not help. */
const ownCodes = ["not_unique", "not_home", "conflicts_open", "quota_exceeded", "cancelled"];

/** Something that the caller held has ended, so a transaction must not run again. */
const goneCodes = ["lease_not_found", "delivery_lost", "lock_lost"];

const gatewayField = /message|msg|error|description/i;

/** Returns the classified error that an error response, or a result within a batch, stands for. */
export function errorOf(
  problem: ShownProblem,
  isWrite?: boolean,
  { isFromCluster = true, endpoints }: {
    readonly isFromCluster?: boolean;
    readonly endpoints?: Endpoints;
  } = {},
): AnkyloError {
  const { status, code = "", detail = `Status ${status}`, retryable } = problem;
  const finalCodes: Record<number, ErrorCode> = {
    401: "denied",
    403: "denied",
    409: "conflict",
    410: "gone",
    412: "conflict",
  };
  const own = ownCodes.includes(code) ? code as ErrorCode : goneCodes.includes(code)
    ? "gone"
    // These have the status of a conflict, after which a transaction would run again.
    : code === "lease_limit_exceeded" || (code === "refused" && "lease" in problem)
    ? "invalid"
    : status === 428
    ? "unavailable"
    : status < 500 && status !== 408 && status !== 429
    ? finalCodes[status] ?? "invalid"
    : isWrite && !(retryable && isFromCluster)
    ? "unknown"
    : status === 500
    ? "failed"
    : "unavailable";
  const error = new AnkyloError(own, detail, { ...problem, code });
  return classified(error, kindOfResponse(problem, isFromCluster), {
    isInDoubt: own === "unknown",
    endpoints,
  });
}

/** Tells whether an administrator has cancelled a request. */
export function isCancellation(error: unknown): boolean {
  return error instanceof AnkyloError && error.code === "cancelled";
}

/** Tells an error response of a node from a proxy's. @param body Undefined if it is not JSON, or was cut off. */
export function isClusterProblem(
  { headers }: { readonly headers: Pick<Headers, "get"> },
  body: Partial<Problem> | undefined,
): boolean {
  const hasProblemType = /problem\+json/.test(headers.get("content-type") ?? "");
  if (body === undefined) return hasProblemType;
  if (typeof body?.code !== "string" || !/^[a-z_]+$/.test(body.code)) return false;
  // API gateways send JSON with codes too, but do not call their explanation `detail`.
  return hasProblemType || !Object.keys(body).some((name) => gatewayField.test(name));
}

/** Returns a successful response's body. @throws if it lacks a field that a node always sends, as a gateway's page does. */
export function withField<Body>(body: Body, field: string | undefined): Body {
  if (field === undefined || field in Object(body)) return body;
  throw new TypeError(`the response has no ${field}, so it is not from a node`);
}

/** Returns the classified error for whatever an attempt has thrown. @param isLate Its time had run out. */
export function attemptError(
  cause: unknown,
  { url, isWrite, isLate, endpoints }: {
    readonly url: string;
    readonly isWrite?: boolean;
    readonly isLate: boolean;
    readonly endpoints: Endpoints;
  },
): AnkyloError {
  if (!(cause instanceof AnkyloError)) {
    // The cause of a late attempt is only the client's own abort.
    const reason = isLate ? "the request timed out" : (cause as Error | undefined)?.cause ?? cause;
    const message = `Cannot reach ${url}: ${reason}`;
    const error = new AnkyloError(isWrite ? "unknown" : "unavailable", message, undefined, cause);
    return classified(error, isLate ? "timeout" : "unreachable", { isInDoubt: isWrite, endpoints });
  }
  const { kind } = failureOf(cause);
  // A program's own `fetch` or `read` asks for a retry with these codes.
  const isRetried = kind === "caller" && ["unavailable", "unknown", "failed"].includes(cause.code);
  return classified(cause, isRetried ? "unreachable" : kind, {
    isInDoubt: cause.code === "unknown",
    endpoints,
  });
}

/** Returns the error for a request that was not sent, because the time of its call had run out. */
export function timedOut(message: string, endpoints?: Endpoints): AnkyloError {
  return classified(new AnkyloError("unavailable", message), "timeout", { endpoints });
}

/** Returns the error that the server would report. */
export function refusal(
  status: number,
  code: string,
  detail: string,
  facts: object = {},
): AnkyloError {
  return errorOf({ status, code, detail, retryable: false, ...facts });
}

/** Reports a patch of a missing key as a failed condition, like a `where` on it. */
export function asConflict(error: unknown): unknown {
  if (!(error instanceof AnkyloError) || error.problem?.code !== "key_not_found") return error;
  return new AnkyloError("conflict", error.message, error.problem);
}

/** Returns the error for a write that has committed, but whose result the client cannot return. */
export function appliedError(cause: unknown, version: string): AnkyloError {
  const { message, problem } = cause as AnkyloError;
  const text = `The write was applied, but its result cannot be returned: ${message}`;
  const facts = { code: "result_unreadable", ...problem, applied: true, version };
  return new AnkyloError("unknown", text, facts, cause);
}

/** Adds the next step to the error for a version or a cursor that has expired. */
export function withExpiryAdvice(error: unknown, advice: string): unknown {
  if (!(error instanceof AnkyloError) || error.code !== "gone") return error;
  return new AnkyloError("gone", `${error.message}. To recover, ${advice}`, error.problem, error);
}

export function isConflict(error: unknown): error is AnkyloError {
  return error instanceof AnkyloError && error.code === "conflict";
}
