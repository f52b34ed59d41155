/**
 * The error with which calls reject, and the error that each problem of the server stands for.
 *
 * @module
 */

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
const ownCodes = ["not_unique", "not_home", "conflicts_open", "quota_exceeded"];

/** Something that the caller held has ended, so a transaction must not run again. */
const goneCodes = ["lease_not_found", "delivery_lost", "lock_lost"];

/** Returns the error that a problem of the server stands for. */
export function errorOf(problem: ShownProblem, isWrite?: boolean): AnkyloError {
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
    : isWrite && !retryable
    ? "unknown"
    : status === 500
    ? "failed"
    : "unavailable";
  return new AnkyloError(own, detail, { ...problem, code });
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

/** Adds the next step to the error for a version or a cursor that has expired. */
export function withExpiryAdvice(error: unknown, advice: string): unknown {
  if (!(error instanceof AnkyloError) || error.code !== "gone") return error;
  return new AnkyloError("gone", `${error.message}. To recover, ${advice}`, error.problem, error);
}

/** Tells whether another try would change nothing. */
export function isFinal(error: unknown): boolean {
  return error instanceof AnkyloError &&
    ["conflict", ...ownCodes, "invalid", "denied", "gone"].includes(error.code);
}

export function isConflict(error: unknown): error is AnkyloError {
  return error instanceof AnkyloError && error.code === "conflict";
}
