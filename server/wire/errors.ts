/**
 * Errors of the HTTP API: the table of stable codes, and the body of a problem (RFC 9457).
 *
 * Routes throw {@linkcode RequestError} for mistakes of the client and for limits, and let errors of the
 * rooms below pass. `problemOf` knows what each of those means to a client. Any other error is our own
 * fault: it is logged, and answered with 500 that never claims to be without effect.
 *
 * @module
 */
import { ArchiveError, LinkError, ShardError, type ShardErrorCode } from "../node/mod.ts";
import { oldestDetails, timeText } from "./times.ts";

/** Meaning of a code. */
export interface ProblemKind {
  readonly status: number;
  readonly title: string;
  /** True if the same request may succeed later. */
  readonly isRetryable?: boolean;
}

/** Stable codes. Clients rely on them: never rename one, never change a status. */
export const problemKinds = {
  invalid_request: { status: 400, title: "The request is not valid" },
  key_too_large: { status: 400, title: "The key is too long" },
  query_too_large: { status: 400, title: "The query is too large" },
  unauthorized: { status: 401, title: "An access token is needed" },
  forbidden: { status: 403, title: "This is not allowed" },
  key_not_found: { status: 404, title: "There is no such key" },
  not_found: { status: 404, title: "There is no such path, name or id" },
  method_not_allowed: { status: 405, title: "The path does not have this method" },
  not_acceptable: { status: 406, title: "The answer does not have this form" },
  request_timeout: { status: 408, title: "The body came too slowly", isRetryable: true },
  check_failed: { status: 409, title: "A check did not hold" },
  not_unique: { status: 409, title: "Another key has this value" },
  not_home: { status: 409, title: "Another cluster takes the writes of this key" },
  conflicts_open: { status: 409, title: "The key has too many open conflicts" },
  refused: { status: 409, title: "The cluster refuses this change" },
  changing: { status: 409, title: "Another change has to end first", isRetryable: true },
  cursor_expired: { status: 410, title: "The cursor is too old" },
  version_vacuumed: { status: 410, title: "The version is not kept any more" },
  version_abandoned: { status: 410, title: "The version was undone" },
  precondition_failed: { status: 412, title: "The condition does not hold" },
  request_too_large: { status: 413, title: "The request is too large" },
  value_too_large: { status: 413, title: "The value is too large" },
  unsupported_media_type: { status: 415, title: "The body does not have a supported form" },
  idempotency_mismatch: { status: 422, title: "The Idempotency-Key came with another request" },
  overloaded: { status: 429, title: "The node has too much to do", isRetryable: true },
  storage_failed: { status: 500, title: "The disk failed, or its data is damaged" },
  internal_error: { status: 500, title: "The server failed" },
  archive_failed: { status: 502, title: "The archive cannot be used now", isRetryable: true },
  no_leader: { status: 503, title: "There is no leader", isRetryable: true },
  standby: { status: 503, title: "The cluster follows an archive", isRetryable: true },
  upgrading: { status: 503, title: "A member has to be upgraded first", isRetryable: true },
  repairing: { status: 503, title: "The node's data is being repaired", isRetryable: true },
  contended: { status: 503, title: "Other writes hold one of the keys", isRetryable: true },
  removed: { status: 503, title: "The node was removed from its cluster" },
  stopping: { status: 503, title: "The server is stopping", isRetryable: true },
  deadline_exceeded: { status: 504, title: "The request took too long", isRetryable: true },
  outcome_unknown: { status: 504, title: "The write may or may not have happened" },
  disk_full: { status: 507, title: "The disk is full", isRetryable: true },
  quota_exceeded: { status: 507, title: "The prefix takes more than its quota", isRetryable: true },
} as const satisfies Record<string, ProblemKind>;

/** One of the stable codes. */
export type ProblemCode = keyof typeof problemKinds;

/** Facts for programs beside the text: a key, a limit, a field. */
export type ProblemDetails = Readonly<Record<string, unknown>>;

/** An error that is the answer to a request. */
export class RequestError extends Error {
  override readonly name = "RequestError";
  readonly code: ProblemCode;
  readonly details: ProblemDetails | undefined;

  constructor(code: ProblemCode, message: string, details?: ProblemDetails) {
    super(message);
    this.code = code;
    this.details = details;
  }
}

/** Body of a problem. */
export interface ProblemBody {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly detail: string;
  readonly code: ProblemCode;
  readonly retryable: boolean;
  readonly [detail: string]: unknown;
}

/** Returns the body of a problem. */
export function problemBody(
  code: ProblemCode,
  detail: string,
  details?: ProblemDetails,
): ProblemBody {
  const { title, status, isRetryable = false }: ProblemKind = problemKinds[code];
  return { type: `/docs#${code}`, title, status, detail, code, retryable: isRetryable, ...details };
}

const codeOfShardError: Record<ShardErrorCode, ProblemCode> = {
  no_leader: "no_leader",
  overloaded: "overloaded",
  contended: "contended",
  disk_full: "disk_full",
  request_too_large: "request_too_large",
  deadline_exceeded: "deadline_exceeded",
  outcome_unknown: "outcome_unknown",
  version_vacuumed: "version_vacuumed",
  version_abandoned: "version_abandoned",
  version_to_come: "invalid_request",
  standby: "standby",
  upgrading: "upgrading",
  repairing: "repairing",
  storage_failed: "storage_failed",
  not_archiver: "refused",
  no_shard: "refused",
  stopped: "stopping",
};

/**
 * Returns the problem that an error is to a client.
 *
 * @returns `isOurs` for a failure that belongs into the log.
 */
export function problemOf(error: unknown): { problem: ProblemBody; isOurs: boolean } {
  if (error instanceof RequestError) {
    const { code, message, details } = error;
    return { problem: problemBody(code, withAdvice(code, message), details), isOurs: false };
  }
  if (error instanceof ShardError) {
    const code = codeOfShardError[error.code];
    const details = oldestDetails(error.oldestVersion);
    const problem = problemBody(code, withAdvice(code, withTimes(error.message)), details);
    return { problem, isOurs: error.code === "storage_failed" };
  }
  if (error instanceof ArchiveError) {
    return { problem: problemBody("archive_failed", error.message), isOurs: false };
  }
  if (error instanceof LinkError) return { problem: problemOfLink(error), isOurs: false };
  const detail = "The server failed unexpectedly; a write may or may not have happened";
  return { problem: problemBody("internal_error", detail), isOurs: true };
}

function problemOfLink({ code, message, reason }: LinkError): ProblemBody {
  const detail = withTimes(message);
  if (code === "invalid") return problemBody("invalid_request", detail, { field: reason });
  if (code === "not_found") return problemBody("not_found", detail);
  return problemBody("refused", detail, { reason: reason ?? code });
}

/**
 * Shows versions as times, which `at=` takes. The rooms below know only numbers of microseconds. Names of log
 * segments have sixteen digits as well, and begin with zeros.
 */
export function withTimes(message: string): string {
  return message.replace(/\b[1-9]\d{15}\b/g, (digits) => timeText(Number(digits)));
}

function withAdvice(code: ProblemCode, message: string): string {
  return code === "outcome_unknown"
    ? `${message}; it may or may not have happened; with an Idempotency-Key a write can safely be ` +
      "sent again"
    : message;
}
